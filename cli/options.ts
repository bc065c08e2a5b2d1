// SPDX-License-Identifier: Apache-2.0
// The options of the command line and what they mean for `connect()`.

import { readFile } from "node:fs/promises";
import process from "node:process";
import type { ApiVersion, ConnectOptions } from "../mod.ts";
import { splitTikvUrl, type TikvUrl } from "../src/client/url.ts";
import { parseArguments, suggestion, UsageError } from "./arguments.ts";
import { type Encoding, ENCODINGS } from "./encoding.ts";

/** Options that every command takes. */
const SHARED = {
  "pd": "text",
  "api-version": "text",
  "keyspace": "text",
  "tls-ca": "text",
  "tls-cert": "text",
  "tls-key": "text",
  "server-name": "text",
  "address-map": "list",
  "timeout-ms": "text",
  "keys": "text",
  "values": "text",
  "cf": "text",
  "txn": "flag",
  "ts": "text",
  "json": "flag",
  "yes": "flag",
  "help": "flag",
} as const;

/** Options of single commands. */
const OWN = {
  "ttl": "text",
  "prefix": "text",
  "start": "text",
  "end": "text",
  "limit": "text",
  "reverse": "flag",
  "keys-only": "flag",
  "expect": "text",
  "absent": "flag",
  "format": "text",
  "encoding": "text",
  "separator": "text",
  "no-quotes": "flag",
  "no-header": "flag",
  "header-line": "text",
  "no-ttl": "flag",
  "key-column": "text",
  "key-template": "text",
  "value-column": "text",
  "skip-rows": "text",
  "dry-run": "flag",
  "keep": "text",
  "wait-ms": "text",
  "regions": "text",
  "region-mb": "text",
  "top": "flag",
  "resume": "flag",
  "replace": "flag",
  "since": "text",
  "to": "text",
  "state": "text",
  "once": "flag",
  "port": "text",
  "host": "text",
} as const;

const OPTIONS = { ...SHARED, ...OWN };

/** Name of an option of the command line. */
export type OptionName = keyof typeof OPTIONS;

/** What a command takes besides the options that all take. */
interface Usage {
  /** The words behind the command, as a message names them. */
  readonly words: string;
  readonly min: number;
  readonly max: number;
  readonly options: readonly (keyof typeof OWN)[];
  /** It changes data: an option that it does not know is a mistake, and not only needless. */
  readonly isWrite?: true;
}

const RANGE = ["prefix", "start", "end"] as const;
const FILE_FORM = [
  "format",
  "encoding",
  "separator",
  "no-quotes",
  "no-header",
  "header-line",
  "no-ttl",
] as const;
const COLUMNS = ["key-column", "key-template", "value-column"] as const;

/** Every command. */
export const COMMANDS = {
  get: { words: "a KEY", min: 1, max: Infinity, options: [] },
  put: {
    words: "a KEY and a VALUE (- reads it from standard input)",
    min: 2,
    max: 2,
    options: ["ttl"],
    isWrite: true,
  },
  delete: { words: "a KEY", min: 0, max: Infinity, options: [...RANGE], isWrite: true },
  scan: { words: "no KEY", min: 0, max: 0, options: [...RANGE, "limit", "reverse", "keys-only"] },
  ttl: { words: "a KEY", min: 1, max: 1, options: [] },
  cas: { words: "a KEY and a VALUE", min: 2, max: 2, options: ["expect", "absent", "ttl"], isWrite: true },
  dump: { words: "no KEY", min: 0, max: 0, options: [...RANGE, "limit", "no-ttl"] },
  load: {
    words: "a FILE (- reads standard input)",
    min: 1,
    max: 1,
    options: ["ttl", "skip-rows", "dry-run", ...FILE_FORM, ...COLUMNS],
    isWrite: true,
  },
  txn: {
    words: "export FILE, or import FILE",
    min: 2,
    max: 2,
    options: [...RANGE, "format", "resume", "replace", "skip-rows"],
    isWrite: true,
  },
  changes: { words: "no KEY", min: 0, max: 0, options: [...RANGE, "since", "limit"] },
  copy: {
    words: "no KEY",
    min: 0,
    max: 0,
    options: [...RANGE, "to", "state", "once", "replace", "keep"],
    isWrite: true,
  },
  locks: {
    words: "nothing, explain KEY, or resolve",
    min: 0,
    max: Infinity,
    options: [...RANGE, "limit"],
    isWrite: true,
  },
  mvcc: { words: "a KEY", min: 1, max: Infinity, options: [] },
  gc: { words: "no more", min: 0, max: 0, options: ["keep", "wait-ms"], isWrite: true },
  regions: { words: "no KEY", min: 0, max: 0, options: [...RANGE, "limit", "top"] },
  split: {
    words: "a KEY",
    min: 0,
    max: Infinity,
    options: [...RANGE, "regions", "region-mb"],
    isWrite: true,
  },
  scatter: { words: "no KEY", min: 0, max: 0, options: [...RANGE], isWrite: true },
  "serve-kv": { words: "no more", min: 0, max: 0, options: ["port", "host", "prefix"], isWrite: true },
  "import-kv": { words: "a FILE or URL", min: 1, max: 1, options: ["prefix", "replace"], isWrite: true },
  stores: { words: "no more", min: 0, max: 0, options: [] },
  top: { words: "no more", min: 0, max: 0, options: [] },
  tso: { words: "no more", min: 0, max: 0, options: [] },
  trace: {
    words: "get KEY, or scan",
    min: 1,
    max: Infinity,
    options: [...RANGE, "limit", "reverse"],
  },
  doctor: { words: "no more", min: 0, max: 0, options: [] },
  playground: { words: "options of its own", min: 0, max: Infinity, options: [] },
  help: { words: "no more", min: 0, max: Infinity, options: [] },
} as const satisfies Readonly<Record<string, Usage>>;

