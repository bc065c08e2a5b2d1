// SPDX-License-Identifier: Apache-2.0

import type { RangeInput } from "../bytes/key_range.ts";
import { type RangeProgress, type RangeRunOptions, type RangeTask, runOnRange } from "../plan/range_run.ts";
import {
  type DeletedRange,
  deleteRange,
  type DeleteRangeOptions,
  type DestroyedRange,
  destroyRange,
  type DestroyRangeOptions,
} from "./range_removal.ts";
import type { Session } from "../plan/dispatch.ts";
import type { CallOptions } from "../types.ts";
import type { Pd } from "../pd/client.ts";
import type { StoreTargets } from "../plan/plan.ts";
import type { BackupAccess } from "./backup_guard.ts";
import { checksumRange, type RangeChecksum, type RangeChecksumOptions } from "./range_checksum.ts";
import {
  cancelFlashback,
  type CancelFlashbackOptions,
  type CancelFlashbackResult,
  type FlashbackOptions,
  flashbackRange,
  type FlashbackResult,
} from "./range_flashback.ts";
import {
  type ScatteredRange,
  scatterRange,
  type ScatterRangeOptions,
  type SplitRange,
  splitRange,
  type SplitRangeOptions,
  type SplitTarget,
} from "./range_split.ts";
import type { RangeContext, TxnLayers } from "./context.ts";

/**
 * Operations on whole key ranges. Keys are raw or transactional according to the client's `dataMode` or, if
 * that is unset, the API that the client used first.
 */
export interface Ranges {
  /**
   * Divides a range at region boundaries and runs a callback on the subranges in parallel. The subranges
   * cover every key once, even while regions change. The first failure cancels the other tasks and is thrown.
   *
   * The latest progress cursor resumes an interrupted run. Subranges that had started run again, so the
   * callback must be idempotent.
   *
   * @example Process a range and resume from a cursor
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => {
   *   for (const name of ["ada", "bob", "eve"]) txn.put(`member/${name}`, "1");
   * });
   * const snapshot = await client.snapshot();
   * let cursor: string | undefined;
   * const { keys } = await client.ranges.run({ prefix: "member/" }, async (task) => {
   *   for await (const _ of snapshot.scanKeys(task.range, { signal: task.signal })) task.count({ keys: 1 });
   * }, { cursor, onProgress: (progress) => cursor = progress.cursor });
   * assert.equal(keys, 3);
   * assert.equal(cursor, undefined);
   * await client.close();
   * ```
   */
  run(
    range: RangeInput,
    work: (task: RangeTask) => Promise<unknown> | unknown,
    options?: RangeRunOptions,
  ): Promise<RangeProgress>;

  /**
   * Makes every store drop all versions of an unused range of transactional data. Fast for any size.
   *
   * **Irreversible, and bypasses isolation:** transactions that still use the range get wrong results, also
   * for their other keys. Call `client.gc()` first, with a timestamp after the last write.
   *
   * On API V1 it also deletes the raw keys between the memcomparable-encoded bounds.
   *
   * The range must have both bounds. If a store fails, the others still drop the range and the error names
   * that store; repeat the call.
   *
   * If a `tikv backup` covers the range, the call first waits until it has logged the range's commits, and fails
   * with `misuse` if it is behind and not running. The deletion ends the backup's restorable window.
   *
   * @example Remove a tenant
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => txn.put("tenant/42/name", "Ada"));
   * const { stores } = await client.ranges.unsafeDestroy({ prefix: "tenant/42/" });
   * assert.equal(stores, 3);
   * await client.close();
   * ```
   */
  unsafeDestroy(range: RangeInput, options?: DestroyRangeOptions): Promise<DestroyedRange>;

  /** @deprecated Use `unsafeDestroy()`. */
  destroy(range: RangeInput, options?: DestroyRangeOptions): Promise<DestroyedRange>;

  /**
   * Like {@linkcode Ranges.unsafeDestroy}, with the same risks, but region by region through Raft: slower, and an
   * offline store catches up automatically. On API V1 it deletes raw keys in the range too; to delete raw
   * data, use `raw.deleteRange()`.
   */
  delete(range: RangeInput, options?: DeleteRangeOptions): Promise<DeletedRange>;

  /**
   * Splits a range of transactional data into regions of similar entry count or size, and waits until they
   * are scattered.
   *
   * The range's start and end keys also become boundaries, and existing boundaries remain. Stores scan the
   * whole range but return only a sample, one key in 64 for a large range. PD merges small regions again
   * after `split-merge-interval`, one hour by default.
   *
   * @example Split a hotspot
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => {
   *   for (let n = 10; n < 50; n++) txn.put(`order/${n}`, "open");
   * });
   * const { boundaries } = await client.ranges.split({ prefix: "order/" }, { regions: 4 });
   * const texts = boundaries.map((key) => new TextDecoder().decode(key));
   * assert.deepEqual(texts, ["order/", "order/20", "order/30", "order/40", "order0"]);
   * await client.close();
   * ```
   */
  split(range: RangeInput, into: SplitTarget, options?: SplitRangeOptions): Promise<SplitRange>;

