// SPDX-License-Identifier: Apache-2.0
// Command declarations. Parsing, help, shell completion and the reference page are generated from them.

import type { OptionType } from "./arguments.ts";

/**
 * Maps an option spec to its help text. In a spec, `name` is a flag, `name VALUE` takes a value, and `name
 * VALUE…` can be repeated. Lowercase alternatives such as `hex|utf8` are offered by shell completion.
 */
export type OptionSpecs = Readonly<Record<string, string>>;

export interface CliCommand {
  /** One sentence, without a full stop. */
  readonly summary: string;
  readonly details?: string;
  /** For example `KEY VALUE`, `KEY…` (one or more) or `[KEY…]`. */
  readonly operands?: string;
  readonly options: OptionSpecs;
  /** Command lines without the program name. */
  readonly examples: readonly string[];
  /**
   * Set if the command has side effects. An option that does not apply to it is then an error instead of a
   * warning.
   */
  readonly isWrite?: true;
  /** Inapplicable options that cause only a warning, even with `isWrite`. */
  readonly toleratedOptions?: readonly string[];
  /** The command does not connect to a cluster, so the global options do not apply. */
  readonly isOffline?: true;
}

/** Commands by name; the name of a subcommand has two words. */
export type CliCommands = Readonly<Record<string, CliCommand>>;

/** Options of every command that connects to a cluster. */
export const GLOBAL_OPTIONS = {
  "pd HOST:PORT": "PD endpoints, comma-separated, or a tikv:// URL (default: $TIKV_PD_ADDRS)",
  "api-version v1|v1ttl|v2": "API version of the cluster (default: v1, or v2 with a keyspace)",
  "keyspace NAME": "Keyspace (API V2)",
  "tls-ca FILE": "CA certificate (PEM)",
  "tls-cert FILE": "Client certificate (PEM)",
  "tls-key FILE": "Client private key (PEM)",
  "server-name NAME": "Name expected in server certificates",
  "address-map FROM=TO…": "Dial TO in place of the advertised address FROM",
  "timeout-ms MS": "Timeout for connecting and for each operation",
  "keys utf8|hex|escaped": "Key encoding (default: text in which \\xNN is a byte)",
  "values utf8|hex|escaped": "Value encoding (default: literal text)",
  "json": "Print JSON",
  "help": "Show help",
  "version": "Print the version",
} as const satisfies OptionSpecs;

export interface OptionSpec {
  readonly name: string;
  readonly type: OptionType;
  readonly choices: readonly string[];
}

export function parseOptionSpecs(options: OptionSpecs): OptionSpec[] {
  return Object.keys(options).map((spec) => {
    const [name = "", value] = spec.split(" ");
    const type = value === undefined ? "flag" : value.endsWith("…") ? "list" : "text";
    return { name, type, choices: parseChoices(value) };
  });
}

/** Parses the alternatives of a placeholder such as `hex|utf8`. */
export function parseChoices(placeholder: string = ""): string[] {
  return /^[a-z\d|]+$/.test(placeholder) ? placeholder.split("|") : [];
}
