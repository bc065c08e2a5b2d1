// SPDX-License-Identifier: Apache-2.0

import { type Client, connect, type ConnectOptions } from "../../mod.ts";
import { Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
import { type CliResult, tikv } from "../helpers/command_line.ts";

export interface CliFixture extends AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;
  /** The CLI options that select the cluster. */
  readonly at: readonly string[];
  run(...args: readonly string[]): Promise<CliResult>;
}

/** Starts a playground on TCP ports and connects a client. */
export async function startCliFixture(
  options: PlaygroundOptions,
  clientOptions: ConnectOptions = {},
): Promise<CliFixture> {
  const cluster = await Playground.start({ ports: {}, ...options });
  const client = await connect(cluster, clientOptions);
  const at = ["--pd", cluster.pdAddresses.join()];
  if (options.apiVersion !== undefined) at.push("--api-version", String(options.apiVersion));
  const close = (): Promise<void> => client.close().finally(() => cluster.close());
  return { cluster, client, at, run: (...args) => tikv(...at, ...args), [Symbol.asyncDispose]: close };
}
