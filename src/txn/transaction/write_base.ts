// SPDX-License-Identifier: Apache-2.0
// The data that a transaction's next write replaces, for layers that keep several keys consistent.

import { concatBytes, copyBytes } from "../../bytes/concat.ts";
import { toRange } from "../../bytes/key_range.ts";
import { pageCallsOf } from "../../plan/scan.ts";
import { checkScanOptions } from "../../plan/scan_options.ts";
import type { CallOptions, Entry } from "../../types.ts";
import type { TransactionCore } from "./core.ts";

/** Keys are relative to the view. */
export interface WriteBase {
  /** Returns the buffered write of a key, synchronously. The value of a delete is undefined. */
  buffered(key: Uint8Array): { readonly value: Uint8Array | undefined } | undefined;
  /** Counts the flushes of a pipelined transaction. */
  generation(): bigint | undefined;
  /** Scans stored entries as of the newest pessimistic lock, or else the snapshot. Not added to the read set. */
  scan(prefix: Uint8Array, options: CallOptions & { readonly limit: number }): AsyncIterable<Entry>;
}

// Registered globally, because after a hot reload the transaction belongs to another copy of this module.
/** The method by which a transaction view returns its {@linkcode WriteBase}. */
export const WRITE_BASE: unique symbol = Symbol.for("@tikv/client/writeBase");

/** Creates the base of the view with the prefix `within`. */
export function createWriteBase(core: TransactionCore, within: Uint8Array): WriteBase {
  return {
    buffered(key): ReturnType<WriteBase["buffered"]> {
      const pending = core.buffer.get(concatBytes(within, key));
      if (pending === undefined || pending.kind === "lock-only") return undefined;
      return { value: pending.kind === "value" ? copyBytes(pending.value) : undefined };
    },
    generation: () => core.pipeline?.generation,
    async *scan(prefix, { limit, ...options }): AsyncIterable<Entry> {
      const { reads, locks, txn, defaults } = core;
      const name = "txn.scan";
      const range = toRange({ prefix: concatBytes(within, prefix) });
      const source = locks.size > 0 && locks.forUpdateTs > reads.ts ? reads.atLocks() : reads.snapshot;
      const scan = { ...checkScanOptions(options), name, range, limit, isKeysOnly: false };
      for await (
        const page of source.scanPages(scan, pageCallsOf(txn.session, { name, options, defaults }))
      ) {
        core.assertActive(name);
        for (const { key, value } of page) yield { key: key.subarray(within.length), value };
      }
    },
  };
}
