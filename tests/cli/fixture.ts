// SPDX-License-Identifier: Apache-2.0

import { type Client, connect, type ConnectOptions } from "../../mod.ts";
import { Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
import { type CliResult, tikv } from "../helpers/command_line.ts";

export interface CliFixture extends AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;
  /** The CLI options that select the cluster. */
  readonly connectArgs: readonly string[];
  run(...args: readonly string[]): Promise<CliResult>;
}

/** Starts a playground on TCP ports and connects a client. */
export async function startCliFixture(
  options: PlaygroundOptions,
  clientOptions: ConnectOptions = {},
): Promise<CliFixture> {
  const cluster = await Playground.start({ ports: {}, ...options });
  const client = await connect(cluster, clientOptions);
  const connectArgs = ["--pd", cluster.pdAddresses.join()];
  if (options.apiVersion !== undefined) connectArgs.push("--api-version", String(options.apiVersion));
  const close = (): Promise<void> => client.close().finally(() => cluster.close());
  return {
    cluster,
    client,
    connectArgs,
    run: (...args) => tikv(...connectArgs, ...args),
    [Symbol.asyncDispose]: close,
  };
}
