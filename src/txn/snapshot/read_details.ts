// SPDX-License-Identifier: Apache-2.0

import type { ExecDetailsV2 } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { toJsonObject } from "../../bytes/json_form.ts";
import type { RetryCause } from "../../errors.ts";
import type { ServedRead } from "../../region/request.ts";
import { sumTraffic, type TrafficStats } from "../../region/traffic.ts";
import type { DetailedResponse } from "../../rpc/commands/bodies.ts";
import { execDetailsOf, type MeasuredResponse } from "../../rpc/commands/exec_details.ts";

/** Count and total latency of one request type. */
export interface RequestStats {
  /** Attempts, including retries. */
  readonly count: number;
  /** Total latency, including backoff. */
  readonly totalMs: number;
}

/** Server-side scan statistics. */
export interface ScanStats {
  /** Versions that were found and returned. */
  readonly processedVersions: bigint;
  /** Bytes of the returned versions. */
  readonly processedBytes: bigint;
  /** MVCC versions examined. */
  readonly totalVersions: bigint;
  /** Blocks that were read from disk. */
  readonly blockReads: bigint;
  /** Bytes of the blocks read from disk. */
  readonly blockReadBytes: bigint;
  /** Block cache hits. */
  readonly blockCacheHits: bigint;
  /** Storage engine keys skipped. */
  readonly skippedKeys: bigint;
  /** Tombstones skipped. */
  readonly skippedDeletes: bigint;
}

/** Server-side timings. */
export interface TimeStats {
  /** Time queued for a read pool thread. */
  readonly waitMs: number;
  /** Processing time. */
  readonly processMs: number;
  /** Processing time spent reading. */
  readonly kvReadMs: number;
  /** Time suspended after yielding the thread. */
  readonly suspendMs: number;
  /** Time to acquire an engine snapshot, including any ReadIndex request. */
  readonly snapshotMs: number;
  /** Time spent reading RocksDB blocks from disk. */
  readonly blockReadMs: number;
  /** Total server-side RPC time. */
  readonly rpcMs: number;
}

/** Read pool statistics; not all stores report them. */
export interface PoolStats {
  /** Number of times read tasks were polled; a task that yields is polled again. */
  readonly polls: number;
  /** Time from entering the pool to completion. */
  readonly wallMs: number;
  /** The part of `wallMs` spent queued. */
  readonly queueMs: number;
  /** The longest queue time. */
  readonly maxQueueMs: number;
  /** CPU time. */
  readonly cpuMs: number;
}

/** Request counts of follower reads and stale reads, by serving replica. */
export interface ReplicaStats {
  /** Number of requests served by leaders. */
  readonly leaders: number;
  /** Number of requests served by followers and learners. */
  readonly followers: number;
  /** Stale reads that the first replica served. */
  readonly staleHits: number;
  /** Stale reads retried elsewhere, usually because the first replica lagged. */
  readonly staleMisses: number;
}

/** Request units (RU) consumed; tracked only with `resourceControl`. */
export interface UnitStats {
  /** Read request units. */
  readonly read: number;
  /** Write request units. */
  readonly write: number;
  /** Total request units (RU v2), not used for throttling; 0 if stores do not report them. */
  readonly version2: number;
  /** Time spent throttled. */
  readonly waitMs: number;
}

/**
 * Collects execution statistics of reads. One instance may be shared by several snapshots.
 *
 * @example
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect, ReadDetails } from "@tikv/client";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const details = new ReadDetails();
 * const snapshot = await client.snapshot({ details });
 * await snapshot.get("a");
 * await snapshot.get("a");
 * assert.equal(details.requests.get("KvGet")?.count, 1);
 * assert.equal(details.cacheHits, 1);
 * await client.close();
 * ```
 */
export class ReadDetails {
  #requests = new Map<string, RequestStats>();
  #waits = new Map<string, RetryCause>();
  #cacheHits = 0;
  #locks = 0;
  #lockMs = 0;
  #scan: ScanStats = ZERO_SCAN_STATS;
  #time: TimeStats = ZERO_TIME_STATS;
  #pool: PoolStats = ZERO_POOL_STATS;
  #replicas: ReplicaStats = ZERO_REPLICA_STATS;
  #units: UnitStats = ZERO_UNIT_STATS;
  #traffic: TrafficStats = sumTraffic([]);
  /** The backoffs already counted per operation, since `addWaits()` is called repeatedly. */
  readonly #countedBackoffs = new WeakMap<Operation, Map<string, RetryCause>>();

  /** Requests by the name of their RPC. */
  get requests(): ReadonlyMap<string, RequestStats> {
    return this.#requests;
  }

  /** Backoffs by reason. */
  get waits(): ReadonlyMap<string, RetryCause> {
    return this.#waits;
  }

  /** Keys served from the snapshot cache. */
  get cacheHits(): number {
    return this.#cacheHits;
  }

  /** Locks encountered. */
  get locks(): number {
    return this.#locks;
  }

  /** Time spent resolving locks. */
  get lockMs(): number {
    return this.#lockMs;
  }

