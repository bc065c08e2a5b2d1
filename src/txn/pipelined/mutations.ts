// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { TimeSlicer } from "../../async/time/time_slice.ts";
import type { ShardSource } from "../../plan/run.ts";
import type { ItemsShard, RegionSource, ShardItemsOptions } from "../../plan/shard.ts";
import type { WriteBuffer } from "../buffer/buffer.ts";
import { assertionOf, type CommitMutation, opOf } from "../commit/mutation.ts";

/** The mutations of one Flush request. */
export type FlushBatch = ItemsShard<CommitMutation>;

/** Yields the buffer's mutations in key order. */
export function* mutationsOf(
  writes: WriteBuffer,
  hasAssertions: boolean,
): Generator<CommitMutation, void, undefined> {
  for (const { key, flags, write } of writes.entries()) {
    const op = opOf({ isPessimistic: false, flags, write, lock: "none", isFiltered: false });
    if (op === undefined) continue;
    yield {
      op,
      key,
      value: op !== "check-not-exists" && write.kind === "value" ? write.value : undefined,
      assertion: hasAssertions ? assertionOf(flags) : "none",
      check: "none",
    };
  }
}

/**
 * Groups mutations by region and size lazily. Materializing a whole flush as objects would take several times
 * its size in memory.
 */
export class FlushBatches implements ShardSource<FlushBatch> {
  readonly #regions: RegionSource;
  readonly #mutations: Iterator<CommitMutation, void>;
  readonly #cut: ShardItemsOptions<CommitMutation>["cut"];
  /** The last batch, which is not full yet. */
  #open: FlushBatch | undefined;
  isDone = false;

  constructor(
    mutations: Iterable<CommitMutation, void>,
    { regions, cut }: Pick<ShardItemsOptions<CommitMutation>, "regions" | "cut">,
  ) {
    this.#regions = regions;
    this.#mutations = mutations[Symbol.iterator]();
    this.#cut = cut;
  }

  async next(operation: Operation): Promise<FlushBatch[]> {
    const batches: FlushBatch[] = [];
    const pace = new TimeSlicer(operation.deadline.clock);
    while (batches.length === 0 && !this.isDone) {
      operation.deadline.throwIfExpired("flush the writes");
      const window = this.#take();
      const groups = await this.#regions.groupKeys(window.map(({ key }) => key), operation);
      for (const { region, indexes } of groups) {
        const items = indexes.map((index) => window[index] as CommitMutation);
        const open = this.#open;
        const isSame = open !== undefined && open.region === region;
        if (open !== undefined && !isSame) batches.push(open);
        const all = isSame ? [...open.items, ...items] : items;
        const chunks = this.#cut(all).map((chunk) => ({ region, items: chunk }));
        this.#open = chunks.pop();
        batches.push(...chunks);
      }
      if (this.isDone && this.#open !== undefined) batches.push(this.#open);
      if (pace.isExpired(WINDOW)) await pace.next();
    }
    return batches;
  }

  #take(): readonly CommitMutation[] {
    const window: CommitMutation[] = [];
    while (window.length < WINDOW) {
      const { done, value } = this.#mutations.next();
      if (done === true) {
        this.isDone = true;
        break;
      }
      window.push(value);
    }
    return window;
  }
}

/** Mutations grouped per step; a step takes well under a millisecond. */
const WINDOW = 1_024;
