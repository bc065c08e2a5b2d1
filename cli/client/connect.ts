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
export type Run = (args: CommandLine, print: Print) => Promise<number>;

export const FAILED = 3;

/** Connects with the command line's options. `dataMode` overrides `--txn`. */
export async function connectFor(
  args: CommandLine,
  { dataMode: mode, tracer }: Pick<ConnectOptions, "dataMode" | "tracer"> = {},
): Promise<Client> {
  mode ??= args.values.txn === true ? "txn" : "raw";
  return await connect(pdAddressesOf(args), { ...await connectOptionsOf(args), dataMode: mode, tracer });
}

/** Creates a command that validates its input before connecting. */
export function withPreparation(
  prepare: (args: CommandLine) => ClientWork | Promise<ClientWork>,
  mode?: "txn",
): Run {
  return async (args, print) => {
    const work = await prepare(args);
    const client = await connectFor(args, { dataMode: mode });
    try {
      return await work(client, print);
    } finally {
      await client.close();
    }
  };
}

/** Creates a transactional command that calls `checkDataMode()` after connecting. */
export function withDataModeCheck(
  prepare: (args: CommandLine) => ClientWork | Promise<ClientWork>,
  action: "subscribe" | "txn-write",
): Run {
  return withPreparation(async (args) => {
    const work = await prepare(args);
    return async (client, print) => {
      await checkDataMode(args, { action, range: rangeOf(args) });
      return await work(client, print);
    };
  }, "txn");
}

export function withClient(
  command: (client: Client, args: CommandLine, print: Print) => Promise<number>,
  mode?: "txn",
): Run {
  return withPreparation((args) => (client, print) => command(client, args, print), mode);
}

export function withPd(command: (pd: Pd, args: CommandLine, print: Print) => Promise<void>): Run {
  return async (args, print) => {
    const options = await connectOptionsOf(args);
    const { tls, addressMap, timeoutMs, connectTimeoutMs } = options;
    const pd = await Pd.connect(pdAddressesOf(args), { tls, addressMap, timeoutMs, connectTimeoutMs });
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
