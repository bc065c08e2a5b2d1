// SPDX-License-Identifier: Apache-2.0
// Transaction and snapshot workloads. `bench/go/txn_load.go` is the Go equivalent.

import type { BeginOptions, Client, Timestamp } from "../../mod.ts";
import { BATCH_GET_KEYS, type Call, KEY_COUNT, SCAN_ROWS, VALUE } from "../harness/load.ts";

/** Commit options by the suffix of an operation's name, as in "txn1-1pc". "update" has none. */
const PATHS: Readonly<Record<string, BeginOptions>> = {
  "1pc": { commit: "auto" },
  "async": { commit: "async" },
  "2pc": { commit: "2pc" },
  "pessimistic": { mode: "pessimistic", commit: "auto" },
};

export function isTxnLoad(operation: string): boolean {
  return /^(txn|snapshot)/.test(operation);
}

/** Returns the call of an operation. Each read opens a new snapshot, to bypass its cache. */
export function txnLoad(
  client: Client,
  operation: string,
  { keys, ts }: { readonly keys: readonly Uint8Array[]; readonly ts: Timestamp },
): Call {
  const key = (iteration: number): Uint8Array => keys[iteration % KEY_COUNT] ?? VALUE;
  switch (operation) {
    case "snapshotGet":
      return async (iteration) => await (await client.snapshot({ ts })).get(key(iteration));
    case "snapshotBatchGet":
      return async (iteration) =>
        await (await client.snapshot({ ts })).batchGet(keysOf(keys, iteration, BATCH_GET_KEYS));
    case "snapshotScan":
      return async (iteration) => {
        const snapshot = await client.snapshot({ ts });
        return await snapshot.scan({ start: key(iteration) }, { limit: SCAN_ROWS, batchSize: SCAN_ROWS })
          .toArray();
      };
  }
  const { count, path } = parseTxnLoad(operation);
  if (path === "update") {
    return (iteration) => {
      const written = keysOf(keys, iteration, count);
      return client.transaction(async (txn) => {
        for (const one of written) await txn.get(one);
        for (const one of written) txn.put(one, VALUE);
      });
    };
  }
  const options = PATHS[path];
  if (options === undefined) throw new RangeError(`Cannot run the load: no operation "${operation}"`);
  return (iteration) => {
    const written = keysOf(keys, iteration, count);
    return client.transaction(async (txn) => {
      if (path === "pessimistic") await txn.lock(written);
      for (const one of written) txn.put(one, VALUE);
    }, options);
  };
}

/** Splits a name such as "txn10-1pc" into the number of keys and the suffix. */
export function parseTxnLoad(operation: string): { readonly count: number; readonly path: string } {
  const [, count = "", path = ""] = /^txn(\d+)-(\w+)$/.exec(operation) ?? [];
  return { count: Number(count), path };
}

/** Returns the keys of one call. */
export function keysOf(keys: readonly Uint8Array[], iteration: number, count: number): readonly Uint8Array[] {
  const from = iteration * count % (KEY_COUNT - count);
  return keys.slice(from, from + count);
}
