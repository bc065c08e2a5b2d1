// SPDX-License-Identifier: Apache-2.0
// Connects for a command, and closes the connection afterwards.

import { type Client, connect, type ConnectOptions } from "../../mod.ts";
import { Pd, v1Codec, v2Codec } from "../../src/pd/mod.ts";
import { type CommandLine, connectOptionsOf, keyspaceOf, pdAddressesOf, rangeOf } from "../args/options.ts";
import type { Print } from "../terminal/output.ts";
import { checkDataMode } from "./data_mode.ts";

/** The part of a command that needs a client. Returns the exit code. */
export type ClientWork = (client: Client, print: Print) => Promise<number>;

/** Runs a command and returns its exit code. */
export type Run = (line: CommandLine, print: Print) => Promise<number>;

export const FAILED = 3;

/** Connects with the command line's options. `--txn` selects the mode unless one is given. */
export async function connectFor(
  line: CommandLine,
  { dataMode: mode, tracer }: Pick<ConnectOptions, "dataMode" | "tracer"> = {},
): Promise<Client> {
  mode ??= line.values.txn === true ? "txn" : "raw";
  return await connect(pdAddressesOf(line), { ...await connectOptionsOf(line), dataMode: mode, tracer });
}

/** Creates a command that validates its input before it connects. */
export function withPreparation(
  prepare: (line: CommandLine) => ClientWork | Promise<ClientWork>,
  mode?: "txn",
): Run {
  return async (line, print) => {
    const work = await prepare(line);
    const client = await connectFor(line, { dataMode: mode });
    try {
      return await work(client, print);
    } finally {
      await client.close();
    }
  };
}

/** Creates a transactional command that runs the data mode check after it connects. */
export function withDataModeCheck(
  prepare: (line: CommandLine) => ClientWork | Promise<ClientWork>,
  action: "subscribe" | "txn-write",
): Run {
  return withPreparation(async (line) => {
    const work = await prepare(line);
    return async (client, print) => {
      await checkDataMode(line, { action, range: rangeOf(line) });
      return await work(client, print);
    };
  }, "txn");
}

export function withClient(
  command: (client: Client, line: CommandLine, print: Print) => Promise<number>,
  mode?: "txn",
): Run {
  return withPreparation((line) => (client, print) => command(client, line, print), mode);
}

export function withPd(command: (pd: Pd, line: CommandLine, print: Print) => Promise<void>): Run {
  return async (line, print) => {
    const options = await connectOptionsOf(line);
    const { tls, addressMap, timeoutMs, connectTimeoutMs } = options;
    const pd = await Pd.connect(pdAddressesOf(line), { tls, addressMap, timeoutMs, connectTimeoutMs });
    try {
      const mode = line.values.txn === true ? "txn" : "raw";
      const keyspace = keyspaceOf(options);
      const keys = keyspace === undefined
        ? v1Codec(mode)
        : v2Codec(mode, (await pd.keyspaces.getEnabled(keyspace)).id);
      await command(pd.with({ keys }), line, print);
      return 0;
    } finally {
      await pd.close();
    }
  };
}
