// SPDX-License-Identifier: Apache-2.0

import type { TimeSlicer } from "../../async/time/time_slice.ts";
import { copyBytes, copyInto, EMPTY, IS_ALLOCATION_CHEAP } from "../../bytes/concat.ts";
import { insertUnchecked, KeyMap, type ReadonlyKeyMap } from "../../bytes/key_map.ts";
import { pooledArray } from "../../bytes/pool.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";

export interface VersionedBytes {
  readonly value: Uint8Array;
  /** 0 unless requested. */
  readonly commitTs: bigint;
}

interface CachedEntry extends CachedRead {
  readonly size: number;
}

/**
 * A FIFO cache of a snapshot's reads, including missing keys. Snapshots are immutable, so it needs no
 * invalidation.
 */
export class SnapshotCache {
  readonly #limitBytes: number;
  readonly #entries = new KeyMap<CachedEntry>();
  #sizeBytes = 0;
  /**
   * The first batch is stored packed and indexed on the next access, because most snapshots are read only
   * once.
   */
  #packed: PackedReads | undefined;
  /** The current block for small copies. */
  #block = EMPTY;
  #blockOffset = 0;

  constructor(limitBytes: number) {
    this.#limitBytes = limitBytes;
  }

  /** The approximate size, including per-entry overhead. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** With `needsCommitTs`, a value cached without its commit timestamp is a miss. */
  get(key: Uint8Array, needsCommitTs: boolean): CachedRead | undefined {
    this.#unpack();
    const cached = this.#entries.get(key);
    if (cached === undefined || cached.value === undefined) return cached;
    if (needsCommitTs && cached.commitTs === 0n) return undefined;
    // Return a copy, which the caller may modify.
    return { value: cached.value.slice(), commitTs: needsCommitTs ? cached.commitTs : 0n };
  }

  set(key: Uint8Array, read: VersionedBytes | undefined): void {
    this.#set(key, read, key.length + (read?.value.length ?? 0));
  }

  /** Caches the results for distinct keys. If they exceed the limit, only the last ones are kept. */
  async setAll(
    keys: readonly Uint8Array[],
    reads: ReadonlyKeyMap<VersionedBytes | undefined>,
    timeSlicer: TimeSlicer,
  ): Promise<void> {
    let sizeBytes = 0;
    const cached: (VersionedBytes | undefined)[] = [];
    while (cached.length < keys.length) {
      const key = keys[cached.length] as Uint8Array;
      const read = reads.get(key);
      cached.push(read);
      sizeBytes += sizeOfRead(key, read?.value);
      if (timeSlicer.isExpired()) await timeSlicer.next();
    }
    if (this.#sizeBytes === 0 && sizeBytes <= Math.min(MAX_PACKED_BYTES, this.#limitBytes / 4)) {
      const packed = this.#packed = new PackedReads(sizeBytes - keys.length * OVERHEAD_BYTES);
      keys.forEach((key, index) => packed.add(key, cached[index]));
      this.#sizeBytes = sizeBytes;
      return;
    }
    let remainingCount = keys.length;
    for (const key of keys) {
      const read = cached[keys.length - remainingCount];
      if (sizeBytes <= this.#limitBytes) this.#set(key, read, sizeBytes - remainingCount * OVERHEAD_BYTES);
      sizeBytes -= sizeOfRead(key, read?.value);
      remainingCount--;
      if (timeSlicer.isExpired()) await timeSlicer.next();
    }
  }

  /** Returns copies of the keys, or none if there are more than `limit`. */
  keys(limit: number): Uint8Array[] {
    this.#unpack();
    return this.#entries.size > limit ? [] : Array.from(this.#entries.keys(), copyBytes);
  }

  clear(): void {
    this.#entries.clear();
    this.#packed = undefined;
    this.#sizeBytes = 0;
  }

  #unpack(): void {
    this.#packed?.forEach((key, { value, commitTs }) => {
      insertUnchecked(this.#entries, key, { value, commitTs, size: sizeOfRead(key, value) });
    });
    this.#packed = undefined;
  }

  /**
   * `pendingBytes` is the size of this entry plus the rest of its batch, and determines the size of a new
   * block.
   */
  #set(key: Uint8Array, read: VersionedBytes | undefined, pendingBytes: number): void {
    const size = sizeOfRead(key, read?.value);
    // One large entry must not evict all the others.
    if (size > this.#limitBytes / 4) return;
    this.#unpack();
    this.#remove(key);
    if (this.#sizeBytes + size > this.#limitBytes) this.#evict(size);
    const value = read === undefined ? undefined : this.#copy(read.value, pendingBytes);
    insertUnchecked(this.#entries, this.#copy(key, pendingBytes), {
      ...NO_PRETENURE,
      value,
      commitTs: read?.commitTs ?? 0n,
      size,
    });
    this.#sizeBytes += size;
  }

  /** Evicts in bulk, because finding the oldest entry costs more than removing it. */
  #evict(size: number): void {
    const bytesToFree = Math.max(size, this.#limitBytes / 8);
    for (const oldestKey of this.#entries.keys()) {
      if (this.#sizeBytes + bytesToFree <= this.#limitBytes) break;
      this.#remove(oldestKey);
    }
  }

  #remove(key: Uint8Array): void {
    const existing = this.#entries.get(key);
    if (existing === undefined) return;
    this.#entries.delete(key);
    this.#sizeBytes -= existing.size;
  }

  /** Small copies share a block, because one allocation each would dominate the cost of caching. */
  #copy(bytes: Uint8Array, pendingBytes: number): Uint8Array {
    const { length } = bytes;
    if (length > MAX_SHARED_BYTES || IS_ALLOCATION_CHEAP) return copyBytes(bytes);
    if (length > this.#block.length - this.#blockOffset) {
      const size = Math.max(length, Math.min(pendingBytes, BLOCK_BYTES));
      // Only the first block is pooled, because it retains memory that the limit does not count.
      this.#block = this.#block === EMPTY
        ? pooledArray(Math.max(size, MAX_SHARED_BYTES))
        : new Uint8Array(size);
      this.#blockOffset = 0;
    }
    const block = this.#block;
    const offset = this.#blockOffset;
    this.#blockOffset = offset + length;
    copyInto(block, offset, bytes);
    return block.subarray(offset, offset + length);
  }
}

