// SPDX-License-Identifier: Apache-2.0
// `client.transaction()` on hot keys, compared with hand-ordered locking and client-go:
//
//   deno run -A bench/workloads/contention_bench.ts [--pd HOST:PORT] [--only REGEX] [--callers 64] [--clients 1,8]
//     [--calls 640] [--rounds 1] [--warm-up 0] [--regions 2] [--trace]
//
// Without --pd it runs in virtual time, and without client-go. With --pd, the variants alternate within each
// round, in rotating order, and each run leaves its data and a region split in the cluster.
// --warm-up N discards a first round, and the first N calls of every run except client-go's.
// --only selects rows by "workload: variant".

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import process from "node:process";
import { parseArgs } from "node:util";
import { connect, type ConnectOptions } from "../../mod.ts";
import { goProgram } from "../../tools/native_programs.ts";
import * as run from "./contention_run.ts";
import { type Load, p99Of, rateOf, type Result } from "./contention_run.ts";
import {
  type Call,
  type Pick,
  type Plan,
  PLANS,
  SERIALIZABLE,
  snapshotAppend,
  SPLIT_KEY,
  sumOf,
  VARIANTS,
} from "./contention_workloads.ts";

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string" },
    only: { type: "string", default: "" },
    callers: { type: "string", default: "64" },
    clients: { type: "string", default: "1,8" },
    calls: { type: "string", default: "640" },
    rounds: { type: "string", default: "1" },
    "warm-up": { type: "string", default: "0" },
    regions: { type: "string", default: "2" },
    trace: { type: "boolean", default: false },
  },
});
const { pd } = options;
const warmUpCalls = Number(options["warm-up"]);
const numbersOf = (list: string): number[] => list.split(",").map(Number);

interface Row {
  readonly variant: string;
  readonly callers: number;
  readonly clients: number;
  readonly measure: (size: Load) => Promise<Result>;
}

const connectTo = (more: ConnectOptions) => connect(pd ?? "", { dataMode: "txn", ...more });
const admin = pd === undefined ? undefined : await connectTo({});
const columns = "workload, variant, callers, clients, commits/s, ÷ serial, ÷ hand-ordered, p99 ms, ÷ FIFO, " +
  "failed, attempts per call, requests per commit";
console.log(`| ${columns.replaceAll(", ", " | ")} |\n|${" --- |".repeat(12)}`);
for (const [name, plan] of Object.entries<(pick: Pick) => Plan>(PLANS)) {
  const rows = Object.entries(VARIANTS).flatMap(([variant, callOf]) =>
    rowsOf(variant, (pick) => callOf(plan(pick)))
  );
  for (const callers of pd === undefined ? [] : numbersOf(options.callers)) {
    for (const mode of ["optimistic", "pessimistic"]) {
      rows.push({
        variant: `client-go ${mode}`,
        callers,
        clients: 1,
        measure: (size) => measureGo(plan, mode, size),
      });
    }
  }
  await report(name, (pick) => VARIANTS.default(plan(pick)), rows);
}
for (const [name, next] of Object.entries(SERIALIZABLE)) {
  await report(name, next, rowsOf("serializable", next));
}
await report("append", snapshotAppend, rowsOf("default", snapshotAppend));
await admin?.close();

function rowsOf(variant: string, next: (pick: Pick) => Call): Row[] {
  return numbersOf(options.callers).flatMap((callers) =>
    numbersOf(options.clients).map((clients) => ({
      variant,
      callers,
      clients,
      measure: (size: Load) => measure(next, size),
    }))
  );
}

