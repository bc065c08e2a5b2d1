// SPDX-License-Identifier: Apache-2.0

import type { ExecDetailsV2 } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { toJsonObject } from "../../bytes/json_form.ts";
import type { RetryCause } from "../../errors.ts";
import type { TrafficStats } from "../../region/traffic.ts";
import type { DetailedResponse } from "../../rpc/commands/bodies.ts";
import { execDetailsOf, type MeasuredResponse } from "../../rpc/commands/exec_details.ts";
import {
  formatList,
  formatMs,
  ReadDetails,
  sumFields,
  type TimeStats,
  type UnitStats,
} from "../snapshot/read_details.ts";

/** Statistics of one type of transactional request. */
export interface WriteStats {
  /** Responses, including those that led to a retry. */
  readonly count: number;
  /** Sum of request latencies. */
  readonly totalMs: number;
  /** Time with at least one request in flight. */
  readonly busyMs: number;
  /** The number of distinct regions. */
  readonly regions: number;
  /** The slowest request. */
  readonly slowest: SlowestRequest;
}

/** The slowest request. */
export interface SlowestRequest {
  readonly ms: number;
  readonly regionId: bigint;
  /** The store of the region's leader when the request was sent. */
  readonly storeId: bigint;
}

/** Count and total duration of a step. */
export interface StepStats {
  readonly count: number;
  readonly totalMs: number;
}

/** Server-side write timings; not all stores report them. */
export interface WriteTime {
  /** Time waiting for latches held by other writes to the same keys. */
  readonly latchMs: number;
  /** Time waiting for other transactions' pessimistic locks. */
  readonly lockWaitMs: number;
  /** Processing time before the Raft proposal. */
  readonly processMs: number;
  /** Time throttled by flow control. */
  readonly throttleMs: number;
  /** Time from the Raft proposal until a quorum persisted it. */
  readonly logMs: number;
  /** Time from Raft commit to apply. */
  readonly applyMs: number;
  /** The part of `logMs` spent waiting for other log writers. */
  readonly logWaitMs: number;
  /** The part of `logMs` spent syncing the leader's log. */
  readonly logSyncMs: number;
  /** The part of `applyMs` spent waiting for other engine writers. */
  readonly applyWaitMs: number;
  /** The part of `applyMs` spent writing to the engine. */
  readonly applyWriteMs: number;
}

/** A foreground step of a transaction. */
export type TransactionStep = "begin" | "lock" | "latch" | "commit" | "validate" | "timestamp";

/**
 * Collects execution statistics of transactions, including reads and completed background work. One instance
 * may be shared by sequential or concurrent transactions.
 *
 * @example
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect, TransactionDetails } from "@tikv/client";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const details = new TransactionDetails();
 * await client.transaction(async (txn) => {
 *   await txn.get("a");
 *   txn.put("a", "1");
 * }, { details });
 * assert.equal(details.attempts, 1);
 * assert.equal(details.writtenKeys, 1);
 * assert.equal(details.requests.get("KvPrewrite")?.regions, 1);
 * assert.equal(details.reads.requests.get("KvGet")?.count, 1);
 * console.log(`${details}`);
 * await client.close();
 * ```
 */
export class TransactionDetails {
  /** Read statistics. */
  readonly reads: ReadDetails = new ReadDetails();
  readonly #requests = new Map<string, RequestCounters>();
  readonly #steps = new Map<TransactionStep, StepStats>();
  /** Reused for the backoffs, locks and server timings of writes. */
  readonly #writes = new ReadDetails();
  #writeTime: WriteTime = ZERO_WRITE_TIME;
  #attempts = 0;
  #writtenKeys = 0;
  #writtenBytes = 0;

