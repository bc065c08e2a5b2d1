// SPDX-License-Identifier: Apache-2.0

import { type CliCommand, type CliCommands, GLOBAL_OPTIONS, type OptionSpecs } from "./command.ts";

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
 */
export function helpText(commands: CliCommands, [commandName, subcommandName]: readonly string[]): string {
  const allCommands = Object.entries(commands);
  const exactMatches = allCommands.filter(([name]) => name === `${commandName} ${subcommandName}`);
  const matches = exactMatches.length > 0
    ? exactMatches
    : allCommands.filter(([name]) => name.split(" ")[0] === commandName);
  if (matches.length > 0) return matches.map(([name, command]) => commandHelp(name, command)).join("\n\n");
  return [
    "Usage: tikv COMMAND [OPTIONS]",
    formatSection(
      "Commands",
      allCommands.map(([name, { operands = "", summary }]) => [`${name} ${operands}`, summary]),
    ),
    formatOptionSection("Global options", GLOBAL_OPTIONS),
    formatSection("Exit codes", Object.entries(EXIT_CODES)),
    "Data commands use raw data unless --txn is given. Run tikv COMMAND --help for options and examples.",
  ].join("\n\n");
}

/** For example `tikv put KEY VALUE [OPTIONS]`. */
export function formatUsage(name: string, { operands }: CliCommand): string {
  return `tikv ${name}${operands === undefined ? "" : ` ${operands}`} [OPTIONS]`;
}

function commandHelp(name: string, command: CliCommand): string {
  const { summary, details = "", options, examples, isOffline } = command;
  return [
    `Usage: ${formatUsage(name, command)}`,
    `${summary}. ${details}`.replace(/(.{1,100})(?: |$)/g, "$1\n").trimEnd(),
    ...Object.keys(options).length === 0 ? [] : [formatOptionSection("Options", options)],
    `Examples:${examples.map((example) => `\n  tikv ${example}`).join("")}`,
    ...isOffline ? [] : ["Run tikv --help for global options such as --pd and --json."],
  ].join("\n\n");
}

function formatOptionSection(title: string, options: OptionSpecs): string {
  return formatSection(title, Object.entries(options).map(([spec, text]) => [`--${spec}`, text]));
}

function formatSection(title: string, rows: readonly (readonly [string, string])[]): string {
  const width = Math.min(26, Math.max(...rows.map(([term]) => term.length)));
  const lines = rows.map(([term, text]) =>
    `  ${term.length > width ? `${term}\n  ${" ".repeat(width)}` : term.padEnd(width)}  ${text}`
  );
  return [`${title}:`, ...lines].join("\n");
}
