// SPDX-License-Identifier: Apache-2.0
// Checks the contract of `docs/production/overload.md` on a scene that ran with admission control on and off.

import { COMMIT_LIMITS } from "../../src/txn/commit/limits.ts";
import type { Call, Run } from "./run.ts";
import { type Load, type Scene, WORKLOADS } from "./scene.ts";

export interface Breach {
  /** The number of the rule in the contract. */
  readonly rule: 1 | 2 | 3 | 4 | 5 | 6 | 7;
  readonly message: string;
}

export interface Comparison {
  readonly scene: Scene;
  readonly on: Run;
  readonly off: Run;
}

export function findBreaches(comparison: Comparison): Breach[] {
  return [noHarm, rejections, aftermath, overload, fairness, priority, errors].flatMap((check, index) =>
    [...check(comparison)].map((message) => ({ rule: index + 1 as Breach["rule"], message }))
  );
}

function* noHarm({ scene, on, off }: Comparison): Iterable<string> {
  const isControlled = ({ load }: Call): boolean => scene.clients[load.client] === true;
  const [calls, oracle] = [on.calls.filter(isControlled), off.calls.filter(isControlled)];
  const [completed, expected] = [countOk(calls), countOk(oracle)];
  if (completed < 0.95 * expected) yield `${completed} calls complete, against ${expected} when off`;
  if (expected === oracle.length && completed < calls.length) {
    yield `${calls.length - completed} of ${calls.length} calls fail, and none when off`;
  }
}

function* rejections({ scene, on, off }: Comparison): Iterable<string> {
  // No scene reaches the memory limit.
  const early = on.calls.filter((call) =>
    call.outcome === "overloaded" && latencyOf(call) < call.load.timeoutMs / 2 - 1
  );
  if (early.length > 0) yield `${early.length} calls are rejected with more than half of their timeout left`;
  const failed = on.calls.filter(({ load, outcome }) => load.role === "main" && outcome !== "ok");
  if (scene.theme === "job" && failed.length > 0) yield `${failed.length} calls of a job that has time fail`;
  if (on.probes.some((isHealthy, index) => !isHealthy && off.probes[index])) yield "a readiness probe fails";
}

function* aftermath({ on, off }: Comparison): Iterable<string> {
  const [old, fresh] = laterCalls(on);
  const rejected = old.filter(({ outcome }) => outcome === "overloaded").length;
  if (fresh.length === 0 || countOk(fresh) < fresh.length) return;
  if (rejected > 0) yield `${rejected} later calls are rejected, and none of a new client`;
  const [oldMs, freshMs] = [medianLatency(old), medianLatency(fresh)];
  if (oldMs - orderDelayMs(off) > 1.5 * freshMs + 50) {
    yield `later calls take ${round(oldMs)} ms, and ${round(freshMs)} ms in a new client`;
  }
}

/** Returns those of the first client, and those of the new one. */
function laterCalls({ calls }: Run): [Call[], Call[]] {
  const later = calls.filter(({ load }) => load.role === "later");
  return [later.filter(({ load }) => load.client === 0), later.filter(({ load }) => load.client > 0)];
}

/** On a slow store, one client's calls can queue behind the other's even without admission control. */
function orderDelayMs(off: Run): number {
  const [old, fresh] = laterCalls(off);
  if (countOk([...old, ...fresh]) < old.length + fresh.length) return 0;
  return Math.max(0, medianLatency(old) - medianLatency(fresh));
}

function* overload({ scene, on, off }: Comparison): Iterable<string> {
  if (scene.theme === "frozen") {
    const [calls = [], oracle = []] = [on, off].map((run) => run.calls.filter(({ store }) => store > 0));
    const [ms, expectedMs] = [medianLatency(calls), medianLatency(oracle)];
    if (countOk(calls) < countOk(oracle) || ms > 1.1 * expectedMs) yield "a frozen store affects the others";
  }
  if (scene.theme !== "overload") return;
  const goodput = servedRequests(scene, on.calls) / scene.capacity;
  if (goodput < 0.8 && countOk(on.calls) < on.calls.length) yield `goodput is ${goodput.toFixed(2)}`;
  const undetermined = on.calls.filter(({ outcome }) => outcome === "undetermined").length;
  if (undetermined >= on.calls.length / 1_000) {
    yield `${undetermined} of ${on.calls.length} calls are undetermined`;
  }
  const failedAt = Math.max(...on.calls.filter(isFailureAfter).map(({ startedAt }) => startedAt - scene.to));
  if (failedAt > 3_000) yield `recovery takes ${round(failedAt)} ms`;
}

function* fairness({ scene, on }: Comparison): Iterable<string> {
  if (scene.theme !== "overload") return;
  const clients = scene.clients.length - 1;
  const least = leastShare(scene, on.calls, clients);
  if (least < 0.5) yield `one of ${clients} clients gets ${least.toFixed(2)} of an equal share`;
}

/** The lowest goodput of the first `clients` clients, as a part of an equal share. */
export function leastShare(scene: Scene, calls: readonly Call[], clients: number): number {
  const shares = Array.from(
    { length: clients },
    (_, client) => servedRequests(scene, calls.filter(({ load }) => load.client === client)),
  );
  return Math.min(...shares) * clients / shares.reduce((sum, share) => sum + share);
}

function* priority({ on }: Comparison): Iterable<string> {
  const failed = on.calls.filter(({ load, outcome }) => load.priority === "high" && outcome !== "ok");
  if (failed.length > 0) yield `${failed.length} "high" transactions fail`;
}

function* errors({ on }: Comparison): Iterable<string> {
  const count = on.calls.filter(({ outcome }) => outcome === "not native").length;
  if (count > 0) yield `${count} errors are not native`;
}

/** The requests per second of the calls that succeeded in the second half of the main loads. */
export function servedRequests({ from, to }: Scene, calls: readonly Call[]): number {
  const start = (from + to) / 2;
  const served = calls.filter(({ outcome, endedAt }) => outcome === "ok" && endedAt >= start && endedAt < to);
  return served.reduce((sum, { load }) => sum + requestsOf(load), 0) / ((to - start) / 1_000);
}

function requestsOf({ workload, valueBytes }: Load): number {
  // A large value has a prewrite of its own, so the transaction also needs a commit for each of its two keys.
  return workload === "pessimistic" && valueBytes >= COMMIT_LIMITS.batchBytes
    ? 5
    : WORKLOADS[workload].requests;
}

function isFailureAfter({ load, outcome }: Call): boolean {
  return load.role === "after" && outcome !== "ok";
}

export function countOk(calls: readonly Call[]): number {
  return calls.filter(({ outcome }) => outcome === "ok").length;
}

/** Counts the calls that succeeded in the second half of a load that ends at `to`. */
export function countOkInSecondHalf(calls: readonly Call[], to: number): number {
  return countOk(calls.filter(({ endedAt }) => endedAt > to / 2 && endedAt < to));
}

export function medianLatency(calls: readonly Call[]): number {
  return calls.map(latencyOf).sort((a, b) => a - b)[calls.length >> 1] ?? 0;
}

function latencyOf({ startedAt, endedAt }: Call): number {
  return endedAt - startedAt;
}

const { round } = Math;
