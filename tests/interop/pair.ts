// SPDX-License-Identifier: Apache-2.0
// A playground on TCP ports, with client-go in a subprocess and this client in-process.

import type { Interceptor } from "../../mod.ts";
import { Playground, type PlaygroundVersion } from "../../src/playground/mod.ts";
import { GoClient } from "./go_client.ts";
import { connectOurs, type OurClient } from "./our_client.ts";
import { writeIdentities } from "./tls_files.ts";

export interface PairOptions {
  readonly api: "v1" | "v2";
  readonly withTls?: boolean;
  readonly version?: PlaygroundVersion;
  readonly splitKeys?: readonly string[];
}

export interface Pair extends AsyncDisposable {
  readonly cluster: Playground;
  readonly ours: OurClient;
  readonly go: GoClient;
  /** Connects another instance of this client. */
  connectOurs(interceptors?: readonly Interceptor[]): Promise<OurClient>;
  /** Starts another client-go process. */
  startGo(): Promise<GoClient>;
  split(key: string): Promise<void>;
  transferLeader(key: string): Promise<void>;
  regionOf(key: string): bigint;
  losePessimisticLocks(key: string): void;
}

export async function startPair(program: string, options: PairOptions): Promise<Pair> {
  const { api, withTls = false, splitKeys = [] } = options;
  const keyspace = api === "v2" ? KEYSPACE : undefined;
  const inKeyspace = keyspace === undefined ? {} : { keyspace };
  const resources: AsyncDisposable[] = [];
  const track = <T extends AsyncDisposable>(resource: T): T => {
    resources.unshift(resource);
    return resource;
  };
  const close = async (): Promise<void> => {
    for (const resource of resources.splice(0)) await resource[Symbol.asyncDispose]();
  };
  try {
    const tls = withTls ? await writeIdentities() : undefined;
    if (tls !== undefined) track(tls);
    const cluster = track(
      await Playground.start({
        stores: 3,
        version: options.version,
        apiVersion: api,
        dataMode: "txn",
        keyspaces: keyspace === undefined ? [] : [keyspace],
        ports: { tls: tls?.server },
      }),
    );
    for (const key of splitKeys) await cluster.split(key, inKeyspace);
    const pd = cluster.pdAddresses;
    const clientOptions = {
      apiVersion: api === "v2" ? 2 : 1,
      mode: "txn",
      tls: tls?.client,
      ...inKeyspace,
    } as const;
    const openOurs = async (interceptors: readonly Interceptor[] = []): Promise<OurClient> => {
      return track(await connectOurs(pd, { ...clientOptions, interceptors }));
    };
    const startGo = async (): Promise<GoClient> => {
      return track(await GoClient.start(program, { pd, api, tls: tls?.folder, ...inKeyspace }));
    };
    const [go, ours] = await Promise.all([startGo(), openOurs()]);
    return {
      cluster,
      ours,
      go,
      connectOurs: openOurs,
      startGo,
      split: (key) => cluster.split(key, inKeyspace),
      transferLeader: (key) => cluster.transferLeader(key, undefined, inKeyspace),
      regionOf: (key) => cluster.regionOf(key, inKeyspace).id,
      losePessimisticLocks: (key) => cluster.losePessimisticLocks(key, inKeyspace),
      [Symbol.asyncDispose]: close,
    };
  } catch (error) {
    await close();
    throw error;
  }
}

/** A keyspace other than DEFAULT. */
const KEYSPACE = "orders";
