// SPDX-License-Identifier: Apache-2.0
// MVCC garbage collection. TiKV removes old versions itself, but a client must advance the safe points in PD:
//
// - The transaction safe point: transactions and snapshots before it are invalid.
// - The GC safe point: TiKV may remove any version that is visible only before it.
//
// A GC barrier (`barriers.ts`) blocks the transaction safe point until it is deleted or its TTL expires. On a
// PD without the GC state API, service safe points serve as both barriers and the transaction safe point.
//
// One run has four steps:
//
// 1. Advance the transaction safe point to the target. PD caps it at the oldest barrier's timestamp.
// 2. Wait `waitMs`, until clients have refreshed their cached safe point and reject older reads.
// 3. Resolve all locks with an earlier startTs, regardless of TTL, in every range that the safe point covers.
// 4. Advance the GC safe point to the transaction safe point from step 1.
//
// Invariants:
// - GC safe point <= transaction safe point <= every live barrier. Before PD 9, a concurrent run can overwrite
//   the transaction safe point with an earlier one; it is then restored, and step 2 is repeated.
// - Step 3 completes before step 4. Otherwise GC could remove a primary's commit record while a secondary is
//   still locked, and lock resolution would roll back part of a committed transaction.
// - The target is never ahead of the TSO.
// - Every step is idempotent, so concurrent runs are safe, and the next run completes an interrupted one.
// - TiKV applies the unified GC safe point to all keyspaces. A unified GC run therefore resolves locks in all
//   of them, and respects the barriers of those with keyspace-level GC.

import { attachToJsonDeep } from "../../bytes/json_form.ts";
import { ALL_KEYS, type KeyRange } from "../../bytes/key_range.ts";
import { describeType, utf8Encode } from "../../bytes/utf8.ts";
import { assertValidTs } from "../../config/checks.ts";
import * as schema from "../../config/schema.ts";
import { assertMonotonic, type PdGcBarrier, type PdGcState, type ScopedGcClient } from "../../pd/api/gc.ts";
import type { PdOperationCall } from "../../pd/connection/connection.ts";
import { runPdSubOperation } from "../../pd/runner.ts";
import { runSubranges } from "../../plan/range_task.ts";
import { longCallOptions, runOperation } from "../../observe/lifecycle.ts";
import { type CallOptions, physicalMsOf, type Timestamp, timestampOf } from "../../types.ts";
import { forceResolveRange, type LockScanDependencies } from "../../txn/locks/lock_scan.ts";
import { type ApiKeyCodec, v1Codec } from "../../codec/keyspace.ts";
import type { AdminContext } from "../context.ts";

/** A GC target given as a retention period. */
export interface GcRetention {
  /**
   * The retention period in milliseconds, measured in TSO physical time. If that is over a minute ahead of the
   * local clock, a period above 0 counts from the local clock, with a warning.
   */
  readonly keepMs: number;
}

/** Options of `client.gc()`. */
export interface GcOptions extends CallOptions {
  /**
   * Overall timeout.
   *
   * @default {Infinity}
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Delay between advancing the transaction safe point and removing data. Clients cache the safe point, so
   * with too short a delay a running read can silently miss data.
   *
   * @default {100_000} client-go's safe point cache interval
   */
  readonly waitMs?: number | undefined;
  /**
   * Regions scanned for locks in parallel.
   *
   * @default {regionConcurrency} the client's setting
   */
  readonly concurrency?: number | undefined;
  /** Called at each step and after each region. If it throws, the call fails. */
  readonly onProgress?: ((progress: GcProgress) => void) | undefined;
}

/** Progress of `client.gc()`. */
export interface GcProgress {
  /** Waiting for clients to refresh their cached safe point, resolving locks, or finished. */
  readonly step: "wait" | "locks" | "done";
  /** The transaction safe point that PD returned. */
  readonly safePoint: Timestamp;
  /** The number of locks resolved so far. */
  readonly locks: number;
  /** The number of regions scanned so far. */
  readonly regions: number;
}

/** Result of `client.gc()`. */
export interface GcResult {
  /** The new safe point: the target, or an earlier timestamp if a barrier blocked it. */
  readonly safePoint: Timestamp;
  /** Describes what blocked the safe point, such as a backup's GC barrier or the local clock. */
  readonly blocker: string | undefined;
  /** Present if the blocker is the local clock. */
  readonly isBlockedByClock?: true;
  /** The number of locks resolved. */
  readonly locks: number;
  /** The number of regions scanned; 0 if the safe point did not advance. */
  readonly regions: number;
}

/** The ranges to scan for locks, with a region cache and a lock resolver for them. */
export interface LockScanner extends LockScanDependencies {
  readonly ranges: readonly KeyRange[];
  close(): void;
}

