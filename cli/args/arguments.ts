// SPDX-License-Identifier: Apache-2.0
// Splits a command line into options and positional arguments. Values are kept verbatim.

import { nearestName } from "../../src/config/checks.ts";

/** Invalid usage; the process exits with code 2. */
export class UsageError extends Error {}

/** The type of an option; a `list` option can be repeated. */
export type OptionType = "text" | "flag" | "list";

export interface Arguments {
  /** The first is the command. */
  readonly positionals: readonly string[];
  readonly options: Readonly<Record<string, string | true | readonly string[]>>;
}

/**
 * Separates options from positional arguments.
 *
 * Negative numbers and everything after `--` are positional. A `--` before the command is ignored, because
 * task runners insert one.
 */
export function parseArguments(
  args: readonly string[],
  types: Readonly<Record<string, OptionType>>,
): Arguments {
  const positionals: string[] = [];
  const options: Record<string, string | true | string[]> = {};
  let isAfterDoubleDash = false;
  const remainingArgs = args.values();
  for (const word of remainingArgs) {
    assertValidUtf8(word);
    if (isAfterDoubleDash || !word.startsWith("-") || word === "-" || isNumber(word)) positionals.push(word);
    else if (word === "--") isAfterDoubleDash = positionals.length > 0;
    else if (word === "-h") options["help"] = true;
    else {
      const [, name = "", inlineValue] = /^--([^=]+)(?:=([^]*))?$/.exec(word) ?? [];
      const type = Object.hasOwn(types, name) ? types[name] : undefined;
      if (type === undefined) throw unknownOption(word, name, types);
      if (type === "flag") {
        if (inlineValue !== undefined) throw new UsageError(`--${name} takes no value, got "${inlineValue}"`);
        options[name] = true;
        continue;
      }
      const value = inlineValue ?? valueAfter(name, remainingArgs.next().value);
      assertValidUtf8(value);
      const previous = options[name];
      options[name] = type === "text" ? value : [...(Array.isArray(previous) ? previous : []), value];
    }
  }
  return { positionals, options };
}

function valueAfter(name: string, word: string | undefined): string {
  if (word === undefined) throw new UsageError(`--${name} needs a value`);
  if (word !== "-h" && !word.startsWith("--")) return word;
  throw new UsageError(
    `--${name} needs a value, got the option "${word}"; a value like it: --${name}=${word}`,
  );
}

function unknownOption(word: string, name: string, types: Readonly<Record<string, OptionType>>): UsageError {
  const hint = name === "" ? "" : suggestion(name, Object.keys(types), "--");
  const escapeHint = "to use it as a value, write -- in front of it";
  return new UsageError(
    `unknown option "${name === "" ? word : `--${name}`}"${
      hint === "" ? `: ${escapeHint}` : `${hint} Or ${escapeHint}`
    }`,
  );
}

function isNumber(word: string): boolean {
  return /^-\.?\d/.test(word);
}

// Runtimes decode invalid UTF-8 in arguments to U+FFFD, which loses the original bytes.
function assertValidUtf8(word: string): void {
  if (!word.includes("\ufffd")) return;
  throw new UsageError(
    `"${word}" was not typed in UTF-8, so its bytes are lost: set the terminal to UTF-8, or write the bytes ` +
      "with --keys hex and --values hex",
  );
}

/** Returns `, did you mean …?` if a known name is similar, or an empty string. */
export function suggestion(name: string, knownNames: readonly string[], prefix = ""): string {
  const nearest = nearestName(name, new Set(knownNames));
  return nearest === undefined ? "" : `, did you mean "${prefix}${nearest}"?`;
}