  /** Server-side scan statistics; not reported for range scans. */
  get scan(): ScanStats {
    return this.#scan;
  }

  /** Server-side timings; not reported for range scans. */
  get time(): TimeStats {
    return this.#time;
  }

  /** Read pool statistics; not reported for range scans. */
  get pool(): PoolStats {
    return this.#pool;
  }

  /** Replica statistics of stale reads and reads with `replicaRead` or `busyThresholdMs`. */
  get replicas(): ReplicaStats {
    return this.#replicas;
  }

  /** Request units consumed. */
  get units(): UnitStats {
    return this.#units;
  }

  /** Bytes sent to and received from stores. */
  get traffic(): TrafficStats {
    return this.#traffic;
  }

  /** Adds the statistics of another instance. */
  merge(other: ReadDetails): void {
    for (const [name, { count, totalMs }] of other.#requests) this.#addRequest(name, count, totalMs);
    for (const backoff of other.#waits.values()) this.#addBackoff(backoff);
    this.#cacheHits += other.#cacheHits;
    this.#locks += other.#locks;
    this.#lockMs += other.#lockMs;
    this.#scan = sumFields(this.#scan, other.#scan);
    this.#time = sumFields(this.#time, other.#time);
    this.#pool = sumPoolStats(this.#pool, other.#pool);
    this.#replicas = sumFields(this.#replicas, other.#replicas);
    this.#units = sumFields(this.#units, other.#units);
    this.#traffic = sumFields(this.#traffic, other.#traffic);
  }

  /** Serializes all statistics, with 64-bit integers as strings. */
  toJSON(): Record<string, unknown> {
    const { requests, waits, cacheHits, locks, lockMs, scan, time, pool, replicas, units, traffic } = this;
    return toJsonObject({
      ...{ requests, waits, cacheHits, locks, lockMs, scan, time, pool, replicas, units, traffic },
    });
  }

  /** Formats the statistics as a single log line. */
  toString(): string {
    const requests = [...this.#requests].map(([name, { count, totalMs }]) =>
      `${count} ${name} in ${formatMs(totalMs)}`
    );
    const waits = [...this.#waits.values()].map(({ reason, count, waitedMs }) =>
      `${count} ${reason} of ${formatMs(waitedMs)}`
    );
    const { processedVersions, totalVersions } = this.#scan;
    const { processMs, waitMs } = this.#time;
    return [
      `requests: ${formatList(requests)}`,
      `waits: ${formatList(waits)}`,
      `locks: ${this.#locks} in ${formatMs(this.#lockMs)}`,
      `cache hits: ${this.#cacheHits}`,
      `versions: ${processedVersions} of ${totalVersions}`,
      `stores: ${formatMs(processMs)} after ${formatMs(waitMs)}`,
    ].join("; ");
  }

  /** @internal */
  addReply(
    name: string,
    { attempts, durationMs, reply: response }: {
      readonly attempts: number;
      readonly durationMs: number;
      readonly reply: (Partial<DetailedResponse> & MeasuredResponse) | undefined;
    },
  ): void {
    this.#addRequest(name, attempts, durationMs);
    const details = response && execDetailsOf(response);
    if (details === undefined) return;
    this.#scan = sumFields(this.#scan, toScanStats(details));
    this.#time = sumFields(this.#time, toTimeStats(details));
    this.#pool = sumPoolStats(this.#pool, toPoolStats(details));
  }

  /**
   * Adds an operation's backoffs since the previous call.
   *
   * @internal
   */
  addWaits(operation: Operation): void {
    const countedBackoffs = this.#countedBackoffs.get(operation) ?? new Map<string, RetryCause>();
    this.#countedBackoffs.set(operation, countedBackoffs);
    for (const cause of operation.backoffs.waits()) {
      const previous = countedBackoffs.get(cause.reason);
      countedBackoffs.set(cause.reason, cause);
      const count = cause.count - (previous?.count ?? 0);
      if (count > 0) {
        this.#addBackoff({ ...cause, count, waitedMs: cause.waitedMs - (previous?.waitedMs ?? 0) });
      }
    }
  }

  /** @internal */
  readonly addAnswer: (response: ServedRead) => void = ({ isLeader, isStale, isFirst }) => {
    this.#replicas = sumFields(this.#replicas, {
      leaders: isLeader ? 1 : 0,
      followers: isLeader ? 0 : 1,
      staleHits: isStale && isFirst ? 1 : 0,
      staleMisses: isStale && !isFirst ? 1 : 0,
    });
  };

  /** @internal */
  addUnits(units: UnitStats): void {
    this.#units = sumFields(this.#units, units);
  }

  /** @internal */
  addTraffic(traffic: TrafficStats): void {
    this.#traffic = sumFields(this.#traffic, traffic);
  }

  /** @internal */
  addLocks(count: number, durationMs: number): void {
    this.#locks += count;
    this.#lockMs += durationMs;
  }

  /** @internal */
  addCacheHits(count: number): void {
    this.#cacheHits += count;
  }