/** Name of a command. */
export type CommandName = keyof typeof COMMANDS;

/** A command line that was understood. */
export interface CommandLine {
  readonly command: CommandName;
  readonly operands: readonly string[];
  readonly values: Readonly<Partial<Record<OptionName, string | boolean | readonly string[]>>>;
  /** How keys are typed and shown. */
  readonly keys: Encoding;
  /** How values are typed and shown. */
  readonly valuesAs: Encoding;
  readonly isJson: boolean;
  /** Options that the command has no use for. */
  readonly ignored: readonly string[];
}

/** Reads the arguments; throws {@linkcode UsageError} with the nearest known name for a wrong one. */
export function parseCommandLine(args: readonly string[]): CommandLine {
  const { words: [command = "help", ...operands], options } = parseArguments(args, OPTIONS);
  const name = options["help"] === true ? "help" : command;
  if (!isCommand(name)) {
    throw new UsageError(`unknown command "${name}"${suggestion(name, Object.keys(COMMANDS))}`);
  }
  const line: CommandLine = {
    command: name,
    operands,
    values: options as CommandLine["values"],
    keys: encodingOf("keys", options["keys"]) ?? "typed",
    valuesAs: encodingOf("values", options["values"]) ?? "text",
    isJson: options["json"] === true,
    ignored: ignoredOptions(name, Object.keys(options)),
  };
  for (const number of NUMBERS) numberOf(line, number);
  assertWords(line);
  return line;
}

/** Options that are numbers; checked before anything is dialled. */
const NUMBERS = [
  "timeout-ms",
  "ttl",
  "limit",
  "skip-rows",
  "wait-ms",
] as const satisfies readonly OptionName[];

function isCommand(name: string): name is CommandName {
  return Object.hasOwn(COMMANDS, name);
}

function ignoredOptions(command: CommandName, given: readonly string[]): string[] {
  const usage: Usage = COMMANDS[command];
  if (command === "help") return [];
  const known: readonly string[] = usage.options;
  const ignored = given.filter((name) => !Object.hasOwn(SHARED, name) && !known.includes(name));
  if (ignored.length > 0 && usage.isWrite === true) {
    throw new UsageError(`${command} does not take --${ignored[0]}`);
  }
  return ignored;
}

function assertWords({ command, operands }: CommandLine): void {
  const { words, min, max, options }: Usage = COMMANDS[command];
  if (operands.length < min) throw new UsageError(`${command} needs ${words}`);
  if (operands.length <= max) return;
  const advice = command === "put" || command === "cas"
    ? "a text with spaces needs quotes"
    : options.includes("prefix")
    ? "a range is given with --prefix, or --start and --end"
    : "one at a time";
  const seen = operands.slice(0, 4).map((word) => `"${word}"`).join(" ");
  throw new UsageError(`${command} takes ${words}, got ${seen}: ${advice}`);
}

