// SPDX-License-Identifier: Apache-2.0
// A full client on a playground with a manual clock; records its store RPCs.

import { type ConnectOptions, type InterceptedCall, Rpc } from "../../../mod.ts";
import type { PlaygroundOptions } from "../../../src/playground/mod.ts";
import { startVirtualCluster, type VirtualCluster } from "../../helpers/virtual_cluster.ts";

export interface ClientFixture extends VirtualCluster {
  /** Every store RPC attempt, in order. */
  readonly calls: InterceptedCall[];
  /** Advances the clock until the promise settles. */
  run<T>(promise: Promise<T>): Promise<T>;
  /** Reads the latest value with a separate client. */
  valueOf(key: string): Promise<string | undefined>;
  lockedKeys(): Promise<string[]>;
}

export async function startClientFixture(
  options: ConnectOptions = {},
  clusterOptions: Omit<PlaygroundOptions, "clock"> = {},
): Promise<ClientFixture> {
  const calls: InterceptedCall[] = [];
  const base = await startVirtualCluster({ dataMode: "txn", ...clusterOptions }, {
    ...options,
    interceptors: [(call, next) => {
      calls.push(call);
      return next(call);
    }, ...options.interceptors ?? []],
  });
  const { clock } = base;
  const reader = await base.open();
  return {
    ...base,
    calls,
    run: (promise) => clock.run(promise),
    async valueOf(key): Promise<string | undefined> {
      const snapshot = await clock.run(reader.snapshot());
      const value = await clock.run(snapshot.get(key, { timeoutMs: 60_000 }));
      return value === undefined ? undefined : new TextDecoder().decode(value);
    },
    async lockedKeys(): Promise<string[]> {
      const plan = reader.plan(Rpc.kvScanLock, { maxVersion: 0xffff_ffff_ffff_ffffn, limit: 1_000 });
      const responses = await clock.run(
        plan.toRegionsOf({}, ({ start, end }) => ({ startKey: start, endKey: end })).retryRegionErrors()
          .run(),
      );
      return responses.flatMap(({ locks }) => locks.map(({ key }) => new TextDecoder().decode(key))).sort();
    },
  };
}