  #addRequest(name: string, count: number, ms: number): void {
    const previous = this.#requests.get(name);
    this.#requests.set(name, {
      count: (previous?.count ?? 0) + count,
      totalMs: (previous?.totalMs ?? 0) + ms,
    });
  }

  #addBackoff({ reason, count, waitedMs }: RetryCause): void {
    const previous = this.#waits.get(reason);
    this.#waits.set(reason, {
      reason,
      count: (previous?.count ?? 0) + count,
      waitedMs: (previous?.waitedMs ?? 0) + waitedMs,
    });
  }
}

function toScanStats({ scanDetailV2: detail }: ExecDetailsV2): ScanStats {
  if (detail === undefined) return ZERO_SCAN_STATS;
  return {
    processedVersions: detail.processedVersions,
    processedBytes: detail.processedVersionsSize,
    totalVersions: detail.totalVersions,
    blockReads: detail.rocksdbBlockReadCount,
    blockReadBytes: detail.rocksdbBlockReadByte,
    blockCacheHits: detail.rocksdbBlockCacheHitCount,
    skippedKeys: detail.rocksdbKeySkippedCount,
    skippedDeletes: detail.rocksdbDeleteSkippedCount,
  };
}

/** Older TiKV versions report only milliseconds; newer ones also report nanoseconds. */
function toTimeStats({ timeDetailV2: ns, timeDetail: ms, scanDetailV2: scan }: ExecDetailsV2): TimeStats {
  const engineTimes = {
    snapshotMs: Number(scan?.getSnapshotNanos ?? 0n) / NS_PER_MS,
    blockReadMs: Number(scan?.rocksdbBlockReadNanos ?? 0n) / NS_PER_MS,
  };
  if (ns !== undefined) {
    return {
      ...engineTimes,
      suspendMs: Number(ns.processSuspendWallTimeNs) / NS_PER_MS,
      waitMs: Number(ns.waitWallTimeNs) / NS_PER_MS,
      processMs: Number(ns.processWallTimeNs) / NS_PER_MS,
      kvReadMs: Number(ns.kvReadWallTimeNs) / NS_PER_MS,
      rpcMs: Number(ns.totalRpcWallTimeNs) / NS_PER_MS,
    };
  }
  if (ms === undefined) return { ...ZERO_TIME_STATS, ...engineTimes };
  return {
    ...engineTimes,
    suspendMs: 0,
    waitMs: Number(ms.waitWallTimeMs),
    processMs: Number(ms.processWallTimeMs),
    kvReadMs: Number(ms.kvReadWallTimeMs),
    rpcMs: Number(ms.totalRpcWallTimeNs) / NS_PER_MS,
  };
}

function toPoolStats({ readPoolTaskDetails: detail }: ExecDetailsV2): PoolStats {
  if (detail === undefined) return ZERO_POOL_STATS;
  return {
    polls: Number(detail.pollCount),
    wallMs: Number(detail.totalWallNanos) / NS_PER_MS,
    queueMs: Number(detail.totalQueueWaitNanos) / NS_PER_MS,
    maxQueueMs: Number(detail.maxQueueWaitNanos) / NS_PER_MS,
    cpuMs: Number(detail.pollCpuNanos) / NS_PER_MS,
  };
}

function sumPoolStats(a: PoolStats, b: PoolStats): PoolStats {
  return { ...sumFields(a, b), maxQueueMs: Math.max(a.maxQueueMs, b.maxQueueMs) };
}

export function formatList(items: readonly string[]): string {
  return items.length === 0 ? "none" : items.join(", ");
}

export function formatMs(ms: number): string {
  return `${Math.round(ms * 10) / 10} ms`;
}

export function sumFields<T extends { readonly [N in keyof T]: number | bigint }>(a: T, b: T): T {
  const sum: Record<string, number | bigint> = {};
  for (const name of Object.keys(a) as (keyof T & string)[]) {
    const [x, y]: [number | bigint, number | bigint] = [a[name], b[name]];
    sum[name] = typeof x === "bigint" ? x + BigInt(y) : x + Number(y);
  }
  return sum as T;
}

const ZERO_SCAN_STATS: ScanStats = {
  processedVersions: 0n,
  processedBytes: 0n,
  totalVersions: 0n,
  blockReads: 0n,
  blockReadBytes: 0n,
  blockCacheHits: 0n,
  skippedKeys: 0n,
  skippedDeletes: 0n,
};
const ZERO_REPLICA_STATS: ReplicaStats = { leaders: 0, followers: 0, staleHits: 0, staleMisses: 0 };
const ZERO_UNIT_STATS: UnitStats = { read: 0, write: 0, version2: 0, waitMs: 0 };
const ZERO_TIME_STATS: TimeStats = {
  waitMs: 0,
  processMs: 0,
  kvReadMs: 0,
  suspendMs: 0,
  snapshotMs: 0,
  blockReadMs: 0,
  rpcMs: 0,
};
const ZERO_POOL_STATS: PoolStats = { polls: 0, wallMs: 0, queueMs: 0, maxQueueMs: 0, cpuMs: 0 };
const NS_PER_MS = 1_000_000;