function encodingOf(
  name: string,
  value: string | boolean | readonly string[] | undefined,
): Encoding | undefined {
  if (value === undefined) return undefined;
  const found = ENCODINGS.find((encoding) => encoding === value);
  if (found === undefined) throw new UsageError(`--${name} is "${value}", want ${ENCODINGS.join(", ")}`);
  return found;
}

/** A text option, or undefined. */
export function textOf(line: CommandLine, name: OptionName): string | undefined {
  const value = line.values[name];
  return typeof value === "string" ? value : undefined;
}

/** A number option, checked. */
export function numberOf(line: CommandLine, name: OptionName): number | undefined {
  const text = textOf(line, name);
  if (text === undefined) return undefined;
  const value = Number(text);
  if (text.trim() === "" || !Number.isFinite(value) || value < 0) {
    throw new UsageError(`--${name} is "${text}", want a number that is not negative`);
  }
  return value;
}

/** The addresses of PD: `--pd`, or `TIKV_PD_ADDRS`. */
export function pdAddressesOf(line: CommandLine): string[] {
  const { endpoints } = targetOf(line);
  if (endpoints === "") {
    throw new UsageError(
      "no PD address: give --pd HOST:PORT, or set TIKV_PD_ADDRS; that of a playground is 127.0.0.1:2379",
    );
  }
  return endpoints.split(",").map((address) => address.trim()).filter((address) => address !== "");
}

/** What was given for PD; other programs' URLs have a keyspace in it. */
function targetOf(line: CommandLine): TikvUrl {
  const text = textOf(line, "pd") ?? process.env["TIKV_PD_ADDRS"] ?? "";
  const [, name, file] = /[?&](ca|cert|key)=([^&]*)/.exec(text) ?? [];
  if (name !== undefined) {
    throw new UsageError(`the address of PD has "${name}" in it: say --tls-${name} ${file}`);
  }
  return splitTikvUrl(text);
}

/** Options for `connect()` with the API version by one of its names. */
export interface LineConnectOptions extends ConnectOptions {
  readonly apiVersion?: ApiVersion | undefined;
}

/** The options for `connect()`. */
export async function connectOptionsOf(line: CommandLine): Promise<LineConnectOptions> {
  const [ca, cert, key] = await Promise.all([
    fileOf(line, "tls-ca"),
    fileOf(line, "tls-cert"),
    fileOf(line, "tls-key"),
  ]);
  const serverName = textOf(line, "server-name");
  const hasTls = ca !== undefined || cert !== undefined || key !== undefined || serverName !== undefined;
  const map = (line.values["address-map"] as string[] | undefined)?.map(addressPair);
  return {
    apiVersion: apiVersionOf(line),
    keyspace: textOf(line, "keyspace") ?? targetOf(line).keyspace,
    timeoutMs: numberOf(line, "timeout-ms"),
    connectTimeoutMs: numberOf(line, "timeout-ms"),
    revealKeys: true,
    tls: hasTls ? { ca, cert, key, serverName } : undefined,
    addressMap: map === undefined ? undefined : Object.fromEntries(map),
  };
}

function addressPair(text: string): [advertised: string, dialled: string] {
  const at = text.indexOf("=");
  if (at > 0 && at < text.length - 1) return [text.slice(0, at), text.slice(at + 1)];
  throw new UsageError(
    `--address-map is "${text}", want ADVERTISED=DIALLED, such as tikv-0:20160=127.0.0.1:20160`,
  );
}

function apiVersionOf(line: CommandLine): ApiVersion | undefined {
  const text = textOf(line, "api-version")?.toLowerCase();
  switch (text) {
    case undefined:
      return undefined;
    case "1":
    case "v1":
      return 1;
    case "v1ttl":
      return "v1ttl";
    case "2":
    case "v2":
      return 2;
    default:
      throw new UsageError(`--api-version is "${text}", want v1, v1ttl or v2`);
  }
}

async function fileOf(line: CommandLine, name: OptionName): Promise<string | undefined> {
  const path = textOf(line, name);
  if (path === undefined) return undefined;
  try {
    return await readFile(path, "utf8");
  } catch (cause) {
    throw new UsageError(
      `--${name}: cannot read "${path}": ${cause instanceof Error ? cause.message : cause}`,
    );
  }
}
