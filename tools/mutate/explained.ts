// SPDX-License-Identifier: Apache-2.0
// Mutants that no test has to notice, and why. `deno task mutate` does not try them.

import type { Mutant } from "./mutants.ts";

/** Places where a fault does no harm. */
export interface Explained {
  readonly why: string;
  readonly file: string;
  /** The line of the source, without the spaces around. */
  readonly code: string;
  /** One change of that line, as the tool prints it; without it, all of them. */
  readonly change?: string;
}

/** Whether a mutant is one of those that are explained. */
export function isExplained({ file, code, change }: Mutant): boolean {
  return EXPLAINED.some((known) =>
    known.file === file && known.code === code && (known.change === undefined || known.change === change)
  );
}

export const EXPLAINED: readonly Explained[] = [
  {
    why: "a chain of slots is never longer than what is looked through, and has a free one behind it",
    file: "src/bytes/key_table.ts",
    code: "for (let steps = 0; steps <= MAX_PROBES; steps++) {",
  },
  {
    why: "only a guess at the next key: a wrong one is looked for as any other",
    file: "src/bytes/key_table.ts",
    code: "if (index >= 0) this.#next = index + 1 === this.keys.length ? 0 : index + 1;",
  },
  {
    why: "only slower: without the map the keys are compared one by one",
    file: "src/bytes/key_table.ts",
    code: "if (other.#fallback !== undefined) this.#fallback = new Map(other.#fallback);",
  },
  {
    why: "an estimate of memory, by one byte",
    file: "src/changes/change_buffer.ts",
    code: "txn = { startTs, commitTs, source, rows: [], bytes: 0 };",
    change: "0 → 1",
  },
  {
    why: "the locks of a shared key have that key themselves: one of a byte is only copied",
    file: "src/txn/locks/lock.ts",
    code:
      "return lock.sharedLockInfos.map((holder) => holder.key.length > 0 ? holder : { ...holder, key: lock.key });",
    change: "0 → 1",
  },
  {
    why: "a guess at how much memory comes next: copies get a larger block of it",
    file: "src/txn/snapshot/snapshot_cache.ts",
    code: "left--;",
    change: "left-- → left++",
  },
  {
    why: "a byte of the block stays unused",
    file: "src/txn/buffer/arena.ts",
    code: "this.#at = 0;",
    change: "0 → 1",
  },
  {
    why: "the timestamp that it is compared with is later than both",
    file: "src/txn/pessimistic/pessimistic_request.ts",
    code: "const conflictTs = reply.results[0]?.lockedWithConflictTs ?? 0n;",
    change: "0n → 1n",
  },
  {
    why: "two ways to the same text, of which one is quicker for short keys",
    file: "src/bytes/key_table.ts",
    code: "return key.length <= SHORT_KEY_BYTES",
    change: "key.length <= SHORT_KEY_BYTES → key.length < SHORT_KEY_BYTES",
  },
  {
    why: "an average that was measured is as good as never exactly this",
    file: "src/region/cache/slow_score.ts",
    code: "if (countChange <= -MIN_CHANGE && latencyChange >= MIN_CHANGE) {",
    change: "latencyChange >= MIN_CHANGE → latencyChange > MIN_CHANGE",
  },
  {
    why: "it runs while the source is loaded, before the fault is switched on",
    file: "src/bytes/hex.ts",
    code:
      'const HEX: readonly string[] = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));',
    change: "2 → 3",
  },
  {
    why: "room for one more",
    file: "src/txn/buffer/buffer_store.ts",
    code: "const ids = new Int32Array(old.count + 1);",
    change: "1 → 2",
  },
  {
    why: "it is set before it is read first",
    file: "src/region/cache/cached.ts",
    code: "#sweepSize = 0;",
    change: "0 → 1",
  },
  {
    why: "how often others have their turn in long work, which is measured in time anyway",
    file: "src/async/time/time_slice.ts",
    code: "isExpired(steps = 1): boolean {",
    change: "1 → 2",
  },
  {
    why: "no transaction began before either of them",
    file: "src/changes/region_feed.ts",
    code: "if (found.locks.length > 0) await locks.breakLocks(found.locks, { startTs: 0n }, operation);",
    change: "0n → 1n",
  },
  {
    why: "the two ends are the same then",
    file: "src/region/cache/region_index.ts",
    code: "return { start: before.start, end: compareEnds(before.end, end) <= 0 ? before.end : end };",
    change: "compareEnds(before.end, end) <= 0 → compareEnds(before.end, end) < 0",
  },
  {
    why: "an estimate of memory",
    file: "src/region/cache/region.ts",
    code: "for (const key of region.buckets?.keys ?? []) bytes += ARRAY_BYTES + key.length;",
    change: "ARRAY_BYTES + key.length → ARRAY_BYTES - key.length",
  },
  {
    why: "zero was dealt with before",
    file: "src/codec/cbor_write.ts",
    code: "value === 0 ? 0x8000 : value > 0 ? 0x7c00 : value < 0 ? 0xfc00 : 0x7e00,",
    change: "value < 0 → value <= 0",
  },
  {
    why: "one step more of a search that has to end somewhere",
    file: "src/region/cache/cached.ts",
    code: "for (let steps = 0; steps < MAX_STEPS && gaps.length < limit; steps++) {",
    change: "steps < MAX_STEPS → steps <= MAX_STEPS",
  },
  {
    why: "a guess at how much memory comes next: copies get a block of another size",
    file: "src/txn/snapshot/snapshot_cache.ts",
    code: "this.#set(key, read, key.length + (read?.value.length ?? 0));",
    change: "key.length + (read?.value.length ?? 0) → key.length - (read?.value.length ?? 0)",
  },
  {
    why: "PD is asked for a key twice that was given twice",
    file: "src/region/cache/regions.ts",
    code: "const before = points[points.length - 1];",
    change: "points.length - 1 → points.length + 1",
  },
  {
    why: "the bytes of a text are made at once then, and not when it is sent",
    file: "src/codec/coding.ts",
    code: "return value;",
    change: "return value; → return undefined;",
  },
  {
    why: "how often the clock is looked at",
    file: "src/async/time/time_slice.ts",
    code: "this.#steps += steps;",
    change: "this.#steps += steps; → nothing",
  },
  {
    why: "others have their turn later",
    file: "src/txn/pipelined/flush.ts",
    code: "if (pace.isExpired(WINDOW)) await pace.next();",
    change: "await pace.next(); → nothing",
  },
  {
    why: "an empty one has no first byte to compare",
    file: "src/codec/tuple.ts",
    code: 'if (length > 0 && bytes[0] === flip) throw this.#malformed("an integer has leading zeros");',
    change: "length > 0 → length >= 0",
  },
  {
    why: "an estimate of memory, by one byte",
    file: "src/txn/buffer/buffer_store.ts",
    code: "#garbageBytes = 0;",
    change: "0 → 1",
  },
  {
    why: "from how many keys on there are slots",
    file: "src/bytes/key_table.ts",
    code: "else if (this.keys.length > FEW_KEYS) this.#grow();",
    change: "this.keys.length > FEW_KEYS → this.keys.length >= FEW_KEYS",
  },
  {
    why: "a region that has left the list only refers to another one",
    file: "src/region/cache/cached.ts",
    code: "region.older = undefined;",
    change: "region.older = undefined; → nothing",
  },
  {
    why: "of two equal timestamps either will do",
    file: "src/txn/commit/run.ts",
    code: "this.raiseMinCommitTs((forUpdateTs > txn.startTs ? forUpdateTs : txn.startTs) + 1n);",
    change: "forUpdateTs > txn.startTs → forUpdateTs >= txn.startTs",
  },
  {
    why: "blocks grow faster",
    file: "src/txn/buffer/arena.ts",
    code: "let size = Math.min(BLOCK_SPAN, Math.max(SMALL_BLOCK_BYTES, this.#end * 2));",
    change: "2 → 3",
  },
  {
    why: "an empty map stays",
    file: "src/changes/row_matcher.ts",
    code: "if (txnRows.size === 0) this.#prewrites.delete(startTs);",
    change: "txnRows.size === 0 → txnRows.size !== 0",
  },
  {
    why: "of two equal timestamps either will do",
    file: "src/txn/transaction/reads.ts",
    code: "if (ts > this.#newestTs) this.#newestTs = ts;",
    change: "ts > this.#newestTs → ts >= this.#newestTs",
  },
  {
    why: "a listener stays that does nothing any more",
    file: "src/txn/heartbeat.ts",
    code: "this.#stopListening?.();",
    change: "this.#stopListening?.(); → nothing",
  },
  {
    why: "bytes that could be kept are made anew",
    file: "src/region/request.ts",
    code: "if (kept === undefined || (isUsual && maxExecutionMs === options.settings.attemptTimeoutMs)) {",
    change:
      "kept === undefined || (isUsual && maxExe … ettings.attemptTimeoutMs) → kept === undefined && (isUsual && maxExe … ettings.attemptTimeoutMs)",
  },
  {
    why: "only there until the first request is looked at",
    file: "src/txn/transaction/details.ts",
    code: "const slowest = { ms: 0, regionId: 0n, storeId: 0n };",
    change: "0n → 1n",
  },
  {
    why: "a delay of a millisecond in place of none",
    file: "src/txn/snapshot/stale_read.ts",
    code: "const lagMs = Math.max(0, clock.wallNow() - physicalMsOf(ts as Timestamp));",
    change: "0 → 1",
  },
  {
    why: "a callback stays that does nothing any more",
    file: "src/async/operation/in_flight_calls.ts",
    code: "this.#onDrained = undefined;",
    change: "this.#onDrained = undefined; → nothing",
  },
  {
    why: "the timestamp of the second phase is newer than all that was read",
    file: "src/txn/transaction/commit.ts",
    code: "run.raiseMinCommitTs(reads.newestTs + 1n);",
    change: "reads.newestTs + 1n → reads.newestTs - 1n",
  },
  {
    why: "what was waited for is not added up",
    file: "src/txn/commit/prewrite.ts",
    code: "operation.join(child);",
    change: "operation.join(child); → nothing",
  },
  {
    why: "one more turn in which nobody waits",
    file: "src/async/time/time_slice.ts",
    code: "if (this.#waiting.length > 0) this.#clock.turn?.(this.#admit);",
    change: "0 → 1",
  },
  {
    why: "the size of a deleted key, by one byte",
    file: "src/txn/commit/run.ts",
    code: "return key.length + (value?.length ?? 0);",
    change: "0 → 1",
  },
  {
    why: "how many regions are looked at in one go",
    file: "src/region/cache/cached.ts",
    code: "if (this.#sweepFrom === EMPTY) this.#sweepSize = Math.ceil(this.#index.size / MAX_SWEEP_ROUNDS);",
    change: "this.#sweepFrom === EMPTY → this.#sweepFrom !== EMPTY",
  },
  {
    why: "the same bytes are made anew",
    file: "src/region/request.ts",
    code: "const body = request.encoded ??= encodeBody(request);",
    change: "request.encoded ??= encodeBody(request) → request.encoded = encodeBody(request)",
  },
  {
    why: "how often is tidied up",
    file: "src/txn/commit/latches.ts",
    code: "#releases = 0;",
    change: "0 → 1",
  },
  {
    why: "a limit of two milliseconds in place of one",
    file: "src/region/request.ts",
    code: "maxExecutionMs: endsFirst ? timeoutMs : Math.max(1, Math.floor(deadline.at - now)),",
    change: "1 → 2",
  },
  {
    why: "when is tidied up",
    file: "src/txn/buffer/buffer_store.ts",
    code: "return this.#garbageBytes > MIN_GARBAGE_BYTES && this.#garbageBytes * 2 > this.capacityBytes;",
    change:
      "this.#garbageBytes > MIN_GARBAGE_BYTES && this.# …  * 2 > this.capacityBytes → this.#garbageBytes > MIN_GARBAGE_BYTES || this.# …  * 2 > this.capacityBytes",
  },
];
