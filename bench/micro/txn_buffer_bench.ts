// SPDX-License-Identifier: Apache-2.0
// Insert, read and iteration rates of the write buffer, and its overhead per entry. Runs in every runtime:
//
//   deno run -A --v8-flags=--expose-gc bench/micro/txn_buffer_bench.ts
//   bun bench/micro/txn_buffer_bench.ts
//   node --expose-gc bench/micro/txn_buffer_bench.ts
//
// `--keys N` (1 000 000), `--order random|ascending|descending` (all in turn), `--rounds N` (3).

import process from "node:process";
import { parseArgs } from "node:util";
import { SeededRandom } from "../../src/testing/seeded_random.ts";
import { WriteBuffer } from "../../src/txn/buffer/buffer.ts";
import { runtimeName } from "../harness/load.ts";

/** Keys like those of a table: a shared prefix, then a number. */
const PREFIX = new TextEncoder().encode("t00000042_r");
const KEY_BYTES = PREFIX.length + 8;
const VALUE_BYTES = 8;
const BATCH_KEYS = 10_000;
/** A prime stride, which visits every key unless the key count is a multiple of it. */
const SCATTER = 100_003;

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    keys: { type: "string", default: "1000000" },
    order: { type: "string", default: "all" },
    rounds: { type: "string", default: "3" },
  },
});
const count = Number(options.keys);
const rounds = Number(options.rounds);
const orders = options.order === "all" ? ["random", "ascending", "descending"] as const : [options.order];
// Keys are generated in advance, so that only the buffer is measured.
const block = new Uint8Array(count * KEY_BYTES);
const value = new Uint8Array(VALUE_BYTES).fill(7);

for (const order of orders) {
  fill(order);
  const results = Array.from({ length: rounds }, measure);
  const best = results.reduce((a, b) => a.insertsPerSecond > b.insertsPerSecond ? a : b);
  console.log(JSON.stringify({ runtime: runtimeName(), order, keys: count, ...best }));
}

function fill(order: string): void {
  const numbers = Float64Array.from({ length: count }, (_, i) => order === "descending" ? count - i : i);
  if (order === "random") {
    const random = new SeededRandom(1);
    for (let i = count - 1; i > 0; i--) {
      const j = random.int(i + 1);
      const swapped = numbers[i] ?? 0;
      numbers[i] = numbers[j] ?? 0;
      numbers[j] = swapped;
    }
  }
  const view = new DataView(block.buffer);
  for (let i = 0; i < count; i++) {
    block.set(PREFIX, i * KEY_BYTES);
    // Sparse, like hashed IDs.
    view.setBigUint64(i * KEY_BYTES + PREFIX.length, BigInt(numbers[i] ?? 0) * 1_000_003n);
  }
}

interface Measured {
  readonly insertsPerSecond: number;
  readonly getsPerSecond: number;
  /** Reads out of insertion order, which bypass the sequential fast path. */
  readonly scatteredGetsPerSecond: number;
  readonly walkedPerSecond: number;
  readonly overheadBytesPerKey: number;
  readonly estimatedBytesPerKey: number;
}

function measure(): Measured {
  const before = usedBytes();
  const buffer = new WriteBuffer();
  const insertsPerSecond = rate(eachKey((key) => buffer.put(key, value)));
  const bytes = usedBytes() - before;
  let found = 0;
  const get = (key: Uint8Array): void => {
    if (buffer.get(key) !== undefined) found++;
  };
  const getsPerSecond = rate(eachKey(get));
  const scatteredGetsPerSecond = rate(eachKey(get, SCATTER));
  const walkedPerSecond = rate([() => {
    for (const entry of buffer.entries()) found += entry.key.length > 0 ? 1 : 0;
  }]);
  if (found !== 3 * count) throw new Error(`found ${found} of ${3 * count}`);
  return {
    insertsPerSecond,
    getsPerSecond,
    scatteredGetsPerSecond,
    walkedPerSecond,
    overheadBytesPerKey: Math.round(bytes / count - KEY_BYTES - VALUE_BYTES),
    estimatedBytesPerKey: Math.round(buffer.memoryBytes / count - KEY_BYTES - VALUE_BYTES),
  };
}

/**
 * Yields batches of work over all keys. Key views are created outside the timed batch, because Go's slices
 * cost nothing.
 */
function* eachKey(use: (key: Uint8Array) => void, step = 1): Generator<() => void> {
  for (let start = 0; start < count; start += BATCH_KEYS) {
    const keys = Array.from({ length: Math.min(BATCH_KEYS, count - start) }, (_, i) => {
      const index = (start + i) * step % count;
      return block.subarray(index * KEY_BYTES, (index + 1) * KEY_BYTES);
    });
    yield () => {
      for (const key of keys) use(key);
    };
  }
}

/** Returns keys per second of CPU time, which machine noise affects least. */
function rate(batches: Iterable<() => void>): number {
  let cpuUs = 0;
  for (const batch of batches) {
    const start = process.cpuUsage();
    batch();
    const { user, system } = process.cpuUsage(start);
    cpuUs += user + system;
  }
  return Math.round(count / cpuUs * 1_000_000);
}

function usedBytes(): number {
  const scope = globalThis as { gc?: () => void; Bun?: { gc(isSync: boolean): void } };
  for (let i = 0; i < 3; i++) scope.Bun === undefined ? scope.gc?.() : scope.Bun.gc(true);
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}
