// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import { TikvError } from "../../errors.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { rangeAfterKey, type ScanContext } from "../../plan/scan.ts";
import type { Pages } from "../../plan/typed_reader.ts";
import type { Timestamp } from "../../types.ts";
import type { SnapshotScan } from "../snapshot/snapshot_scan.ts";
import type { SnapshotSource } from "../transaction/source.ts";
import { scanFlushed } from "./flushed.ts";
import { BufferLayer, mergeLayers, PageLayer } from "./layers.ts";
import { Pipeline, type PipelineDependencies } from "./pipeline.ts";

/**
 * The read layers below a pipelined transaction's buffer: the in-flight flush, the flushed locks, then the
 * snapshot. Writes move only from the buffer toward TiKV, so reading the layers in this order cannot miss
 * one.
 */
export class PipelinedSource implements SnapshotSource {
  readonly ts: Timestamp;
  readonly #pipeline: Pipeline;
  readonly #snapshot: SnapshotSource;

  constructor(pipeline: Pipeline, snapshot: SnapshotSource) {
    this.ts = snapshot.ts;
    this.#pipeline = pipeline;
    this.#snapshot = snapshot;
  }

  async getVersioned(
    key: Uint8Array,
    operation: Operation,
  ): Promise<{ readonly value: Uint8Array } | undefined> {
    const flushedValues = await this.#pipeline.read([key], operation);
    const value = flushedValues.get(key);
    if (value !== undefined) return value.length === 0 ? undefined : { value };
    return await this.#snapshot.getVersioned(key, operation);
  }

  async batchGet(keys: readonly Uint8Array[], operation: Operation): Promise<KeyMap<Uint8Array>> {
    const flushedValues = await this.#pipeline.read(keys, operation);
    if (flushedValues.size === 0) return await this.#snapshot.batchGet(keys, operation);
    const committedValues = await this.#snapshot.batchGet(
      keys.filter((key) => !flushedValues.has(key)),
      operation,
    );
    const values = new KeyMap<Uint8Array>();
    for (const key of keys) {
      const value = flushedValues.get(key) ?? committedValues.get(key);
      if (value !== undefined && value.length > 0) values.set(key, value);
    }
    return values;
  }

  /** Valid only before the first write: TiKV does not count flushed writes. */
  count(range: KeyRange, operation: Operation): Promise<number> {
    return this.#snapshot.count(range, operation);
  }

  async *scanPages(scan: SnapshotScan, scanContext: ScanContext): Pages {
    if (scan.reverse) return yield* this.#scanReverse(scan, scanContext);
    const pipeline = this.#pipeline;
    const { range, isKeysOnly, limit } = scan;
    // The transaction's deletes can hide rows, so the snapshot scan has no limit; a small limit still sets
    // the page size.
    const { batchSize = limit <= SHORT_SCAN_KEYS ? limit : undefined } = scan;
    const unlimitedScan = { ...scan, batchSize, limit: Infinity };
    const snapshot = new PageLayer(this.#snapshot.scanPages(unlimitedScan, scanContext));
    let flushedLayer: PageLayer | undefined;
    let generation = 0n;
    let remainingRange: KeyRange | undefined = range;
    let remainingLimit = limit;
    try {
      while (remainingRange !== undefined && remainingLimit > 0) {
        if (pipeline.flushedGeneration !== generation) {
          generation = pipeline.flushedGeneration;
          await flushedLayer?.close();
          flushedLayer = new PageLayer(
            scanFlushed(pipeline.txn, { ...unlimitedScan, range: remainingRange }, scanContext),
          );
        }
        await Promise.all([snapshot.fill(), flushedLayer?.fill()]);
        // A flush finished during the wait: its writes have left memory and may be missing from the loaded
        // page.
        if (pipeline.flushedGeneration !== generation) continue;
        const writes = pipeline.writes.map((buffer) => new BufferLayer(buffer, remainingRange as KeyRange));
        const layers = flushedLayer === undefined
          ? [...writes, snapshot]
          : [...writes, flushedLayer, snapshot];
        const { entries, lastKey } = mergeLayers(layers, {
          maxEntries: Math.min(remainingLimit, PAGE_KEYS),
          isKeysOnly,
        });
        remainingLimit -= entries.length;
        remainingRange = lastKey === undefined ? undefined : rangeAfterKey(lastKey, remainingRange, false);
        if (entries.length > 0) yield entries;
      }
    } finally {
      await Promise.all([snapshot.close(), flushedLayer?.close()]);
    }
  }

  /** ScanLock is forward-only, so a reverse scan is valid only before the first write. */
  async *#scanReverse(
    scan: SnapshotScan,
    scanContext: ScanContext,
  ): Pages {
    this.#assertNoWrites();
    for await (const page of this.#snapshot.scanPages(scan, scanContext)) {
      this.#assertNoWrites();
      yield page;
    }
    this.#assertNoWrites();
  }

  #assertNoWrites(): void {
    if (!this.#pipeline.hasWritten) return;
    throw new TikvError(
      "misuse",
      "Cannot scan in reverse: a pipelined transaction that has written can only be scanned forwards",
    );
  }
}

/** The implementation of pipelined transactions. It is injected, to keep it out of the core bundle. */
export interface PipelineFactory {
  create(deps: PipelineDependencies): Pipeline;
  wrapSource(pipeline: Pipeline, snapshot: SnapshotSource): SnapshotSource;
}

export const PIPELINE_FACTORY: PipelineFactory = {
  create: (deps) => new Pipeline(deps),
  wrapSource: (pipeline, snapshot) => new PipelinedSource(pipeline, snapshot),
};

/** Up to this limit, a scan uses the limit as its page size. */
const SHORT_SCAN_KEYS = 256;
/** Bounds a page that comes entirely from memory. */
const PAGE_KEYS = 1_024;