/** Implements `client.gc()`. */
export async function collectGarbage(
  { session, clock, defaults, gc, barriers, openScanner }: AdminContext & {
    /** Creates the lock scanner for the keys that a GC state covers. The caller must close it. */
    readonly openScanner: (state: PdGcState) => LockScanner;
  },
  gcTarget: Timestamp | GcRetention,
  options: GcOptions = {},
): Promise<GcResult> {
  const { waitMs, concurrency = session.routing.concurrency, onProgress } = GC_OPTIONS_SCHEMA.ofCall(options);
  const { calls, scope } = gc;
  checkGcTarget(gcTarget);
  const start = longCallOptions(session, { name: "gc", options, defaults });
  return await runOperation(session, start, async (operation) => {
    const { deadline } = operation;
    const callPd = <T>(work: (call: PdOperationCall) => Promise<T>): Promise<T> =>
      runPdSubOperation(operation, session.settings.timeoutMs, work);
    // PD does not validate the target, and a future safe point would invalidate new transactions.
    if (typeof gcTarget === "bigint") await clock.assertPast(gcTarget, operation, ACTION_TEXT);
    const state = await callPd((call) => calls.stateForGcRun(scope, call));
    let target = gcTarget as Timestamp, clockBlocker: string | undefined;
    if (typeof gcTarget !== "bigint") {
      let nowMs = physicalMsOf(await session.oracle.timestamp(operation));
      const leadMs = nowMs - deadline.clock.wallNow();
      // After a forward jump of PD's clock, recent history would look old.
      if (gcTarget.keepMs > 0 && leadMs > MAX_CLOCK_LEAD_MS) {
        nowMs -= leadMs;
        clockBlocker = `the local clock, which is ${Math.round(leadMs / 1_000)} s behind PD's`;
        session.settings.observe({ type: "warning", message: `GC is limited by ${clockBlocker}` });
      }
      const keptTs = timestampOf(BigInt(Math.max(1, Math.floor(nowMs - gcTarget.keepMs))), 0n);
      target = maxTimestamp(keptTs, state.txnSafePoint);
    }
    assertMonotonic(target, state.txnSafePoint);
    await callPd((call) => barriers.flush(call.operation));
    const clusterState = await callPd((call) => calls.statesOrEmpty(call));
    await clearExpiredBarriers(
      gc,
      { scoped: state.expiredBarriers ?? [], global: clusterState.expiredBarriers ?? [] },
      callPd,
    );
    const limit = capAtKeyspaceBarriers(target, state.keyspaceId === undefined ? clusterState.states : []);
    // A concurrent run may have advanced further; with `keepMs`, adopt its safe point.
    const advanceScope = { ...scope, allowsStaleTarget: typeof gcTarget !== "bigint" || limit.ts < target };
    const { now: safePoint, blocker = limit.blocker } = await callPd((call) =>
      calls.advanceTxnSafePoint(limit.ts, advanceScope, call)
    );
    let locks = 0, regions = 0;
    const reportProgress = (step: GcProgress["step"]): void =>
      onProgress?.(attachToJsonDeep({ step, safePoint, locks, regions }));
    if (safePoint > state.gcSafePoint) {
      reportProgress("wait");
      do await deadline.sleep(waitMs, ACTION_TEXT); while (
        await callPd((call) => calls.restoreTxnSafePoint(safePoint, scope, call))
      );
      reportProgress("locks");
      // Exclude the safe point itself: a transaction with that startTs is still valid, and is often the one
      // that blocked the safe point.
      const maxTs = safePoint - 1n;
      const scanner = openScanner(state);
      try {
        for (const range of scanner.ranges) {
          await runSubranges(scanner.routing.regions, {
            range,
            regionsPerTask: 1,
            concurrency,
            lookupMs: session.settings.timeoutMs,
            work: async (subrange, child) => {
              const resolvedCount = await forceResolveRange(scanner, { range: subrange.range, maxTs }, child);
              // Add after the await: other tasks update the count concurrently.
              locks += resolvedCount;
            },
            onDone: (subrange) => {
              regions += subrange.regions;
              reportProgress("locks");
            },
          }, operation);
        }
      } finally {
        scanner.close();
      }
      await callPd((call) => calls.advanceGcSafePoint(safePoint, scope, call));
    }
    reportProgress("done");
    const result = { safePoint, blocker, locks, regions };
    if (blocker !== undefined || clockBlocker === undefined) return attachToJsonDeep(result);
    return attachToJsonDeep({ ...result, blocker: clockBlocker, isBlockedByClock: true as const });
  });
}

/**
 * Caps the unified GC safe point at the barriers of keyspaces with keyspace-level GC. PD ignores those
 * barriers, but TiKV applies the unified GC safe point to these keyspaces too.
 */
function capAtKeyspaceBarriers(
  target: Timestamp,
  states: readonly PdGcState[],
): { readonly ts: Timestamp; readonly blocker: string | undefined } {
  let limit: ReturnType<typeof capAtKeyspaceBarriers> = { ts: target, blocker: undefined };
  for (const { keyspaceId, barriers } of states) {
    if (keyspaceId === undefined) continue;
    for (const { name, ts } of barriers) {
      if (ts < limit.ts) limit = { ts, blocker: `GC barrier "${name}" of keyspace ${keyspaceId} at ${ts}` };
    }
  }
  return limit;
}

