// SPDX-License-Identifier: Apache-2.0
// The load generator: concurrent callers, each with one call in flight. `bench/go/load.go` is the Go
// equivalent.

import { existsSync, readFileSync } from "node:fs";
import process from "node:process";
import { GCProfiler } from "node:v8";

/** The result of a phase, with the same fields as the Go program's output. */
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
  /** The peak since the process started. */
  readonly rssMb: number;
  /** The fraction of CPU time spent in GC; a `--peer` may omit it. */
  readonly gcShare?: number | undefined;
}

/** One timed run of an operation. */
export interface Phase {
  readonly operation: string;
  readonly callers: number;
  readonly seconds: number;
  /** Total calls per second; 0 for no limit. */
  readonly rate: number;
}

/** One operation; `iteration` selects the keys. */
export type Call = (iteration: number) => Promise<unknown>;

export const KEY_COUNT = 16_384;
export const BATCH_GET_KEYS = 16;
export const SCAN_ROWS = 100;
export const VALUE: Uint8Array = new Uint8Array(Number(process.env.BENCH_VALUE_BYTES ?? 100)).fill(0x76);

/** Matches the operations that have a bare lower bound. */
export const BARE_OPERATIONS = /^(get|put|scan|snapshotBatchGet|txn\d+-(1pc|pessimistic|update))$/;

/** The YCSB mixes: the percentage of the first operation, and the operations that make up the rest. */
const MIXES: Readonly<Record<string, readonly [share: number, first: string, ...others: string[]]>> = {
  "ycsb-a": [50, "get", "put"],
  "ycsb-b": [95, "get", "put"],
  "ycsb-c": [100, "get", "put"],
  "ycsb-d": [95, "get", "put"],
  "ycsb-e": [95, "scan", "put"],
  "ycsb-f": [50, "get", "get", "put"],
};

/** Returns the call of a YCSB mix, or undefined if `operation` is not a mix. */
export function mixOf(calls: Readonly<Record<string, Call>>, operation: string): Call | undefined {
  const [share, name = "", ...names] = MIXES[operation] ?? [];
  const first = calls[name];
  if (share === undefined || first === undefined) return undefined;
  const others = names.flatMap((other) => calls[other] ?? []);
  return async (iteration) => {
    // Multiplying by a prime interleaves the operations of each caller.
    for (const call of iteration * 37 % 100 < share ? [first] : others) await call(iteration);
  };
}

/** Only every nth call is timed, because reading the clock costs CPU. */
const LATENCY_SAMPLING = 8;

/** The warm-up before each phase, as a fraction of its duration. */
const WARM_UP = 0.25;

/** Returns 23-byte keys, the size that the goals assume. */
export function benchKeys(): Uint8Array[] {
  const encoder = new TextEncoder();
  return Array.from(
    { length: KEY_COUNT },
    (_, i) => encoder.encode(`bench-key-${String(i).padStart(13, "0")}`),
  );
}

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
    rssMb: peakRssMb(),
    gcShare,
  };
}

/** Only Linux reports the peak. Elsewhere, this returns the current size. */
function peakRssMb(): number {
  const status = existsSync("/proc/self/status") ? readFileSync("/proc/self/status", "utf8") : "";
  const [, kB] = /^VmHWM:\s*(\d+)/m.exec(status) ?? [];
  return kB === undefined ? process.memoryUsage().rss / 2 ** 20 : Number(kB) / 1_024;
}

/** Stops the profiler, and returns the total GC pause in microseconds. */
function gcTimeOf(profiler: GCProfiler): number {
  const cost = profiler.stop().statistics.reduce((sum, { cost }) => sum + cost, 0);
  // Deno reports nanoseconds.
  return runtimeName() === "deno" ? cost / 1000 : cost;
}

interface Counted {
  readonly operations: number;
  /** Sampled latencies, in microseconds. */
  readonly samples: number[];
}

async function runPhase(call: Call, { callers, seconds, rate }: Phase): Promise<Counted> {
  const samples: number[] = [];
  let operations = 0;
  let isDone = false;
  const timer = setTimeout(() => isDone = true, seconds * 1000);
  const intervalMs = rate === 0 ? 0 : callers * 1000 / rate;
  const alarms = new Alarms();
  const caller = async (first: number): Promise<void> => {
    let calls = 0;
    let dueAt = performance.now() + intervalMs * Math.random();
    for (; !isDone; calls++) {
      if (intervalMs > 0) {
        if (dueAt > performance.now()) await alarms.at(dueAt);
        // Measured from the scheduled start, to avoid coordinated omission. Timers may fire early.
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

/** Shares one timer per millisecond, because a timer per call would cost more than the call. */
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
