// SPDX-License-Identifier: Apache-2.0

import { type CliCommand, type CliCommands, GLOBAL_OPTIONS, type OptionSpecs } from "./command.ts";

export const EXIT_FAILED = 3;

export const EXIT_CODES: Readonly<Record<number, string>> = {
  0: "Success",
  1: "Key not found, comparison failed, or only partly done",
  2: "Invalid usage or input; nothing was changed unless the message says so",
  3: "Failure",
  4: "Undetermined: the response to a write was lost, so it may have been applied",
  130: "Interrupted by Ctrl-C",
  141: "The reader closed the output pipe",
  143: "Terminated by SIGTERM",
};

/**
 * Returns the help for the command or command group named by the arguments, or the overview if none matches.
 * Lines wrap at `width`, except examples, which are meant to be copied.
 */
export function helpText(
  commands: CliCommands,
  [commandName, subcommandName]: readonly string[],
  width: number,
): string {
  const allCommands = Object.entries(commands);
  const exactMatches = allCommands.filter(([name]) => name === `${commandName} ${subcommandName}`);
  const matches = exactMatches.length > 0
    ? exactMatches
    : allCommands.filter(([name]) => name.split(" ")[0] === commandName);
  const blocks: readonly Block[] = matches.length > 0
    ? matches.flatMap(([name, command]) => commandHelp(name, command))
    : [
      "Usage: tikv COMMAND [OPTIONS]",
      {
        title: "Commands",
        rows: allCommands.map((
          [name, { operands = "", summary }],
        ) => [`${name} ${operands}`.trim(), summary]),
      },
      optionSection("Global options", GLOBAL_OPTIONS),
      { title: "Exit codes", rows: Object.entries(EXIT_CODES) },
      "Data commands use raw data unless --txn is given. Run tikv COMMAND --help for options and examples.",
    ];
  return blocks.map((block) =>
    typeof block === "string" ? wrap(block, width).join("\n") : formatSection(block, width)
  ).join("\n\n");
}

/** For example `tikv put KEY VALUE [OPTIONS]`. */
export function formatUsage(name: string, { operands }: CliCommand): string {
  return `tikv ${name}${operands === undefined ? "" : ` ${operands}`} [OPTIONS]`;
}

/** A paragraph or a section. */
type Block = string | Section;

interface Section {
  readonly title: string;
  readonly rows: readonly (readonly [term: string, description: string])[];
}

function commandHelp(name: string, command: CliCommand): Block[] {
  const { summary, details = "", options, examples, isOffline } = command;
  return [
    `Usage: ${formatUsage(name, command)}`,
    `${summary}. ${details}`,
    ...Object.keys(options).length === 0 ? [] : [optionSection("Options", options)],
    { title: "Examples", rows: examples.map((example) => [`tikv ${example}`, ""]) },
    ...isOffline ? [] : ["Run tikv --help for global options such as --pd and --json."],
  ];
}

function optionSection(title: string, options: OptionSpecs): Section {
  return { title, rows: Object.entries(options).map(([spec, text]) => [`--${spec}`, text]) };
}

/** Aligns the descriptions in a column. A term that is too long for it gets a line of its own. */
function formatSection({ title, rows }: Section, width: number): string {
  const maxTermWidth = width < NARROW_WIDTH ? 3 : MAX_TERM_WIDTH;
  const indent = Math.min(maxTermWidth, Math.max(...rows.map(([term]) => term.length))) + 4;
  const lines = rows.flatMap(([term, description]) => {
    const indented = wrap(description, width - indent).map((line) => " ".repeat(indent) + line);
    const [first, ...rest] = indented;
    return first === undefined || term.length + 4 > indent
      ? [`  ${term}`, ...indented]
      : [`  ${term}${first.slice(term.length + 2)}`, ...rest];
  });
  return [`${title}:`, ...lines].join("\n");
}

/** Breaks a text at spaces. A word that exceeds `width` stays whole. */
function wrap(text: string, width: number): string[] {
  const lines: string[] = [];
  for (const word of text.match(/\S+/g) ?? []) {
    const last = lines.at(-1);
    if (last === undefined || last.length + 1 + word.length > width) lines.push(word);
    else lines[lines.length - 1] = `${last} ${word}`;
  }
  return lines;
}

const MAX_TERM_WIDTH = 26;
/** Below this width, descriptions go under their terms. */
const NARROW_WIDTH = 60;
