// SPDX-License-Identifier: Apache-2.0
// The load that both clients are put under, and how it is measured: as many callers as asked for,
// each with one call at a time, for some seconds. `bench/go/load.go` is its twin.

import process from "node:process";
import { GCProfiler } from "node:v8";

/** One result; the same fields as the lines of the Go program. */
export interface Result {
  readonly client: string;
  readonly runtime: string;
  readonly operation: string;
  readonly callers: number;
  readonly operations: number;
  readonly seconds: number;
  readonly opsPerSecond: number;
  readonly p50Us: number;
  readonly p99Us: number;
  /** User and system time of the whole process, per operation. */
  readonly cpuUsPerOp: number;
  readonly rssMb: number;
  /** What the garbage collector takes of the processor time; absent where there is none. */
  readonly gcShare?: number | undefined;
}

/** What is measured. */
export interface Phase {
  readonly operation: string;
  readonly callers: number;
  readonly seconds: number;
  /** Calls a second of all callers together; 0 for as many as they can. */
  readonly rate: number;
}

/** One operation; `turn` picks the keys. */
export type Call = (turn: number) => Promise<unknown>;

export const KEY_COUNT = 16_384;
export const BATCH_GET_KEYS = 16;
export const SCAN_ROWS = 100;
export const VALUE: Uint8Array = new Uint8Array(Number(process.env.BENCH_VALUE_BYTES ?? 100)).fill(0x76);

/** The operations that `bare_stream.ts` implements. */
export const BARE_OPERATIONS: readonly string[] = ["get", "put", "scan", "snapshotBatchGet"];

/** The mixes of YCSB: how many of a hundred calls are the first one, and what the others are. */
const MIXES: Readonly<Record<string, readonly [share: number, first: string, ...others: string[]]>> = {
  "ycsb-a": [50, "get", "put"],
  "ycsb-b": [95, "get", "put"],
  "ycsb-c": [100, "get", "put"],
  "ycsb-d": [95, "get", "put"],
  "ycsb-e": [95, "scan", "put"],
  "ycsb-f": [50, "get", "get", "put"],
};

/** The call of a mix; undefined for what is none. */
export function mixOf(calls: Readonly<Record<string, Call>>, operation: string): Call | undefined {
  const [share, name = "", ...names] = MIXES[operation] ?? [];
  const first = calls[name];
  if (share === undefined || first === undefined) return undefined;
  const others = names.flatMap((other) => calls[other] ?? []);
  return async (turn) => {
    // A prime, so that the calls of each caller are spread.
    for (const call of turn * 37 % 100 < share ? [first] : others) await call(turn);
  };
}

/** One call in so many is timed: the clock is not free. */
const LATENCY_SAMPLING = 8;

/** Share of the time that is spent before, so that compilers and connections are warm. */
const WARM_UP = 0.25;

/** The 23-byte keys of the figures that the goal was set with. */
export function benchKeys(): Uint8Array[] {
  const encoder = new TextEncoder();
  return Array.from(
    { length: KEY_COUNT },
    (_, i) => encoder.encode(`bench-key-${String(i).padStart(13, "0")}`),
  );
}

/** Name and version of what runs this file. */
export function runtimeName(): string {
  if ("Deno" in globalThis) return "deno";
  return "Bun" in globalThis ? "bun" : "node";
}

/** Warms up, then measures a phase. */
export async function measure(client: string, call: Call, phase: Phase): Promise<Result> {
  await runPhase(call, { ...phase, seconds: phase.seconds * WARM_UP });
  const profiler = new GCProfiler();
  profiler.start();
  const cpuBefore = process.cpuUsage();
  const start = performance.now();
  const { operations, samples } = await runPhase(call, phase);
  const seconds = (performance.now() - start) / 1000;
  const cpu = process.cpuUsage(cpuBefore);
  const gcShare = gcTimeOf(profiler) / (cpu.user + cpu.system);
  samples.sort((a, b) => a - b);
  return {
    client,
    runtime: runtimeName(),
    operation: phase.operation,
    callers: phase.callers,
    operations,
    seconds,
    opsPerSecond: operations / seconds,
    p50Us: quantile(samples, 0.5),
    p99Us: quantile(samples, 0.99),
    cpuUsPerOp: (cpu.user + cpu.system) / operations,
    rssMb: process.memoryUsage().rss / 2 ** 20,
    gcShare,
  };
}

/** Stops watching the garbage collector, and returns the microseconds of its pauses. */
function gcTimeOf(profiler: GCProfiler): number {
  const cost = profiler.stop().statistics.reduce((sum, { cost }) => sum + cost, 0);
  // Deno tells nanoseconds.
  return runtimeName() === "deno" ? cost / 1000 : cost;
}

interface Counted {
  readonly operations: number;
  /** Some latencies, in microseconds. */
  readonly samples: number[];
}

async function runPhase(call: Call, { callers, seconds, rate }: Phase): Promise<Counted> {
  const samples: number[] = [];
  let operations = 0;
  let isOver = false;
  const timer = setTimeout(() => isOver = true, seconds * 1000);
  const intervalMs = rate === 0 ? 0 : callers * 1000 / rate;
  const alarms = new Alarms();
  const caller = async (first: number): Promise<void> => {
    let calls = 0;
    let dueAt = performance.now() + intervalMs * Math.random();
    for (; !isOver; calls++) {
      if (intervalMs > 0) {
        if (dueAt > performance.now()) await alarms.at(dueAt);
        // From when it was due: a client that is late makes the next ones late as well. Timers may be early.
        const from = Math.min(dueAt, performance.now());
        await call(first + calls);
        samples.push((performance.now() - from) * 1000);
        dueAt += intervalMs;
        continue;
      }
      if (calls % LATENCY_SAMPLING !== 0) {
        await call(first + calls);
        continue;
      }
      const start = performance.now();
      await call(first + calls);
      samples.push((performance.now() - start) * 1000);
    }
    operations += calls;
  };
  try {
    await Promise.all(Array.from({ length: callers }, (_, i) => caller(i * 61)));
  } finally {
    clearTimeout(timer);
  }
  return { operations, samples };
}

/** One timer for all who wait for the same millisecond: one for each call would cost more than the call. */
class Alarms {
  readonly #byMs = new Map<number, Promise<void>>();

  at(dueAt: number): Promise<void> {
    const ms = Math.ceil(dueAt);
    const alarm = this.#byMs.get(ms) ?? new Promise<void>((resolve) =>
      setTimeout(() => {
        this.#byMs.delete(ms);
        resolve();
      }, Math.max(0, ms - performance.now()))
    );
    this.#byMs.set(ms, alarm);
    return alarm;
  }
}

function quantile(sorted: readonly number[], q: number): number {
  return sorted[Math.floor(q * (sorted.length - 1))] ?? 0;
}
