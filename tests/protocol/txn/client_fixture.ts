// SPDX-License-Identifier: Apache-2.0
// A full client on a playground with a manual clock; records its store RPCs.

import { type Client, connect, type ConnectOptions, type InterceptedCall, Rpc } from "../../../mod.ts";
import { Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";

export interface ClientFixture extends AsyncDisposable {
  readonly cluster: Playground;
  readonly clock: ManualClock;
  readonly client: Client;
  /** Every store RPC attempt, in order. */
  readonly calls: InterceptedCall[];
  /** Advances the clock until the promise settles. */
  run<T>(promise: Promise<T>): Promise<T>;
  /** Connects another client. */
  open(options?: ConnectOptions): Promise<Client>;
  /** Reads the latest value with a separate client. */
  valueOf(key: string): Promise<string | undefined>;
  lockedKeys(): Promise<string[]>;
}

export async function startClientFixture(
  options: ConnectOptions = {},
  clusterOptions: PlaygroundOptions = {},
): Promise<ClientFixture> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ stores: 3, dataMode: "txn", clock, seed: 1, ...clusterOptions });
  const calls: InterceptedCall[] = [];
  const opened: Client[] = [];
  const open = async (own: ConnectOptions = {}): Promise<Client> => {
    const client = await clock.run(connect(cluster, own));
    opened.push(client);
    return client;
  };
  const client = await open({
    ...options,
    interceptors: [(call, next) => {
      calls.push(call);
      return next(call);
    }, ...options.interceptors ?? []],
  });
  const reader = await open();
  return {
    cluster,
    clock,
    client,
    calls,
    open,
    run: (promise) => clock.run(promise),
    async valueOf(key): Promise<string | undefined> {
      const snapshot = await clock.run(reader.snapshot());
      const value = await clock.run(snapshot.get(key, { timeoutMs: 60_000 }));
      return value === undefined ? undefined : new TextDecoder().decode(value);
    },
    async lockedKeys(): Promise<string[]> {
      const plan = reader.plan(Rpc.kvScanLock, { maxVersion: 0xffff_ffff_ffff_ffffn, limit: 1_000 });
      const replies = await clock.run(
        plan.toRegionsOf({}, ({ start, end }) => ({ startKey: start, endKey: end })).retryRegionErrors()
          .run(),
      );
      return replies.flatMap(({ locks }) => locks.map(({ key }) => new TextDecoder().decode(key))).sort();
    },
    async [Symbol.asyncDispose](): Promise<void> {
      for (const one of opened) await clock.run(one.close());
      await cluster.close();
    },
  };
}