  /** Lock and write requests, by RPC name. */
  get requests(): ReadonlyMap<string, WriteStats> {
    return new Map(
      Array.from(this.#requests, ([name, { count, totalMs, busyMs, ids, slowest }]) => [
        name,
        { count, totalMs, busyMs, regions: ids.size, slowest },
      ]),
    );
  }

  /**
   * Foreground time by step: begin, lock calls, local latch waits and commits. `timestamp` covers all TSO
   * requests and overlaps the others.
   */
  get steps(): ReadonlyMap<TransactionStep, StepStats> {
    return this.#steps;
  }

  /** Backoffs during lock calls and commits, by reason. */
  get waits(): ReadonlyMap<string, RetryCause> {
    return this.#writes.waits;
  }

  /** Other transactions' locks encountered while locking or committing. */
  get locks(): number {
    return this.#writes.locks;
  }

  /** Time spent resolving those locks, excluding backoff. */
  get resolveMs(): number {
    return this.#writes.lockMs;
  }

  /** Server-side timings of lock and write requests. */
  get time(): TimeStats {
    return this.#writes.time;
  }

  /** Request units of lock and write requests; see `reads` for the rest. */
  get units(): UnitStats {
    return this.#writes.units;
  }

  /** Traffic of lock and write requests; see `reads` for the rest. */
  get traffic(): TrafficStats {
    return this.#writes.traffic;
  }

  /** Server-side latency breakdown of writes. */
  get writeTime(): WriteTime {
    return this.#writeTime;
  }

  /** Transactions started, including retries. */
  get attempts(): number {
    return this.#attempts;
  }

  /** Keys in all commits, including those only locked or checked. */
  get writtenKeys(): number {
    return this.#writtenKeys;
  }

  /** Bytes of the keys and values of all commits. */
  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  /** Adds the statistics of another instance. */
  merge(other: TransactionDetails): void {
    this.reads.merge(other.reads);
    this.#writes.merge(other.#writes);
    for (const [name, counters] of other.#requests) {
      const target = this.#getOrCreateCounters(name);
      target.count += counters.count;
      target.totalMs += counters.totalMs;
      target.busyMs += counters.busyMs;
      for (const id of counters.ids) target.ids.add(id);
      if (counters.slowest.ms >= target.slowest.ms) target.slowest = counters.slowest;
    }
    for (const [step, { count, totalMs }] of other.#steps) this.#addStep(step, count, totalMs);
    this.#writeTime = sumFields(this.#writeTime, other.#writeTime);
    this.#attempts += other.#attempts;
    this.#writtenKeys += other.#writtenKeys;
    this.#writtenBytes += other.#writtenBytes;
  }

  /** Serializes all statistics, with 64-bit integers as strings. */
  toJSON(): Record<string, unknown> {
    const { attempts, writtenKeys, writtenBytes, steps, requests, waits, locks, resolveMs } = this;
    const { time, writeTime, units, traffic, reads } = this;
    return toJsonObject({
      ...{ attempts, writtenKeys, writtenBytes, steps, requests, waits, locks, resolveMs },
      ...{ time, writeTime, units, traffic, reads },
    });
  }

  /** Formats the statistics as a single log line. */
  toString(): string {
    const requests = [...this.#requests].map(([name, { count, busyMs, ids, slowest }]) =>
      `${count} ${name} to ${ids.size} regions in ${formatMs(busyMs)} (slowest ${formatMs(slowest.ms)})`
    );
    const steps = [...this.#steps].map(([step, { count, totalMs }]) =>
      `${count} ${step} in ${formatMs(totalMs)}`
    );
    const waits = [...this.waits.values()].map(({ reason, count, waitedMs }) =>
      `${count} ${reason} of ${formatMs(waitedMs)}`
    );
    return [
      `attempts: ${this.#attempts}`,
      `written: ${this.#writtenKeys} keys, ${this.#writtenBytes} bytes`,
      `steps: ${formatList(steps)}`,
      `requests: ${formatList(requests)}`,
      `waits: ${formatList(waits)}`,
      `locks: ${this.locks} in ${formatMs(this.resolveMs)}`,
      `reads: (${this.reads})`,
    ].join("; ");
  }

  /** @internal */
  addAttempt(): void {
    this.#attempts++;
  }

  /** @internal */
  addMutations(keys: number, bytes: number): void {
    this.#writtenKeys += keys;
    this.#writtenBytes += bytes;
  }

  /** @internal */
  addStep(step: TransactionStep, durationMs: number): void {
    this.#addStep(step, 1, durationMs);
  }

  /** @internal */
  addWaits(operation: Operation): void {
    this.#writes.addWaits(operation);
  }

  /** @internal */
  addUnits(units: UnitStats): void {
    this.#writes.addUnits(units);
  }

  /** @internal */
  addTraffic(traffic: TrafficStats): void {
    this.#writes.addTraffic(traffic);
  }

  /** @internal */
  addLocks(count: number, durationMs: number): void {
    this.#writes.addLocks(count, durationMs);
  }

  /**
   * Records the start of a request, and returns a function that records its end.
   *
   * @internal
   */
  beginRequest(
    name: string,
    { regionId, storeId, now }: {
      readonly regionId: bigint;
      readonly storeId: bigint;
      readonly now: () => number;
    },
  ): (response: (Partial<DetailedResponse> & MeasuredResponse) | undefined) => void {
    const counters = this.#getOrCreateCounters(name);
    const sentAt = now();
    if (counters.inFlight++ === 0) counters.busySince = sentAt;
    return (response) => {
      const endedAt = now();
      const ms = endedAt - sentAt;
      if (--counters.inFlight === 0) counters.busyMs += endedAt - counters.busySince;
      counters.count++;
      counters.totalMs += ms;
      counters.ids.add(regionId);
      if (ms >= counters.slowest.ms) counters.slowest = { ms, regionId, storeId };
      const details = response && execDetailsOf(response);
      if (details === undefined) return;
      this.#writes.addReply(name, { attempts: 1, durationMs: ms, reply: response });
      this.#writeTime = sumFields(this.#writeTime, toWriteTime(details));
    };
  }

  #getOrCreateCounters(name: string): RequestCounters {
    const existing = this.#requests.get(name);
    if (existing !== undefined) return existing;
    const slowest = { ms: 0, regionId: 0n, storeId: 0n };
    const counters = {
      count: 0,
      totalMs: 0,
      busyMs: 0,
      ids: new Set<bigint>(),
      slowest,
      inFlight: 0,
      busySince: 0,
    };
    this.#requests.set(name, counters);
    return counters;
  }

  #addStep(step: TransactionStep, count: number, ms: number): void {
    const previous = this.#steps.get(step);
    this.#steps.set(step, { count: (previous?.count ?? 0) + count, totalMs: (previous?.totalMs ?? 0) + ms });
  }
}

