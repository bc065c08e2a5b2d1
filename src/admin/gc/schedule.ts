// SPDX-License-Identifier: Apache-2.0
// Runs GC periodically. There is no election: concurrent runs are safe, and the safe point in PD determines
// when the next run is due, regardless of which client did the last one.

import type { Environment } from "../../async/time/clock.ts";
import { Sleeper } from "../../async/time/sleeper.ts";
import { utf8Decode } from "../../bytes/utf8.ts";
import { keyAfter, toRange } from "../../bytes/key_range.ts";
import type { Pd } from "../../pd/client.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import type { GcOptions, GcResult, GcRetention } from "./collect.ts";

export interface GcClient {
  readonly pd: Pd;
  gc(target: GcRetention, options: GcOptions): Promise<GcResult>;
}

export interface GcSchedule extends GcRetention {
  readonly everyMs: number;
  readonly waitMs?: number | undefined;
  readonly delayMs: number;
  readonly environment: Environment;
  readonly signal: AbortSignal;
  onCollected?(result: GcResult): Promise<void>;
  warn(message: string, cause?: unknown): void;
}

/** Resolves when the signal is aborted. Its timers do not keep the process alive between runs. */
export async function runGcSchedule(client: GcClient, schedule: GcSchedule): Promise<void> {
  const { keepMs, everyMs, waitMs, environment: { clock, random }, signal } = schedule;
  let hasWarnedAboutTidb = false;
  /**
   * The oldest transaction safe point that the GC safe point has not reached, and when this process first
   * observed it.
   */
  let pendingRun: { readonly ts: Timestamp; readonly observedAt: number } | undefined;
  const pause = new Sleeper(clock, { background: true });
  for (let { delayMs } = schedule;;) {
    await pause.wait(delayMs, signal);
    if (signal.aborted) return;
    // With jitter, one of many processes runs first and the others skip their run.
    const jitterMs = random.next() * everyMs / 10;
    delayMs = everyMs + jitterMs;
    try {
      const { keyspaceId, txnSafePoint, gcSafePoint } = await client.pd.safePoints.state({ signal });
      if (await isManagedByTidb(client.pd, { keyspaceId, signal })) {
        if (!hasWarnedAboutTidb) {
          schedule.warn("Scheduled GC is skipped: TiDB uses this cluster and runs its own GC");
        }
        hasWarnedAboutTidb = true;
        continue;
      }
      const ageMs = physicalMsOf(await client.pd.timestamp({ signal })) - physicalMsOf(txnSafePoint);
      if (pendingRun === undefined || gcSafePoint >= pendingRun.ts) {
        pendingRun = gcSafePoint < txnSafePoint ? { ts: txnSafePoint, observedAt: clock.now() } : undefined;
      }
      // Short-lived processes may repeatedly advance the transaction safe point and exit before advancing the
      // GC safe point. Run GC if the GC safe point has lagged for `ABANDONED_AFTER_MS`.
      const isAbandoned = pendingRun !== undefined &&
        clock.now() - pendingRun.observedAt >= ABANDONED_AFTER_MS;
      if (ageMs < keepMs + everyMs && !isAbandoned) {
        delayMs = Math.min(everyMs, keepMs + everyMs - ageMs) + jitterMs;
        continue;
      }
      const startedAt = clock.now();
      const result = await client.gc({ keepMs }, { waitMs, signal });
      delayMs = Math.max(0, everyMs - (clock.now() - startedAt)) + jitterMs;
      // `gc()` has already warned about the clock.
      if (result.blocker !== undefined && result.isBlockedByClock !== true) {
        const time = new Date(physicalMsOf(result.safePoint)).toISOString();
        schedule.warn(`Scheduled GC is blocked at ${time} by a GC barrier: ${result.blocker}`);
      }
      await schedule.onCollected?.(result);
    } catch (cause) {
      if (!signal.aborted) schedule.warn("Scheduled GC failed; it is retried at the next interval", cause);
    }
  }
}

/**
 * Whether a TiDB cluster depends on a keyspace's safe point, or on the unified GC safe point. TiDB keeps its
 * schema version in PD's etcd without a lease, so a stopped TiDB is detected too.
 */
export async function isManagedByTidb(
  pd: Pd,
  { keyspaceId, signal }: { readonly keyspaceId: number | undefined; readonly signal?: AbortSignal },
): Promise<boolean> {
  const key = keyspaceId === undefined
    ? TIDB_SCHEMA_VERSION_KEY
    : `${TIDB_KEYSPACES_PREFIX}${keyspaceId}${TIDB_SCHEMA_VERSION_KEY}`;
  if (await pd.storage.get(key, { signal }) !== undefined) return true;
  if (keyspaceId !== undefined) return false;
  // TiKV applies the unified GC safe point to every keyspace.
  for (let { start, end } = toRange({ prefix: TIDB_KEYSPACES_PREFIX });;) {
    const { entries, hasMore } = await pd.storage.list({ start, end }, { limit: PAGE_ENTRIES, signal });
    if (entries.some((entry) => utf8Decode(entry.key).endsWith(TIDB_SCHEMA_VERSION_KEY))) return true;
    const lastEntry = entries.at(-1);
    if (!hasMore || lastEntry === undefined) return false;
    start = keyAfter(lastEntry.key);
  }
}

/**
 * TiDB's `DDLGlobalSchemaVersion`, and the etcd prefix of keyspace-scoped TiDB clusters (PD's
 * `absolute_key_path.go`).
 */
const TIDB_SCHEMA_VERSION_KEY = "/tidb/ddl/global_schema_version";
const TIDB_KEYSPACES_PREFIX = "/keyspaces/tidb/";
const PAGE_ENTRIES = 256;
/**
 * How long until an unfinished GC run counts as abandoned: three times the default `waitMs`. If that run is
 * merely slow, a second run only repeats its work.
 */
const ABANDONED_AFTER_MS = 300_000;
