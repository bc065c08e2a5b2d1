// SPDX-License-Identifier: Apache-2.0
// Connects for a command, and closes the connection afterwards.

import { type Client, connect, type ConnectOptions } from "../../mod.ts";
import { Pd, v1Codec, v2Codec } from "../../src/pd/mod.ts";
import {
  type CommandLine,
  getPdAddresses,
  keyspaceOf,
  loadConnectOptions,
  parseRange,
} from "../args/options.ts";
import type { Print } from "../terminal/output.ts";
import { checkDataMode } from "./data_mode.ts";

/** The part of a command that needs a client. Returns the exit code. */
export type ClientCommand = (client: Client, print: Print) => Promise<number>;

/** Runs a command and returns its exit code. */
export type CommandHandler = (args: CommandLine, print: Print) => Promise<number>;

/** Connects with the command line's options. `dataMode` overrides `--txn`. */
export async function connectFromArgs(
  args: CommandLine,
  { dataMode: mode, tracer }: Pick<ConnectOptions, "dataMode" | "tracer"> = {},
): Promise<Client> {
  mode ??= args.values.txn === true ? "txn" : "raw";
  return await connect(getPdAddresses(args), { ...await loadConnectOptions(args), dataMode: mode, tracer });
}

/** Creates a command that validates its input before connecting. */
export function withPreparation(
  prepare: (args: CommandLine) => ClientCommand | Promise<ClientCommand>,
  mode?: "txn",
): CommandHandler {
  return async (args, print) => {
    const clientCommand = await prepare(args);
    const client = await connectFromArgs(args, { dataMode: mode });
    try {
      return await clientCommand(client, print);
    } finally {
      await client.close();
    }
  };
}

/** Creates a transactional command that calls `checkDataMode()` after connecting. */
export function withDataModeCheck(
  prepare: (args: CommandLine) => ClientCommand | Promise<ClientCommand>,
  action: "subscribe" | "txn-write",
): CommandHandler {
  return withPreparation(async (args) => {
    const clientCommand = await prepare(args);
    return async (client, print) => {
      await checkDataMode(args, { action, range: parseRange(args) });
      return await clientCommand(client, print);
    };
  }, "txn");
}

export function withClient(
  command: (client: Client, args: CommandLine, print: Print) => Promise<number>,
  mode?: "txn",
): CommandHandler {
  return withPreparation((args) => (client, print) => command(client, args, print), mode);
}

export function withPd(command: (pd: Pd, args: CommandLine, print: Print) => Promise<void>): CommandHandler {
  return async (args, print) => {
    const options = await loadConnectOptions(args);
    const { tls, addressMap, timeoutMs, connectTimeoutMs } = options;
    const pd = await Pd.connect(getPdAddresses(args), { tls, addressMap, timeoutMs, connectTimeoutMs });
    try {
      const mode = args.values.txn === true ? "txn" : "raw";
      const keyspace = keyspaceOf(options);
      const keys = keyspace === undefined
        ? v1Codec(mode)
        : v2Codec(mode, (await pd.keyspaces.getEnabled(keyspace)).id);
      await command(pd.with({ keys }), args, print);
      return 0;
    } finally {
      await pd.close();
    }
  };
}