interface RequestCounters {
  count: number;
  totalMs: number;
  busyMs: number;
  slowest: SlowestRequest;
  /** Region IDs. */
  readonly ids: Set<bigint>;
  inFlight: number;
  busySince: number;
}

function toWriteTime({ writeDetail: detail }: ExecDetailsV2): WriteTime {
  if (detail === undefined) return ZERO_WRITE_TIME;
  // Local persistence and replication run in parallel, so the slower one counts.
  const logNs = [detail.persistLogNanos, detail.commitLogNanos].reduce((a, b) => (a > b ? a : b));
  return {
    latchMs: Number(detail.latchWaitNanos) / NS_PER_MS,
    lockWaitMs: Number(detail.pessimisticLockWaitNanos) / NS_PER_MS,
    processMs: Number(detail.processNanos) / NS_PER_MS,
    throttleMs: Number(detail.throttleNanos) / NS_PER_MS,
    logMs: Number(detail.storeBatchWaitNanos + detail.proposeSendWaitNanos + logNs) / NS_PER_MS,
    applyMs: Number(detail.applyBatchWaitNanos + detail.applyLogNanos) / NS_PER_MS,
    logWaitMs: Number(detail.raftDbWriteLeaderWaitNanos) / NS_PER_MS,
    logSyncMs: Number(detail.raftDbSyncLogNanos) / NS_PER_MS,
    applyWaitMs: Number(detail.applyMutexLockNanos + detail.applyWriteLeaderWaitNanos) / NS_PER_MS,
    applyWriteMs: Number(detail.applyWriteWalNanos + detail.applyWriteMemtableNanos) / NS_PER_MS,
  };
}

const ZERO_WRITE_TIME: WriteTime = {
  latchMs: 0,
  lockWaitMs: 0,
  processMs: 0,
  throttleMs: 0,
  logMs: 0,
  applyMs: 0,
  logWaitMs: 0,
  logSyncMs: 0,
  applyWaitMs: 0,
  applyWriteMs: 0,
};
const NS_PER_MS = 1_000_000;
