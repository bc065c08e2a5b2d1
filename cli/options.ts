// SPDX-License-Identifier: Apache-2.0
// Reads typed values, key ranges and `connect()` options from a parsed command line.

import process from "node:process";
import type { ApiVersion, ConnectOptions } from "../mod.ts";
import { splitTikvUrl, type TikvUrl } from "../src/client/url.ts";
import { UsageError } from "./arguments.ts";
import type { OptionName } from "./commands.ts";
import { createConnectionLog } from "./connection_log.ts";
import type { Encoding } from "./encoding.ts";
import { loadTlsFiles } from "./tls_files.ts";

/** A parsed command line. */
export interface CommandLine {
  /** The declared name of the command, such as `txn export`. */
  readonly command: string;
  readonly operands: readonly string[];
  readonly values: Readonly<Partial<Record<OptionName, string | boolean | readonly string[]>>>;
  /** The encoding of keys. */
  readonly keys: Encoding;
  /** The encoding of values. */
  readonly valuesAs: Encoding;
  readonly isJson: boolean;
  /** Options that were given but do not apply to the command. */
  readonly ignored: readonly string[];
}

export function textOf(line: CommandLine, name: OptionName): string | undefined {
  const value = line.values[name];
  return typeof value === "string" ? value : undefined;
}

/** Returns a non-negative number option, or throws a {@linkcode UsageError}. */
export function numberOf(line: CommandLine, name: OptionName): number | undefined {
  const text = textOf(line, name);
  if (text === undefined) return undefined;
  const value = Number(text);
  if (text.trim() === "" || !Number.isFinite(value) || value < 0) {
    throw new UsageError(`--${name} is "${text}", expected a non-negative number`);
  }
  return value;
}

/** The addresses of PD: `--pd`, or `TIKV_PD_ADDRS`. */
export function pdAddressesOf(line: CommandLine): string[] {
  const { endpoints } = targetOf(line);
  if (endpoints === "") {
    throw new UsageError(
      "no PD address: give --pd HOST:PORT, or set TIKV_PD_ADDRS; a playground listens on 127.0.0.1:2379",
    );
  }
  return endpoints.split(",").map((address) => address.trim()).filter((address) => address !== "");
}

/** Parses the PD address, which may be a `tikv://` URL with a keyspace. */
function targetOf(line: CommandLine): TikvUrl {
  const text = textOf(line, "pd") ?? process.env["TIKV_PD_ADDRS"] ?? "";
  const [, name, file] = /[?&](ca|cert|key)=([^&]*)/.exec(text) ?? [];
  if (name !== undefined) {
    throw new UsageError(`the address of PD has "${name}" in it: pass --tls-${name} ${file}`);
  }
  return splitTikvUrl(text);
}

/** `connect()` options with a normalized API version. */
export interface LineConnectOptions extends ConnectOptions {
  readonly apiVersion?: ApiVersion | undefined;
}

export async function connectOptionsOf(line: CommandLine): Promise<LineConnectOptions> {
  const [ca, cert, key] = [textOf(line, "tls-ca"), textOf(line, "tls-cert"), textOf(line, "tls-key")];
  const serverName = textOf(line, "server-name");
  const hasTls = ca !== undefined || cert !== undefined || key !== undefined || serverName !== undefined;
  const map = (line.values["address-map"] as string[] | undefined)?.map(addressPair);
  return {
    apiVersion: apiVersionOf(line),
    keyspace: textOf(line, "keyspace") ?? targetOf(line).keyspace,
    timeoutMs: numberOf(line, "timeout-ms"),
    connectTimeoutMs: numberOf(line, "timeout-ms"),
    revealKeys: true,
    tls: hasTls ? { ...await loadTlsFiles({ ca, cert, key }), serverName } : undefined,
    observe: runsUntilStopped(line) ? createConnectionLog() : undefined,
    addressMap: map === undefined ? undefined : Object.fromEntries(map),
  };
}

function runsUntilStopped({ command, values }: CommandLine): boolean {
  return /\b(changes|copy|backup|relay|serve-kv)$/.test(command) ||
    (command === "gc" && values.every !== undefined);
}

function addressPair(text: string): [advertised: string, dialled: string] {
  const at = text.indexOf("=");
  if (at > 0 && at < text.length - 1) return [text.slice(0, at), text.slice(at + 1)];
  throw new UsageError(
    `--address-map is "${text}", expected ADVERTISED=DIALLED, such as tikv-0:20160=127.0.0.1:20160`,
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
      throw new UsageError(`--api-version is "${text}", expected v1, v1ttl or v2`);
  }
}
