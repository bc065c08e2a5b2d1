// SPDX-License-Identifier: Apache-2.0
// Finds raw and transactional data in an API V1 cluster, where both share the column families.

import type { Client, Raw } from "../../mod.ts";
import { EMPTY } from "../../src/bytes/concat.ts";
import { contains, type KeyRange, prefixEnd } from "../../src/bytes/key_range.ts";
import { isEncodedBoundary } from "../../src/pd/metadata/key_mode.ts";
import type { PdRegion } from "../../src/pd/mod.ts";

/** The size of the timestamp suffix of an MVCC key. */
export const TIMESTAMP_BYTES = 8;

/**
 * The regions to probe: up to `regions` from the start of the key space, and up to `regions` from `start`.
 */
export interface SampleOptions {
  readonly start: Uint8Array | undefined;
  readonly regions: number;
  /** The number of pages of transactional values to skip when searching for a raw key. */
  readonly pages: number;
}

/** A sample that is cheap enough for every write. */
export const QUICK_SAMPLE: Omit<SampleOptions, "start"> = { regions: 16, pages: 2 };
/** A larger sample, for long-running commands. */
export const THOROUGH_SAMPLE: Omit<SampleOptions, "start"> = { regions: 256, pages: 64 };

/** Whether a key in this column family is MVCC-encoded. */
export function isMvccKey(key: Uint8Array, columnFamily: string = "default"): boolean {
  const encoded = columnFamily === "lock" ? key : key.subarray(0, -TIMESTAMP_BYTES);
  // Check the trailing padding marker first: `load` calls this for every key, and a failed decode is slow.
  return (encoded.at(-1) ?? 0) >= 0xf7 && isEncodedBoundary(encoded);
}

/**
 * Samples the cluster through a raw-mode client, which can route to regions with raw or encoded boundaries.
 */
export class DataProbe {
  readonly #client: Client;

  constructor(client: Client) {
    this.#client = client;
  }

  /** Returns a raw key, if the sample has one. */
  async sampleRawKey(sample: SampleOptions): Promise<Uint8Array | undefined> {
    for await (const { range } of this.#sampleRanges(sample)) {
      const key = await this.#rawKeyIn(range, sample.pages);
      if (key !== undefined) return key;
    }
    return undefined;
  }

  /**
   * Like {@linkcode sampleRawKey}, but an unavailable region does not hide the others: its error is thrown
   * only if none of them has a raw key.
   */
  async sampleAvailableRawKey(sample: SampleOptions): Promise<Uint8Array | undefined> {
    try {
      return await this.sampleRawKey(sample);
    } catch (error) {
      const regions = (await Array.fromAsync(this.#sampleRanges(sample))).flatMap(({ regions }) => regions);
      // Concurrently, so that all unavailable regions together cost one timeout.
      const results = await Promise.allSettled(
        regions.map(({ start, end }) => this.#rawKeyIn({ start, end }, QUICK_SAMPLE.pages)),
      );
      for (const result of results) if (result.status === "fulfilled" && result.value) return result.value;
      throw error;
    }
  }

  /** Whether the sample has a committed key or a lock. */
  async hasTransactions(sample: SampleOptions): Promise<boolean> {
    for await (const { range, regions } of this.#sampleRanges(sample)) {
      // A transactional read can panic on a raw value that it parses as a lock or a write record.
      if (await this.#rawKeyInTxnCfs(range) !== undefined) continue;
      const result = await Promise.allSettled(
        regions.map((entry) => this.#client.pd.hasTransactionalKeys(entry)),
      );
      if (result.some((entry) => entry.status === "fulfilled" && entry.value === true)) return true;
    }
    return false;
  }

  /** Whether a raw range contains MVCC records, including old versions. */
  async hasMvccKeys(range: KeyRange, columnFamily: string): Promise<boolean> {
    // Every transactional value in the default CF has a write or lock record, so skip the scan if there are
    // no such records.
    const firstKeys = await this.#firstKeys(range);
    if (!firstKeys.some(({ key, cf }) => isMvccKey(key, cf))) return false;
    for await (const keys of this.#client.raw.columnFamily(columnFamily).scanKeys(range).pages()) {
      if (keys.some((key) => isMvccKey(key, columnFamily))) return true;
    }
    return false;
  }

  async #rawKeyIn(range: KeyRange, pages: number): Promise<Uint8Array | undefined> {
    return await findRawKey(this.#client.raw, range, pages) ?? await this.#rawKeyInTxnCfs(range);
  }

  /** Returns a raw key from the write or lock column family, if the first key of either is raw. */
  async #rawKeyInTxnCfs(range: KeyRange): Promise<Uint8Array | undefined> {
    return (await this.#firstKeys(range)).find(({ key, cf }) => !isMvccKey(key, cf))?.key;
  }

  async #firstKeys(range: KeyRange): Promise<{ readonly key: Uint8Array; readonly cf: string }[]> {
    const result = await Promise.all(["write", "lock"].map(async (cf) => {
      const keys = await this.#client.raw.columnFamily(cf).scanKeys(range, { limit: 1 }).toArray();
      return keys.map((key) => ({ key, cf }));
    }));
    return result.flat();
  }

  async *#sampleRanges(
    sample: SampleOptions,
  ): AsyncGenerator<{ range: KeyRange; regions: PdRegion[] }, void> {
    // The memcomparable encoding leaves the first 8 bytes of a key unchanged.
    for (const start of sample.start?.length ? [sample.start.subarray(0, 8), EMPTY] : [EMPTY]) {
      const regions: PdRegion[] = [];
      for await (const region of this.#client.pd.regions({ start }, { pageSize: sample.regions })) {
        if (regions.push(region) >= sample.regions) break;
      }
      const range = { start: regions[0]?.start ?? EMPTY, end: regions.at(-1)?.end ?? EMPTY };
      yield { range, regions };
      if (range.start.length === 0) return;
    }
  }
}

/**
 * Returns the first raw key of the default CF, skipping the long values that transactions also store there.
 */
async function findRawKey(raw: Raw, range: KeyRange, pages: number): Promise<Uint8Array | undefined> {
  let { start } = range;
  for (let page = 0; page < pages; page++) {
    const keys = await raw.scanKeys({ start, end: range.end }, { limit: PAGE_KEYS }).toArray();
    const result = keys.find((key) => !isMvccKey(key));
    const lastKey = keys[PAGE_KEYS - 1];
    if (result !== undefined || lastKey === undefined) return result;
    // Skip all keys with the same prefix. The prefix starts at 7 bytes, so that no key short enough to crash
    // a store is skipped, and shrinks on later pages to cover the range.
    start = prefixEnd(lastKey.subarray(0, Math.max(1, TIMESTAMP_BYTES - 1 - (page >> 2))));
    if (!contains(range, start) || start.length === 0) return undefined;
  }
  return undefined;
}

const PAGE_KEYS = 256;