function checkGcTarget(gcTarget: Timestamp | GcRetention): void {
  if (typeof gcTarget === "bigint") return assertValidTs("safePoint", gcTarget);
  if (typeof gcTarget !== "object" || gcTarget === null) {
    throw new TypeError(
      `Cannot use ${describeType(gcTarget)} as the safe point: expected a timestamp or { keepMs }`,
    );
  }
  RETENTION_SCHEMA.read("the safe point", gcTarget);
}

function maxTimestamp(a: Timestamp, b: Timestamp): Timestamp {
  return a > b ? a : b;
}

export interface ExpiredBarriers {
  readonly scoped: readonly PdGcBarrier[];
  readonly global: readonly PdGcBarrier[];
}

/**
 * Deletes the oldest expired barriers, leaving at most `MAX_EXPIRED_BARRIERS`. PD deletes expired barriers in
 * the etcd transaction that advances the safe point (`advanceTxnSafePointImpl` in
 * `pkg/gc/gc_state_manager.go`). etcd allows 128 operations per transaction, so too many would block GC
 * permanently.
 */
async function clearExpiredBarriers(
  { calls, scope: clientScope }: ScopedGcClient,
  { scoped, global }: ExpiredBarriers,
  callPd: <T>(work: (call: PdOperationCall) => Promise<T>) => Promise<T>,
): Promise<void> {
  const excessBarriers = [
    ...scoped.map((barrier) => ({ ...barrier, scope: clientScope })),
    ...global.map((barrier) => ({ ...barrier, scope: { ...clientScope, isGlobal: true } })),
  ].sort((a, b) => Number(a.ts - b.ts)).slice(0, -MAX_EXPIRED_BARRIERS);
  for (let offset = 0; offset < excessBarriers.length; offset += DELETE_CONCURRENCY) {
    const results = await Promise.allSettled(
      excessBarriers.slice(offset, offset + DELETE_CONCURRENCY).map(async ({ name, scope }) => {
        const deleted = await callPd((call) => calls.deleteBarrier(name, scope, call));
        // The owner may have renewed the barrier since it was listed. PD has no conditional delete, so
        // restore it.
        if (deleted !== undefined && deleted.ttlMs > 0) {
          await callPd((call) => calls.setBarrier(deleted, scope, call));
        }
      }),
    );
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }
}

export interface LockScannerOptions {
  readonly hasKeyspace: boolean;
  /** The client's region cache and lock resolver, which cover its keyspace, or all keys on API V1. */
  readonly clientDeps: LockScanDependencies;
  /** Creates a region cache and a lock resolver for another key codec. */
  readonly open: (keys: ApiKeyCodec) => LockScanDependencies & { close(): void };
}

export function createLockScanner(
  { hasKeyspace, clientDeps, open }: LockScannerOptions,
  state: PdGcState,
): LockScanner {
  if (!hasKeyspace || state.keyspaceId !== undefined) {
    return { routing: clientDeps.routing, locks: clientDeps.locks, ranges: [ALL_KEYS], close: () => {} };
  }
  // The unified GC safe point covers all keyspaces. Use API V1 keys, which V2 stores accept for ScanLock and
  // ResolveLock (`scan_lock` and `sched_txn_command` in TiKV's `src/storage/mod.rs`). Keyspaces with
  // keyspace-level GC are included, because stores without that feature apply the unified GC safe point to
  // them.
  const { routing, locks, close } = open(v1Codec("txn"));
  return { routing, locks, ranges: UNIFIED_GC_RANGES, close };
}

/**
 * The transactional ranges on API V2: TiDB's `m` and `t`, and the keyspaces under `x` (`parse_key_mode` in
 * TiKV's `components/api_version/src/api_v2.rs`).
 */
const UNIFIED_GC_RANGES: readonly KeyRange[] = [["m", "n"], ["t", "u"], ["x", "y"]].map((
  [start = "", end = ""],
) => ({ start: utf8Encode(start), end: utf8Encode(end) }));

/**
 * The maximum number of expired barriers left for PD to delete. It is well below etcd's operation limit,
 * since more may expire during the run.
 */
const MAX_EXPIRED_BARRIERS = 32;
const MAX_CLOCK_LEAD_MS = 60_000;
const DELETE_CONCURRENCY = 16;

const ACTION_TEXT = "collect garbage up to";
const RETENTION_SCHEMA = schema.object<GcRetention>({
  keepMs: schema.number(0, Number.MAX_SAFE_INTEGER).required(),
});
const GC_OPTIONS_SCHEMA = schema.call<GcOptions, Pick<GcOptions, "concurrency">>({
  // Matches TiDB (`GcStateCacheInterval` in client-go).
  waitMs: schema.number(0, 2 ** 31 - 1).default(100_000),
  concurrency: schema.integer(1, 2 ** 16),
  onProgress: schema.callback(),
});