function sizeOfRead(key: Uint8Array, value: Uint8Array | undefined): number {
  // The overhead covers the typed array, the map entry and its string key.
  return key.length + (value?.length ?? 0) + OVERHEAD_BYTES;
}

/** A cached read; `value` is undefined if the key does not exist. */
export interface CachedRead {
  readonly value: Uint8Array | undefined;
  readonly commitTs: bigint;
}

/** Read results packed into one buffer. Supports iteration but not lookup. */
export class PackedReads {
  readonly #bytes: Uint8Array;
  readonly #endOffsets: {
    readonly key: number;
    readonly value: number | undefined;
    readonly commitTs: bigint;
  }[] = [];
  #offset = 0;

  /** `sizeBytes` is the total size of the keys and values to be added. */
  constructor(sizeBytes: number) {
    this.#bytes = pooledArray(sizeBytes);
  }

  add(key: Uint8Array, read: CachedRead | undefined): void {
    this.#endOffsets.push({
      key: this.#append(key),
      value: read?.value === undefined ? undefined : this.#append(read.value),
      commitTs: read?.commitTs ?? 0n,
    });
  }

  /** Visits the reads in insertion order, as views of the buffer. */
  forEach(visit: (key: Uint8Array, read: CachedRead) => void): void {
    const bytes = this.#bytes;
    let offset = 0;
    for (const { key, value, commitTs } of this.#endOffsets) {
      visit(bytes.subarray(offset, key), {
        value: value === undefined ? undefined : bytes.subarray(key, value),
        commitTs,
      });
      offset = value ?? key;
    }
  }

  /** Returns the end offset. */
  #append(bytes: Uint8Array): number {
    copyInto(this.#bytes, this.#offset, bytes);
    return this.#offset += bytes.length;
  }
}

const OVERHEAD_BYTES = 256;
/** The size limit of a shared block, because one entry that is not evicted keeps the whole block alive. */
const BLOCK_BYTES = 4 * 1024;
/** Larger values get a separate allocation. */
const MAX_SHARED_BYTES = 512;
/** The size limit of a packed batch, because one entry that is not evicted keeps the whole buffer alive. */
const MAX_PACKED_BYTES = 64 * 1024;
