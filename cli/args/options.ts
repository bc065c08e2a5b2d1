// SPDX-License-Identifier: Apache-2.0
// Reads typed values, key ranges and `connect()` options from a parsed command line.

import { stat } from "node:fs/promises";
import process from "node:process";
import type { ApiVersion, ConnectOptions, RangeInput } from "../../mod.ts";
import { equalBytes } from "../../src/bytes/compare.ts";
import { type KeyRange, prefixEnd } from "../../src/bytes/key_range.ts";
import { splitTikvUrl, type TikvUrl } from "../../src/client/url.ts";
import {
  readTlsMaterial,
  type TransportTlsMaterial,
  type TransportTlsOptions,
} from "../../src/rpc/http2/tls.ts";
import type { OptionName } from "../commands.ts";
import { formatBytes, parseBytes, type TextEncoding } from "../formats/encoding.ts";
import { createConnectionLog, createWarningLog } from "../terminal/log.ts";
import { readText } from "../transfer/files.ts";
import { UsageError } from "./arguments.ts";

export interface CommandLine {
  /** The declared name of the command, such as `txn export`. */
  readonly command: string;
  readonly operands: readonly string[];
  readonly values: Readonly<Partial<Record<OptionName, string | boolean | readonly string[]>>>;
  readonly keyEncoding: TextEncoding;
  readonly valueEncoding: TextEncoding;
  readonly isJson: boolean;
  /** Options that were given but do not apply to the command. */
  readonly ignored: readonly string[];
}

export function getStringOption(args: CommandLine, name: OptionName): string | undefined {
  const value = args.values[name];
  return typeof value === "string" ? value : undefined;
}

/** Returns a non-negative number option, or throws a {@linkcode UsageError}. */
export function getNumberOption(args: CommandLine, name: OptionName): number | undefined {
  const text = getStringOption(args, name);
  if (text === undefined) return undefined;
  const value = Number(text);
  if (text.trim() === "" || !Number.isFinite(value) || value < 0) {
    throw new UsageError(`--${name} is "${text}", expected a non-negative number`);
  }
  return value;
}

/** Returns the PD endpoints from `--pd` or `TIKV_PD_ADDRS`. */
export function getPdAddresses(args: CommandLine): string[] {
  const { endpoints } = parsePdUrl(args);
  if (endpoints === "") {
    throw new UsageError(
      "no PD address: give --pd HOST:PORT, or set TIKV_PD_ADDRS; a playground listens on 127.0.0.1:2379",
    );
  }
  return endpoints.split(",").map((address) => address.trim()).filter((address) => address !== "");
}

/** Parses the PD address, which may be a `tikv://` URL with a keyspace. */
function parsePdUrl(args: CommandLine): TikvUrl {
  const text = getStringOption(args, "pd") ?? process.env["TIKV_PD_ADDRS"] ?? "";
  const [, name, file] = /[?&](ca|cert|key)=([^&]*)/.exec(text) ?? [];
  if (name !== undefined) {
    throw new UsageError(`the address of PD has "${name}" in it: pass --tls-${name} ${file}`);
  }
  return splitTikvUrl(text);
}

/** `connect()` options with a normalized API version. */
export interface CliConnectOptions extends ConnectOptions {
  readonly apiVersion?: ApiVersion | undefined;
}

export async function loadConnectOptions(args: CommandLine): Promise<CliConnectOptions> {
  const [ca, cert, key] = [
    getStringOption(args, "tls-ca"),
    getStringOption(args, "tls-cert"),
    getStringOption(args, "tls-key"),
  ];
  const serverName = getStringOption(args, "server-name");
  const hasTls = ca !== undefined || cert !== undefined || key !== undefined || serverName !== undefined;
  const addressPairs = (args.values["address-map"] as string[] | undefined)?.map(parseAddressPair);
  return {
    apiVersion: parseApiVersion(args),
    keyspace: getStringOption(args, "keyspace") ?? parsePdUrl(args).keyspace,
    timeoutMs: getNumberOption(args, "timeout-ms"),
    connectTimeoutMs: getNumberOption(args, "timeout-ms"),
    revealKeys: true,
    tls: hasTls ? { ...await loadTlsFiles({ ca, cert, key }), serverName } : undefined,
    observe: runsUntilStopped(args) ? createConnectionLog() : undefined,
    addressMap: addressPairs === undefined ? undefined : Object.fromEntries(addressPairs),
  };
}

/** Whether the options select plain API V1, where raw and transactional data share the column families. */
export function isApiV1({ apiVersion = 1, keyspace }: CliConnectOptions): boolean {
  return apiVersion === 1 && keyspace === undefined;
}

