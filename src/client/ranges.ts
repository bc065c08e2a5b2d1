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
} from "../txn/gc/range_removal.ts";
import type { Session } from "../plan/session.ts";
import type { CallOptions } from "../types.ts";
import type { ClientParts } from "./layers.ts";
import { checksumRange, type RangeChecksum, type RangeChecksumOptions } from "./range_checksum.ts";
import {
  type FlashbackContext,
  type FlashbackOptions,
  flashbackRange,
  type FlashbackResult,
  type ReopenedRange,
  reopenRange,
  type ReopenRangeOptions,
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

/**
 * Work over whole ranges. Keys are those of the client's `mode`, or of what it has used first.
 */
export interface Ranges {
  /**
   * Does work for every part of a range, several parts at a time, each with the borders of regions. The parts
   * have every key of the range once, whatever becomes of the regions meanwhile. The first failure ends the
   * rest, and comes out.
   *
   * The cursor of the last progress says where to go on after a failure, an abort or a restart of the
   * program. A part that had begun is done again then: let the work bear that.
   *
   * @example Count the users, and go on where it has stopped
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
   * Frees the disk from a range that nobody uses any more, such as the data of a tenant that has left: every store
   * removes all versions of all its keys, at once. Fast, however much there is. For data of transactions.
   *
   * **Nothing brings the data back, and nothing protects it:** whoever still reads or writes there gets wrong
   * results, also for other keys of the same transactions. So call `client.gc()` first, up to a moment after the
   * last write.
   *
   * The range needs both ends. If a store fails, the others have removed it all the same, and the error names those that
   * have to be asked again: make the call again.
   *
   * @example Remove a tenant
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => txn.put("tenant/42/name", "Ada"));
   * const { stores } = await client.ranges.destroy({ prefix: "tenant/42/" });
   * assert.equal(stores, 3);
   * await client.close();
   * ```
   */
  destroy(range: RangeInput, options?: DestroyRangeOptions): Promise<DestroyedRange>;

  /**
   * Removes all versions of all keys of a range through its regions, one by one. As
   * {@linkcode Ranges.destroy} in all that it promises and does not, but slower, and a store that is away gets it later
   * by itself. Raw data has `raw.deleteRange()`.
   */
  delete(range: RangeInput, options?: DeleteRangeOptions): Promise<DeletedRange>;

  /**
   * Cuts a range where its data is, so that all stores have a part of the work: into so many regions with about as
   * many entries each, or into regions of about a size. Resolves when the regions are there, and on their stores.
   * For data of transactions.
   *
   * The range gets borders at its own ends too; those that are there stay. Stores read the whole range for it, but
   * send little: a key of 64 in a large one, with its value where the size counts. PD joins small regions
   * again after a while, an hour by default (`split-merge-interval`).
   *
   * @example Spread what one store has
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => {
   *   for (let n = 10; n < 50; n++) txn.put(`order/${n}`, "open");
   * });
   * const { borders } = await client.ranges.split({ prefix: "order/" }, { regions: 4 });
   * const texts = borders.map((key) => new TextDecoder().decode(key));
   * assert.deepEqual(texts, ["order/", "order/20", "order/30", "order/40", "order0"]);
   * await client.close();
   * ```
   */
  split(range: RangeInput, into: SplitTarget, options?: SplitRangeOptions): Promise<SplitRange>;

  /**
   * Has the regions of a range moved apart, so that each store has about as many of them, and leads about as many.
   * Resolves when they are there. For data of transactions.
   */
  scatter(range: RangeInput, options?: ScatterRangeOptions): Promise<ScatteredRange>;

  /**
   * Sums up the entries of a range, to compare them with another cluster or with what was loaded. The stores do
   * it where the entries are. For data of transactions; raw data has {@linkcode Raw.checksum}.
   *
   * The checksum is the exclusive or of the CRC-64/XZ of each key followed by its value.
   *
   * @example Compare a range with what it was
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
   * Gives a range the data of an earlier moment again, such as that of before a faulty program ran: every key that
   * has changed since is written as it was then, in one transaction, however many there are. Older moments can still be
   * read, so a flashback to `beforeTs` of the result takes it back. For data of transactions.
   *
   * Meanwhile the range is closed: writes fail at once, and reads but for snapshots of before the call. Transactions
   * that are under way there are ended. **Stop who writes there first:** it begins only in a moment in which nothing is
   * being committed in the range, and gives up after a few attempts.
   *
   * The moment must not be in the future (`RangeError`), nor one that garbage collection has passed
   * (`snapshot-too-old`). The range needs both ends.
   *
   * If it fails before data has changed, the range is opened again, and the error says so; an abort comes out as it
   * is. After that it fails with an {@linkcode UnfinishedFlashbackError}, whose `cursor` finishes it with the
   * same timestamps. The history that this needs is kept for a day.
   *
   * @example Undo what a faulty program did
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
   * Opens the regions of a range that a flashback has left closed, because its program has ended or it is not to be
   * finished. Changes no data: regions that have their old data again keep it, and the others keep what they have.
   *
   * Only for a flashback that nobody works on any more.
   */
  reopen(range: RangeInput, options?: ReopenRangeOptions): Promise<ReopenedRange>;
}

/** The ranges of a client. */
export function createRanges(parts: ClientParts, defaults: CallOptions): Ranges {
  // Cursors are good for one cluster and keyspace.
  const placeOf = ({ settings: { keyspace = "", apiVersion } }: Session): string =>
    `${parts.clusterId}/${apiVersion}/${keyspace}`;
  const flashbackContext = (): FlashbackContext => {
    const txn = parts.txn();
    const place = placeOf(txn.session);
    return { parts: txn, defaults, keyPrefix: parts.txnKeyPrefix(), place };
  };
  return {
    flashback: async (range, options) => await flashbackRange(flashbackContext(), range, options),
    reopen: async (range, options) => await reopenRange(flashbackContext(), range, options),
    destroy: async (range, options) =>
      await destroyRange(
        { session: parts.txn().session, stores: parts.storeTargets, defaults },
        range,
        options,
      ),
    delete: async (range, options) =>
      await deleteRange({ session: parts.txn().session, defaults }, range, options),
    checksum: async (range, options) => {
      const context = { parts: parts.txn(), defaults, keyPrefix: parts.txnKeyPrefix() };
      return await checksumRange(context, range, options);
    },

    split: async (range, into, options) =>
      await splitRange({ parts: parts.txn(), defaults }, range, into, options),
    scatter: async (range, options) => await scatterRange({ parts: parts.txn(), defaults }, range, options),

    run: async (range, work, options) => {
      const session = parts.anySession();
      return await runOnRange(
        {
          session,
          defaults,
          place: placeOf(session),
          countRegions: async (of, { deadline }) => {
            let regions = 0;
            const page = { timeoutMs: session.settings.timeoutMs, signal: deadline.signal };
            for await (const _ of parts.pd().regions(of, page)) regions++;
            return regions;
          },
        },
        { range, work },
        options,
      );
    },
  };
}