async function report(name: string, serial: (pick: Pick) => Call, all: readonly Row[]): Promise<void> {
  const selected = all.filter(({ variant }) => new RegExp(options.only).test(`${name}: ${variant}`));
  if (selected.length === 0) return;
  const serialRow: Row = {
    variant: "serial",
    callers: 1,
    clients: 1,
    measure: (size) => measure(serial, size),
  };
  const results = new Map([serialRow, ...selected].map((row) => [row, [] as Result[]]));
  for (let seed = warmUpCalls > 0 ? 0 : 1; seed <= Number(options.rounds); seed++) {
    const [order, shift] = [[...results], seed % results.size];
    for (const [row, rounds] of [...order.slice(shift), ...order.slice(0, shift)]) {
      const calls = row === serialRow
        ? Math.ceil(Number(options.calls) / 4)
        : Math.max(Number(options.calls), 3 * row.callers);
      const regions = options.regions === "1" ? 1 : 2;
      const result = await row.measure({ ...row, calls, warmUpCalls, seed, regions });
      if (seed > 0) rounds.push(result);
    }
  }
  const rate = (row: Row | undefined): number => rateOf(merged(row && results.get(row)));
  const format = (value: number, digits: number): string => Number.isNaN(value) ? "" : value.toFixed(digits);
  for (const [row, rounds] of results) {
    const result = merged(rounds);
    const { commits, failures, attempts, requests } = result;
    const ordered = selected.find(({ variant, callers, clients }) =>
      variant === "hand-ordered" && callers === row.callers && clients === row.clients
    );
    const baseline = ordered && results.get(ordered);
    const error = standardErrorOf(
      rounds.map((round, index) => rateOf(round) / rateOf(baseline?.[index] ?? merged())),
    );
    const cells = [
      ...[name, row.variant, row.callers, row.clients],
      ...[format(rate(row), 0), format(rate(row) / rate(serialRow), 2)],
      format(rate(row) / rate(ordered), 2) + (error > 0 ? ` ± ${format(error, 2)}` : ""),
      ...[format(p99Of(result), 0), format(p99Of(result) / (1_000 * row.callers / rate(serialRow)), 1)],
      ...[failures, format(attempts / (commits + failures), 1), format(requests / commits, 1)],
    ];
    console.log(`| ${cells.join(" | ")} |`);
    if (options.trace && row !== serialRow) console.error(JSON.stringify(result.trace));
  }
}

function standardErrorOf(samples: readonly number[]): number {
  const mean = samples.reduce((sum, sample) => sum + sample) / samples.length;
  const squares = samples.reduce((sum, sample) => sum + (sample - mean) ** 2, 0);
  return Math.sqrt(squares / (samples.length - 1) / samples.length);
}

function merged(rounds: readonly Result[] = []): Result {
  const sum = (name: Exclude<keyof Result, "latenciesMs" | "trace">): number =>
    rounds.reduce((total, result) => total + result[name], 0);
  return {
    commits: sum("commits"),
    failures: sum("failures"),
    attempts: sum("attempts"),
    requests: sum("requests"),
    elapsedMs: sum("elapsedMs"),
    latenciesMs: rounds.flatMap(({ latenciesMs }) => latenciesMs),
    trace: rounds.at(-1)?.trace ?? {},
  };
}

async function measure(next: (pick: Pick) => Call, size: Load): Promise<Result> {
  if (admin === undefined) return await run.runVirtual(next, size);
  return await run.runOn(
    { connect: connectTo, now: () => performance.now(), prefix: await newPrefix(size) },
    next,
    size,
  );
}

async function measureGo(plan: (pick: Pick) => Plan, mode: string, size: Load): Promise<Result> {
  const go = await goProgram("bench/go");
  if (go.state === "absent" || admin === undefined) {
    throw new Error("Cannot run client-go: it needs Go and --pd");
  }
  const [prefix, pick] = [await newPrefix(size), run.pickOf(size.seed)];
  const plans = Array.from({ length: size.calls }, () => plan(pick));
  const input = JSON.stringify({ pd, prefix, mode, callers: size.callers, plans });
  const before = await run.totalOf(admin, prefix);
  const result: Result = JSON.parse(execFileSync(go.path, ["contention"], { input, encoding: "utf8" }));
  const expected = plans.reduce((sum, plan) => sum + sumOf(plan), before);
  if (result.failures === 0) assert.equal(await run.totalOf(admin, prefix), expected);
  return result;
}

async function newPrefix(size: Load): Promise<string> {
  assert.ok(admin !== undefined);
  const prefix = `bench-contention/${Date.now()}/`;
  if (size.regions === 2) await admin.pd.splitRegions([prefix + SPLIT_KEY]);
  await run.prepare(admin, prefix, run.callCountOf(size));
  return prefix;
}