  /**
   * Spreads the replicas and leaders of a transactional range evenly over the stores, and waits for
   * completion.
   */
  scatter(range: RangeInput, options?: ScatterRangeOptions): Promise<ScatteredRange>;

  /**
   * Computes a checksum of transactional data on the stores: the XOR of the CRC-64/XZ of each key followed by
   * its value. For raw data, use {@linkcode Raw.checksum}.
   *
   * Equal checksums do not prove equal data: an even number of identical changes cancels out.
   *
   * @example Compare checksums at two timestamps
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => txn.put("stock/apple", "3"));
   * const before = await client.ranges.checksum({ prefix: "stock/" });
   * await client.transaction((txn) => txn.put("stock/apple", "2"));
   * const after = await client.ranges.checksum({ prefix: "stock/" });
   * assert.notEqual(after.checksum, before.checksum);
   * const again = await client.ranges.checksum({ prefix: "stock/" }, { ts: before.ts });
   * assert.equal(again.checksum, before.checksum);
   * await client.close();
   * ```
   */
  checksum(range: RangeInput, options?: RangeChecksumOptions): Promise<RangeChecksum>;

  /**
   * Restores a range of transactional data to an earlier timestamp by rewriting every changed key at one
   * commit timestamp. A flashback to the result's `beforeTs` undoes it.
   *
   * During the call the range rejects writes and new reads, and its running transactions are aborted. **Stop
   * writers first:** the call fails if transactions keep committing in the range.
   *
   * `to` must not be in the future (`RangeError`) or before the GC safe point (`snapshot-too-old`). The range
   * must have both bounds.
   *
   * A failure before any data has changed takes the range out of the flashback state. A later one is an
   * {@linkcode UnfinishedFlashbackError}, whose `cursor` resumes the flashback within a day.
   *
   * @example Revert bad writes
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => txn.put("price/tea", "3"));
   * const { ts } = await client.snapshot();
   * await client.transaction((txn) => txn.put("price/tea", "0"));
   * await client.ranges.flashback({ prefix: "price/" }, { to: ts });
   * const snapshot = await client.snapshot();
   * assert.equal(new TextDecoder().decode(await snapshot.get("price/tea")), "3");
   * await client.close();
   * ```
   */
  flashback(range: RangeInput, options: FlashbackOptions): Promise<FlashbackResult>;

  /**
   * Cancels an unfinished flashback: takes its regions out of the flashback state and deletes its GC barrier.
   * It does not modify data, so the range may be left partially restored.
   *
   * Never call it while that flashback is running.
   */
  cancelFlashback(range: RangeInput, options?: CancelFlashbackOptions): Promise<CancelFlashbackResult>;

  /** @deprecated Use `cancelFlashback()`. */
  reopen(range: RangeInput, options?: CancelFlashbackOptions): Promise<CancelFlashbackResult>;
}

/** The client components that range operations use. */
export interface RangesDependencies {
  readonly clusterId: bigint;
  readonly storeTargets: StoreTargets;
  readonly anySession: () => Session;
  readonly pd: () => Pd;
  readonly backups: BackupAccess["registry"];
  readonly txn: () => TxnLayers;
  readonly txnKeyPrefix: () => Uint8Array;
}

/** Implements `client.ranges`. */
export function createRanges(
  deps: RangesDependencies,
  { defaults, changes }: { readonly defaults: CallOptions; readonly changes: BackupAccess["changes"] },
): Ranges {
  const backups = { registry: () => deps.backups(), changes };
  // A cursor is valid for one cluster and keyspace.
  const scopeIdOf = ({ settings: { keyspace = "", apiVersion } }: Session): string =>
    `${deps.clusterId}/${apiVersion}/${keyspace}`;
  const context = (): RangeContext => {
    const txn = deps.txn();
    const scopeId = scopeIdOf(txn.session);
    return { ...txn, defaults, backups, stores: deps.storeTargets, keyPrefix: deps.txnKeyPrefix(), scopeId };
  };
  const cancel: Ranges["cancelFlashback"] = async (range, options) =>
    await cancelFlashback(context(), range, options);
  const unsafeDestroy: Ranges["unsafeDestroy"] = async (range, options) =>
    await destroyRange(context(), range, options);
  return {
    flashback: async (range, options) => await flashbackRange(context(), range, options),
    cancelFlashback: cancel,
    reopen: cancel,
    unsafeDestroy,
    destroy: unsafeDestroy,
    delete: async (range, options) => await deleteRange(context(), range, options),
    checksum: async (range, options) => await checksumRange(context(), range, options),
    split: async (range, into, options) => await splitRange(context(), range, into, options),
    scatter: async (range, options) => await scatterRange(context(), range, options),
    run: async (range, work, options) => {
      const session = deps.anySession();
      return await runOnRange(
        {
          session,
          defaults,
          scopeId: scopeIdOf(session),
          countRegions: async (subrange, { deadline }) => {
            let regions = 0;
            const pageOptions = { timeoutMs: session.settings.timeoutMs, signal: deadline.signal };
            for await (const _ of deps.pd().regions(subrange, pageOptions)) regions++;
            return regions;
          },
        },
        { range, work },
        options,
      );
    },
  };
}
