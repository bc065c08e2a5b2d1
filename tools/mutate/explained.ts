// SPDX-License-Identifier: Apache-2.0
// Equivalent or harmless mutants, which `deno task mutate` skips.

import type { Mutant } from "./mutants.ts";

/** A mutant that may survive, and the reason. */
export interface Explained {
  readonly why: string;
  readonly file: string;
  /** The trimmed source line. */
  readonly code: string;
  /** Which of the file's identical lines is meant, from 1. Required if there are several. */
  readonly occurrence?: number;
  /** One mutation of the line, as `--list` prints it. By default, all of its mutations. */
  readonly change?: string;
}

export function isExplained(mutant: Mutant): boolean {
  return EXPLAINED.some((entry) => explains(entry, mutant));
}

export function explains({ file, code, occurrence, change }: Explained, mutant: Mutant): boolean {
  return file === mutant.file && code === mutant.code &&
    (occurrence === undefined || occurrence === mutant.occurrence) &&
    (change === undefined || change === mutant.change);
}

export const EXPLAINED: readonly Explained[] = [
  {
    why: "probe chains are shorter than the limit and end with a free slot",
    file: "src/bytes/key_table.ts",
    code: "for (let probes = 0; probes <= MAX_PROBES; probes++) {",
  },
  {
    why: "only a hint for the next lookup: a miss falls back to a normal lookup",
    file: "src/bytes/key_table.ts",
    code: "if (index >= 0) this.#nextIndexHint = index + 1 === this.keys.length ? 0 : index + 1;",
  },
  {
    why: "performance only: without the map, keys are compared linearly",
    file: "src/bytes/key_table.ts",
    code: "if (other.#fallback !== undefined) this.#fallback = new Map(other.#fallback);",
  },
  {
    why: "changes a memory estimate by one byte",
    file: "src/changes/change_buffer.ts",
    code: "txn = { startTs, commitTs, txnSource, rows: [], bytes: 0 };",
    change: "0 → 1",
  },
  {
    why: "a holder's key equals the shared lock's key, so a one-byte key only causes a copy",
    file: "src/txn/locks/lock.ts",
    code:
      "return lock.sharedLockInfos.map((holder) => holder.key.length > 0 ? holder : { ...holder, key: lock.key });",
    change: "0 → 1",
  },
  {
    why: "only an allocation hint: copies get a larger block",
    file: "src/txn/snapshot/snapshot_cache.ts",
    code: "remainingCount--;",
    change: "remainingCount-- → remainingCount++",
  },
  {
    why: "leaves one byte of the block unused",
    file: "src/txn/buffer/arena.ts",
    code: "this.#offset = 0;",
    change: "0 → 1",
  },
  {
    why: "for_update_ts is greater than both values",
    file: "src/txn/pessimistic/pessimistic_request.ts",
    code: "const conflictTs = response.results[0]?.lockedWithConflictTs ?? 0n;",
    change: "0n → 1n",
  },
  {
    why: "both branches return the same string; one is faster for short keys",
    file: "src/bytes/key_table.ts",
    code: "return key.length <= SHORT_KEY_BYTES",
    change: "key.length <= SHORT_KEY_BYTES → key.length < SHORT_KEY_BYTES",
  },
  {
    why: "a measured average practically never equals the threshold",
    file: "src/region/cache/slow_score.ts",
    code: "if (countChange <= -MIN_CHANGE && latencyChange >= MIN_CHANGE) {",
    change: "latencyChange >= MIN_CHANGE → latencyChange > MIN_CHANGE",
  },
  {
    why: "runs at module load, before the mutant is enabled",
    file: "src/bytes/hex.ts",
    code:
      'const HEX: readonly string[] = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));',
    change: "2 → 3",
  },
  {
    why: "allocates one unused element",
    file: "src/txn/buffer/buffer_store.ts",
    code: "const ids = new Int32Array(oldIndex.count + 1);",
    change: "1 → 2",
  },
  {
    why: "assigned before its first read",
    file: "src/region/cache/cached.ts",
    code: "#sweepSize = 0;",
    change: "0 → 1",
  },
  {
    why: "only changes how often long-running work reads the clock to decide whether to yield",
    file: "src/async/time/time_slice.ts",
    code: "isExpired(steps = 1): boolean {",
    change: "1 → 2",
  },
  {
    why: "both values are below every real startTs",
    file: "src/changes/region_locks.ts",
    code: "if (page.locks.length > 0) await locks.resolveForWrite(page.locks, { startTs: 0n }, operation);",
    change: "0n → 1n",
  },
  {
    why: "the two end keys are equal in that case",
    file: "src/region/cache/region_index.ts",
    code: "return { start: previous.start, end: compareEnds(previous.end, end) <= 0 ? previous.end : end };",
    change: "compareEnds(previous.end, end) <= 0 → compareEnds(previous.end, end) < 0",
  },
  {
    why: "only affects a memory estimate",
    file: "src/region/cache/region.ts",
    code: "for (const key of region.buckets?.keys ?? []) bytes += ARRAY_BYTES + key.length;",
    change: "ARRAY_BYTES + key.length → ARRAY_BYTES - key.length",
  },
  {
    why: "zero is handled by an earlier branch",
    file: "src/codec/cbor_write.ts",
    code: "value === 0 ? 0x8000 : value > 0 ? 0x7c00 : value < 0 ? 0xfc00 : 0x7e00,",
    change: "value < 0 → value <= 0",
  },
  {
    why: "adds one step to an arbitrary search bound",
    file: "src/region/cache/cached.ts",
    code: "for (let steps = 0; steps < MAX_GAP_SCAN_REGIONS && gaps.length < limit; steps++) {",
    change: "steps < MAX_GAP_SCAN_REGIONS → steps <= MAX_GAP_SCAN_REGIONS",
  },
  {
    why: "only an allocation hint: copies get a block of another size",
    file: "src/txn/snapshot/snapshot_cache.ts",
    code: "this.#set(key, read, key.length + (read?.value.length ?? 0));",
    change: "key.length + (read?.value.length ?? 0) → key.length - (read?.value.length ?? 0)",
  },
  {
    why: "a duplicate key is sent to PD twice",
    file: "src/region/cache/regions.ts",
    code: "const previous = pointRanges[pointRanges.length - 1];",
    change: "pointRanges.length - 1 → pointRanges.length + 1",
  },
  {
    why: "the string is encoded eagerly instead of when it is sent",
    file: "src/codec/coding.ts",
    code: "return value;",
    change: "return value; → return undefined;",
  },
  {
    why: "only changes how often the clock is read",
    file: "src/async/time/time_slice.ts",
    code: "this.#steps += steps;",
    change: "this.#steps += steps; → nothing",
  },
  {
    why: "only delays yielding to the event loop",
    file: "src/txn/pipelined/flush.ts",
    code: "if (timeSlicer.isExpired(WINDOW_MUTATIONS)) await timeSlicer.next();",
    change: "await timeSlicer.next(); → nothing",
  },
  {
    why: "an empty integer has no first byte, so the second condition is false",
    file: "src/codec/tuple.ts",
    code: 'if (length > 0 && bytes[0] === xorMask) throw this.#malformed("an integer has leading zeros");',
    change: "length > 0 → length >= 0",
  },
  {
    why: "changes a memory estimate by one byte",
    file: "src/txn/buffer/buffer_store.ts",
    code: "#garbageBytes = 0;",
    change: "0 → 1",
  },
  {
    why: "only moves the key count at which the hash table is built",
    file: "src/bytes/key_table.ts",
    code: "} else if (this.keys.length > LINEAR_SEARCH_MAX_KEYS) this.#grow();",
    change: "this.keys.length > LINEAR_SEARCH_MAX_KEYS → this.keys.length >= LINEAR_SEARCH_MAX_KEYS",
  },
  {
    why: "an unlinked region only keeps a stale pointer",
    file: "src/region/cache/cached.ts",
    code: "region.older = undefined;",
    change: "region.older = undefined; → nothing",
  },
  {
    why: "both branches return the same value for equal timestamps",
    file: "src/txn/commit/commit_state.ts",
    code: "this.raiseMinCommitTs((forUpdateTs > txn.startTs ? forUpdateTs : txn.startTs) + 1n);",
    change: "forUpdateTs > txn.startTs → forUpdateTs >= txn.startTs",
  },
  {
    why: "blocks grow faster",
    file: "src/txn/buffer/arena.ts",
    code: "let size = Math.min(MAX_BLOCK_BYTES, Math.max(SMALL_BLOCK_BYTES, this.#end * 2));",
    change: "2 → 3",
  },
  {
    why: "only leaves an empty map behind",
    file: "src/changes/row_matcher.ts",
    code: "if (txnRows.size === 0) this.#prewrites.delete(startTs);",
    change: "txnRows.size === 0 → txnRows.size !== 0",
  },
  {
    why: "assigning an equal timestamp has no effect",
    file: "src/txn/transaction/reads.ts",
    code: "if (ts > this.#maxReadTs) this.#maxReadTs = ts;",
    change: "ts > this.#maxReadTs → ts >= this.#maxReadTs",
  },
  {
    why: "leaves a listener that has no effect",
    file: "src/txn/heartbeat.ts",
    code: "this.#removeCloseListener?.();",
    change: "this.#removeCloseListener?.(); → nothing",
  },
  {
    why: "performance only: a cacheable request context is encoded again",
    file: "src/region/request_context.ts",
    code:
      "if (cached === undefined || (isCacheable && maxExecutionMs === options.settings.attemptTimeoutMs)) {",
    change:
      "cached === undefined || (isCacheable &&  … ettings.attemptTimeoutMs) → cached === undefined && (isCacheable &&  … ettings.attemptTimeoutMs)",
  },
  {
    why: "a placeholder that the first recorded request overwrites",
    file: "src/txn/transaction/details.ts",
    code: "const slowest = { ms: 0, regionId: 0n, storeId: 0n };",
    change: "0n → 1n",
  },
  {
    why: "reports a lag of 1 ms instead of 0",
    file: "src/txn/snapshot/stale_read.ts",
    code: "const lagMs = Math.max(0, clock.wallNow() - physicalMsOf(ts as Timestamp));",
    change: "0 → 1",
  },
  {
    why: "leaves a callback that has no effect",
    file: "src/async/operation/in_flight_calls.ts",
    code: "this.#onDrained = undefined;",
    change: "this.#onDrained = undefined; → nothing",
  },
  {
    why: "only omits the pre-split's backoff time from the totals",
    file: "src/txn/commit/prewrite.ts",
    code: "operation.join(child);",
    occurrence: 3,
    change: "operation.join(child); → nothing",
  },
  {
    why: "changes the batching size of a delete by one byte",
    file: "src/txn/commit/commit_state.ts",
    code: "return key.length + (value?.length ?? 0);",
    change: "0 → 1",
  },
  {
    why: "only changes how many regions one sweep round checks",
    file: "src/region/cache/cached.ts",
    code:
      "if (this.#sweepCursor === EMPTY) this.#sweepSize = Math.ceil(this.#index.size / MAX_SWEEP_ROUNDS);",
    change: "this.#sweepCursor === EMPTY → this.#sweepCursor !== EMPTY",
  },
  {
    why: "performance only: the same body is encoded again",
    file: "src/region/attempt.ts",
    code: "return request.encoded ??= command.quirks.encodeInChunks?.(body) ?? command.encode(body);",
    change: "request.encoded ??= command.quirks.encod … ) ?? command.encode(body) → " +
      "request.encoded = command.quirks.encodeI … ) ?? command.encode(body)",
  },
  {
    why: "only shifts when latches are recycled",
    file: "src/txn/commit/latches.ts",
    code: "#releaseCount = 0;",
    change: "0 → 1",
  },
  {
    why: "the minimum execution limit is 2 ms instead of 1 ms",
    file: "src/region/attempt.ts",
    code:
      "const maxExecutionMs = attemptTimesOutFirst ? timeoutMs : Math.max(1, Math.floor(deadline.at - now));",
    change: "1 → 2",
  },
  {
    why: "only changes when the buffer is compacted",
    file: "src/txn/buffer/buffer_store.ts",
    code: "return this.#garbageBytes > MIN_GARBAGE_BYTES && this.#garbageBytes * 2 > this.capacityBytes;",
    change:
      "this.#garbageBytes > MIN_GARBAGE_BYTES & …  * 2 > this.capacityBytes → this.#garbageBytes > MIN_GARBAGE_BYTES | …  * 2 > this.capacityBytes",
  },
];
