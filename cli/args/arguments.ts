// SPDX-License-Identifier: Apache-2.0
// Splits a command line into options and positional arguments. Values are kept verbatim.

import { closestName } from "../../src/config/checks.ts";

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
  for (const arg of remainingArgs) {
    assertValidUtf8(arg);
    if (isAfterDoubleDash || !arg.startsWith("-") || arg === "-" || isNumber(arg)) positionals.push(arg);
    else if (arg === "--") isAfterDoubleDash = positionals.length > 0;
    else if (arg === "-h") options["help"] = true;
    else {
      const [, name = "", inlineValue] = /^--([^=]+)(?:=([^]*))?$/.exec(arg) ?? [];
      const type = Object.hasOwn(types, name) ? types[name] : undefined;
      if (type === undefined) throw unknownOptionError(arg, name, types);
      if (type === "flag") {
        if (inlineValue !== undefined) throw new UsageError(`--${name} takes no value, got "${inlineValue}"`);
        options[name] = true;
        continue;
      }
      const value = inlineValue ?? requireValue(name, remainingArgs.next().value);
      assertValidUtf8(value);
      const previous = options[name];
      options[name] = type === "text" ? value : [...(Array.isArray(previous) ? previous : []), value];
    }
  }
  return { positionals, options };
}

function requireValue(name: string, arg: string | undefined): string {
  if (arg === undefined) throw new UsageError(`--${name} needs a value`);
  if (arg !== "-h" && !arg.startsWith("--")) return arg;
  throw new UsageError(
    `--${name} needs a value, got the option "${arg}"; a value like it: --${name}=${arg}`,
  );
}

function unknownOptionError(
  arg: string,
  name: string,
  types: Readonly<Record<string, OptionType>>,
): UsageError {
  const hint = name === "" ? "" : didYouMean(name, Object.keys(types), "--");
  const escapeHint = "to use it as a value, write -- in front of it";
  return new UsageError(
    `unknown option "${name === "" ? arg : `--${name}`}"${
      hint === "" ? `: ${escapeHint}` : `${hint} Or ${escapeHint}`
    }`,
  );
}

function isNumber(arg: string): boolean {
  return /^-\.?\d/.test(arg);
}

// Runtimes decode invalid UTF-8 in arguments to U+FFFD, which loses the original bytes.
function assertValidUtf8(arg: string): void {
  if (!arg.includes("\ufffd")) return;
  throw new UsageError(
    `"${arg}" was not typed in UTF-8, so its bytes are lost: set the terminal to UTF-8, or write the bytes ` +
      "with --keys hex and --values hex",
  );
}

/** Returns `, did you mean …?` if a known name is similar, or an empty string. */
export function didYouMean(name: string, knownNames: readonly string[], prefix = ""): string {
  const nearest = closestName(name, new Set(knownNames));
  return nearest === undefined ? "" : `, did you mean "${prefix}${nearest}"?`;
}