/** The keyspace that the options select; undefined unless they select API V2. */
export function keyspaceOf({ apiVersion, keyspace }: CliConnectOptions): string | undefined {
  return keyspace ?? (apiVersion === 2 ? "DEFAULT" : undefined);
}

function runsUntilStopped({ command, values }: CommandLine): boolean {
  return /\b(changes|copy|backup|relay|serve-kv)$/.test(command) ||
    (command === "gc" && values.every !== undefined);
}

function parseAddressPair(text: string): [advertised: string, dialled: string] {
  const index = text.indexOf("=");
  if (index > 0 && index < text.length - 1) return [text.slice(0, index), text.slice(index + 1)];
  throw new UsageError(
    `--address-map is "${text}", expected ADVERTISED=DIALLED, such as tikv-0:20160=127.0.0.1:20160`,
  );
}

function parseApiVersion(args: CommandLine): ApiVersion | undefined {
  const text = getStringOption(args, "api-version")?.toLowerCase();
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
      throw new UsageError(`--api-version is "${text}", expected v1, v1ttl or v2`);
  }
}

/** Returns the range given by `--prefix`, or by `--start` and `--end`; undefined if none is set. */
export function parseRange(args: CommandLine): RangeInput | undefined {
  const prefix = getStringOption(args, "prefix");
  const start = getStringOption(args, "start");
  const end = getStringOption(args, "end");
  if (prefix !== undefined) {
    if (start !== undefined || end !== undefined) {
      throw new UsageError("--prefix cannot be combined with --start and --end");
    }
    return { prefix: parseBytes(prefix, args.keyEncoding) };
  }
  if (start === undefined && end === undefined) return undefined;
  return {
    ...(start === undefined ? {} : { start: parseBytes(start, args.keyEncoding) }),
    ...(end === undefined ? {} : { end: parseBytes(end, args.keyEncoding) }),
  };
}

/** For example `prefix "order/"`. */
export function formatRange({ start, end }: KeyRange): string {
  const [from, to] = [start, end].map((key) => `"${formatBytes(key, "typed")}"`);
  if (equalBytes(prefixEnd(start), end)) return start.length === 0 ? "all keys" : `prefix ${from}`;
  return end.length === 0 ? `the keys from ${from}` : `the keys from ${from} to ${to}`;
}

/** The paths of `--tls-ca`, `--tls-cert` and `--tls-key`. */
export type TlsPaths = Readonly<Record<"ca" | "cert" | "key", string | undefined>>;

/**
 * Reads the TLS files, and reloads them for each new connection. A certificate renewal replaces the files one
 * by one, so the last valid set is used while any file is missing or mismatched.
 */
async function loadTlsFiles(paths: TlsPaths): Promise<TransportTlsOptions> {
  const initialFiles = await readFiles(paths);
  const reloadablePaths = { ...paths };
  for (const name of TLS_FILES) {
    const path = paths[name];
    // A pipe, such as `<(vault read …)`, can be read only once.
    if (path !== undefined && !(await stat(path).catch(() => undefined))?.isFile()) {
      reloadablePaths[name] = undefined;
    }
  }
  const warn = createWarningLog();
  let currentFiles = initialFiles;
  const reload = async (): Promise<TransportTlsMaterial> => {
    try {
      const reloadedFiles = { ...initialFiles, ...await readFiles(reloadablePaths) };
      if (TLS_FILES.some((name) => reloadedFiles[name] !== currentFiles[name])) {
        readTlsMaterial(reloadedFiles);
      }
      currentFiles = reloadedFiles;
    } catch (error) {
      warn(`keeping the previous certificates: ${error instanceof Error ? error.message : error}`);
    }
    return currentFiles;
  };
  try {
    readTlsMaterial(initialFiles);
  } catch {
    // Omit `reload`, so that `connect()` reports the invalid certificates immediately.
    return initialFiles;
  }
  return { ...initialFiles, reload };
}

async function readFiles(paths: TlsPaths): Promise<Partial<Record<keyof TlsPaths, string>>> {
  const contents: Partial<Record<keyof TlsPaths, string>> = {};
  for (const name of TLS_FILES) {
    const path = paths[name];
    if (path !== undefined) contents[name] = await readOptionFile(`tls-${name}`, path);
  }
  return contents;
}

/** Reads the file given by an option, or throws a {@linkcode UsageError}. */
export function readOptionFile(name: OptionName, path: string): Promise<string> {
  return readText(path).catch((cause: Error) => {
    throw new UsageError(`--${name}: cannot read "${path}": ${cause.message}`);
  });
}

const TLS_FILES = ["ca", "cert", "key"] as const;
