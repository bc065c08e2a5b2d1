// SPDX-License-Identifier: Apache-2.0

import type { Pace } from "../../async/pace.ts";
import { copyBytes, copyInto, HAS_CHEAP_ARRAYS } from "../../bytes/concat.ts";
import { KeyMap, type ReadonlyKeyMap, setNew } from "../../bytes/key_map.ts";
import { type KnownRead, PackedReads } from "./packed_reads.ts";

/** A value with the timestamp from which on it is visible. */
export interface Versioned {
  readonly value: Uint8Array;
  /** 0 when it was not asked for. */
  readonly commitTs: bigint;
}

interface CachedEntry extends KnownRead {
  readonly size: number;
}

/**
 * What a snapshot has read, also that there was nothing. It never changes, because a snapshot does
 * not; what was read first goes first when it is full.
 */
export class SnapshotCache {
  readonly #limitBytes: number;
  readonly #entries = new KeyMap<CachedEntry>();
  #sizeBytes = 0;
  /** A first batch, until the cache is used again: most snapshots are not. */
  #packed: PackedReads | undefined;
  /** Where the next small copies go. */
  #block = EMPTY;
  #blockAt = 0;

  constructor(limitBytes: number) {
    this.#limitBytes = limitBytes;
  }

  /** Bytes of keys and values, and what each entry takes besides, about. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** What is known of a key; with `needsCommitTs` only if that includes its timestamp. */
  get(key: Uint8Array, needsCommitTs: boolean): KnownRead | undefined {
    this.#unpack();
    const found = this.#entries.get(key);
    if (found === undefined || found.value === undefined) return found;
    if (needsCommitTs && found.commitTs === 0n) return undefined;
    // A copy: whoever gets it may write into it.
    return { value: found.value.slice(), commitTs: needsCommitTs ? found.commitTs : 0n };
  }

  /** Keeps what was read of a key. */
  set(key: Uint8Array, read: Versioned | undefined): void {
    this.#set(key, read, key.length + (read?.value.length ?? 0));
  }

  /** Keeps what was read of keys that differ; of more than there is room for the last. */
  async setAll(
    keys: readonly Uint8Array[],
    reads: ReadonlyKeyMap<Versioned | undefined>,
    pace: Pace,
  ): Promise<void> {
    let sizeBytes = 0;
    const found: (Versioned | undefined)[] = [];
    while (found.length < keys.length) {
      const key = keys[found.length] as Uint8Array;
      const read = reads.get(key);
      found.push(read);
      sizeBytes += sizeOfRead(key, read?.value);
      if (pace.isOver()) await pace.next();
    }
    if (this.#sizeBytes === 0 && sizeBytes <= Math.min(MAX_PACKED_BYTES, this.#limitBytes / 4)) {
      const packed = this.#packed = new PackedReads(sizeBytes - keys.length * OVERHEAD_BYTES);
      keys.forEach((key, index) => packed.add(key, found[index]));
      this.#sizeBytes = sizeBytes;
      return;
    }
    let left = keys.length;
    for (const key of keys) {
      const read = found[keys.length - left];
      if (sizeBytes <= this.#limitBytes) this.#set(key, read, sizeBytes - left * OVERHEAD_BYTES);
      sizeBytes -= sizeOfRead(key, read?.value);
      left--;
      if (pace.isOver()) await pace.next();
    }
  }

  /** Copies of the keys; none if there are more than `limit`. */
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
      setNew(this.#entries, key, { value, commitTs, size: sizeOfRead(key, value) });
    });
    this.#packed = undefined;
  }

  /** `comingBytes` are the bytes of this one and of those that follow at once. */
  #set(key: Uint8Array, read: Versioned | undefined, comingBytes: number): void {
    const size = sizeOfRead(key, read?.value);
    // A single one must not push all others out.
    if (size > this.#limitBytes / 4) return;
    this.#unpack();
    this.#remove(key);
    if (this.#sizeBytes + size > this.#limitBytes) this.#makeRoom(size);
    const value = read === undefined ? undefined : this.#copy(read.value, comingBytes);
    setNew(this.#entries, this.#copy(key, comingBytes), { value, commitTs: read?.commitTs ?? 0n, size });
    this.#sizeBytes += size;
  }

  /** For this one and many after it: finding the oldest takes longer than removing it. */
  #makeRoom(size: number): void {
    const roomBytes = Math.max(size, this.#limitBytes / 8);
    for (const oldest of this.#entries.keys()) {
      if (this.#sizeBytes + roomBytes <= this.#limitBytes) break;
      this.#remove(oldest);
    }
  }

  #remove(key: Uint8Array): void {
    const before = this.#entries.get(key);
    if (before === undefined) return;
    this.#entries.delete(key);
    this.#sizeBytes -= before.size;
  }

  /**
   * The caller has the original. Small copies that are made at once share a block of memory: one for each would
   * cost more than all else here.
   */
  #copy(bytes: Uint8Array, comingBytes: number): Uint8Array {
    const { length } = bytes;
    if (length > MAX_SHARED_BYTES || HAS_CHEAP_ARRAYS) return copyBytes(bytes);
    if (length > this.#block.length - this.#blockAt) {
      this.#block = new Uint8Array(Math.max(length, Math.min(comingBytes, BLOCK_BYTES)));
      this.#blockAt = 0;
    }
    const block = this.#block;
    const at = this.#blockAt;
    this.#blockAt = at + length;
    copyInto(block, at, bytes);
    return new Uint8Array(block.buffer, at, length);
  }
}

/** What a read takes in a cache, about. */
function sizeOfRead(key: Uint8Array, value: Uint8Array | undefined): number {
  // An array with its header, a map entry and its text.
  return key.length + (value?.length ?? 0) + OVERHEAD_BYTES;
}

const OVERHEAD_BYTES = 256;
/** What is left of a block keeps no more than this. */
const BLOCK_BYTES = 4 * 1024;
/** A larger one is worth memory of its own. */
const MAX_SHARED_BYTES = 512;
/** One read that is left of such a batch keeps all of it. */
const MAX_PACKED_BYTES = 64 * 1024;
const EMPTY = new Uint8Array(0);
