// SPDX-License-Identifier: Apache-2.0
// The public interface of a client. `connect.ts` creates one, and `connected_client.ts` implements it.

import type { PrefixInput, RangeInput } from "../bytes/key_range.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import type { Codec } from "../codec/codec.ts";
import type { ByteValues, ValueOut } from "../codec/coding.ts";
import type { Health, WarmUp, WarmUpOptions } from "./health.ts";
import type { Pd } from "../pd/client.ts";
import type { PlanStart } from "../plan/plan.ts";
import type { Raw } from "../raw/api.ts";
import type { Command } from "../rpc/commands/table.ts";
import type { Ranges } from "../admin/ranges.ts";
import type { Changes } from "../changes/changes.ts";
import type { ChangesOptions } from "../changes/changes_options.ts";
import type { WatchedState, WatchOptions } from "../changes/watch.ts";
import type { TransactionOptions } from "../txn/transactions.ts";
import type { BeginOptions } from "../txn/transaction/options.ts";
import type { GcOptions, GcResult, GcRetention } from "../admin/gc/collect.ts";
import type { GcBarrierHandle, GcBarrierOptions } from "../admin/gc/barrier_handle.ts";
import type { Locks } from "../txn/locks/client_locks.ts";
import type { KeyHistory } from "../admin/key_history.ts";
import type { Snapshot } from "../txn/snapshot/snapshot.ts";
import type { SnapshotOptions } from "../txn/snapshot/snapshot_options.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { CallOptions, Timestamp } from "../types.ts";

/** Options for {@linkcode Client.close}. */
export interface CloseOptions {
  /**
   * Grace period for running calls; 0 cancels them immediately.
   *
   * @default {5000} `closeTimeoutMs` of {@linkcode connect}
   */
  readonly timeoutMs?: number | undefined;
}

/**
 * A client for one cluster. It holds connections and a region cache, so create one and share it. Close it, or
 * declare it with `await using`.
 */
export interface Client extends AsyncDisposable {
  /** The RawKV API: no transactions, and one round trip per call. */
  readonly raw: Raw;
  /**
   * The Placement Driver: timestamps, regions, stores and keyspaces. Keys are encoded for the client's
   * `dataMode`, or for the first API (raw or transactional) that it used.
   */
  readonly pd: Pd;
  /**
   * Lists lock waits, and scans and resolves transaction locks. Intended for tools.
   *
   * @experimental
   */
  readonly locks: Locks;
  /**
   * Operations on whole key ranges. For operators and tools.
   *
   * @experimental
   */
  readonly ranges: Ranges;
  /** The cluster ID, which never changes. */
  readonly clusterId: bigint;
  /** Whether {@linkcode Client.close} was called. */
  readonly isClosed: boolean;

  /**
   * Runs a callback in a transaction and commits it. On a conflict the callback is retried on a new snapshot,
   * up to `maxAttempts` or the timeout, so it must have no side effects outside the transaction. If it
   * throws, the transaction is rolled back and the error is rethrown.
   *
   * Resolves with the callback's result once the writes are visible to all clients. If the commit's response
   * is lost, the callback is not retried and the call fails with `undetermined`.
   *
   * Costs one timestamp plus the callback's reads. Writes add another timestamp and, for a small commit, one
   * round trip.
   *
   * @example Transfer between accounts
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => {
   *   const accounts = txn.sub("account/", { key: codec.utf8, value: codec.uint64 });
   *   accounts.put("ada", 100n);
   *   accounts.put("bob", 0n);
   * });
   * const left = await client.transaction(async (txn) => {
   *   const accounts = txn.sub("account/", { key: codec.utf8, value: codec.uint64 });
   *   const both = await accounts.batchGet(["ada", "bob"]);
   *   const [ada = 0n, bob = 0n] = [both.get("ada"), both.get("bob")];
   *   accounts.put("ada", ada - 30n);
   *   accounts.put("bob", bob + 30n);
   *   return ada - 30n;
   * });
   * assert.equal(left, 70n);
   * await client.close();
   * ```
   */
  transaction<T>(body: (txn: Transaction) => Promise<T> | T, options?: TransactionOptions): Promise<T>;

  /**
   * Begins a transaction that the caller ends with `commit()` or `rollback()`; `await using` rolls it back.
   * Conflicts are not retried, so prefer {@linkcode Client.transaction}.
   *
   * `signal` and `timeoutMs` apply to this call only. Costs one timestamp.
   *
   * @example Commit manually
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const txn = await client.begin({ mode: "pessimistic" });
   * const visits = Number(new TextDecoder().decode(await txn.getForUpdate("visits")) || 0);
   * txn.put("visits", String(visits + 1));
   * const { commitTs } = await txn.commit();
   * assert.ok(commitTs !== undefined && commitTs > txn.startTs);
   * await client.close();
   * ```
   */
  begin(options?: BeginOptions): Promise<Transaction>;

  /**
   * Opens a consistent read-only view at one timestamp. `signal` and `timeoutMs` apply to this call and are
   * the defaults for its reads.
   *
   * Costs one timestamp, or no request when given a timestamp that this client has already seen.
   *
   * @example Consistent reads from one snapshot
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const before = await client.snapshot();
   * await client.transaction((txn) => txn.put("greeting", "hello"));
   * assert.equal(await before.get("greeting"), undefined);
   * assert.equal(await (await client.snapshot()).has("greeting"), true);
   * await client.close();
   * ```
   *
   * @example A stale read from any replica
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const past = await client.snapshot({ staleMs: 1_000, replicaRead: "any" });
   * const users = await past.scanKeys({ prefix: "user/" }).toArray();
   * assert.equal(users.length, 0);
   * await client.close();
   * ```
   */
  snapshot(options?: SnapshotOptions): Promise<Snapshot>;

  /**
   * Streams the commits in a range (CDC): whole transactions in commit order, with each key's old and new
   * value, and resolved timestamps in between. The feed survives splits, leader changes and restarts.
   *
   * Resuming from a saved `cursor` gives at-least-once delivery, or exactly-once if the cursor is saved in
   * the transaction that applies the changes. A cursor older than the GC safe point is a `snapshot-too-old`
   * error.
   *
   * Changes arrive a second or two after their commit. Requires TiKV 7.5 or later. In API V1, the cluster
   * must have no raw data and the range no keys that start with `r`.
   *
   * @example Stream the changes under a prefix
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const orders = { key: codec.utf8, value: codec.json<{ total: number }>() };
   * const { ts } = await client.snapshot();
   * await client.transaction((txn) => txn.sub("order/", orders).put("1", { total: 3 }));
   *
   * for await (const { changes } of client.changes({ prefix: "order/" }, { since: ts }).sub("order/", orders)) {
   *   const [order] = changes;
   *   if (order === undefined) continue; // a resolved timestamp has no changes
   *   assert.deepEqual(order, { key: "1", value: { total: 3 }, oldValue: undefined });
   *   break;
   * }
   * await client.close();
   * ```
   *
   * @experimental
   */
  changes(range?: RangeInput, options?: ChangesOptions): Changes;

  /**
   * Yields the current values of some keys or a prefix, and again after each change. Intermediate states may
   * be skipped. Suited to configuration, feature flags and caches.
   *
   * For more than a few keys, use a prefix. All watched entries are kept in memory.
   *
   * @example Watch feature flags
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => txn.put("flag/dark", "false"));
   * for await (const { entries } of client.watch(["flag/dark", "flag/beta"], { value: codec.utf8 })) {
   *   if (entries.get("flag/dark") === "true") break;
   *   assert.equal(entries.get("flag/beta"), undefined);
   *   await client.transaction((txn) => txn.put("flag/dark", "true"));
   * }
   * await client.close();
   * ```
   *
   * @experimental
   */
  watch<V extends Codec<unknown> = ByteValues>(
    target: Iterable<KeyInput> | PrefixInput,
    options?: WatchOptions<V>,
  ): AsyncIterable<WatchedState<ValueOut<V>>>;

  /**
   * Protects a timestamp from garbage collection until the returned handle is released, for long reports and
   * exports. The GC barrier in PD is renewed automatically and expires if the process crashes. A timestamp
   * older than the safe point is a `snapshot-too-old` error.
   *
   * @example Protect a long-running read from GC
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const history = await client.acquireGcBarrier({ name: "report" });
   * try {
   *   const snapshot = await client.snapshot({ ts: history.ts });
   *   const users = await snapshot.scanKeys({ prefix: "user/" }, { signal: history.signal }).toArray();
   *   assert.equal(users.length, 0);
   * } finally {
   *   await history.release(); // `await using history = …` releases it automatically
   * }
   * await client.close();
   * ```
   */
  acquireGcBarrier(options?: GcBarrierOptions): Promise<GcBarrierHandle>;

  /** @deprecated Use `acquireGcBarrier()`. */
  holdHistory(options?: GcBarrierOptions): Promise<GcBarrierHandle>;

  /**
   * Returns a transactional key's lock and its uncollected MVCC versions, with their start and commit
   * timestamps. For debugging values and lock waits.
   *
   * @example List the MVCC versions of a key
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => txn.put("stock/apple", "3"));
   * await client.transaction((txn) => txn.delete("stock/apple"));
   * const { versions, lock } = await client.keyHistory("stock/apple");
   * assert.deepEqual(versions.map(({ kind }) => kind), ["delete", "put"]);
   * assert.equal(new TextDecoder().decode(versions[1]?.value), "3");
   * assert.equal(lock, undefined);
   * await client.close();
   * ```
   */
  keyHistory(key: KeyInput, options?: CallOptions): Promise<KeyHistory>;

  /**
   * Runs MVCC garbage collection; to run it regularly, set the client option `gcSchedule`. PD advances the
   * safe point to the target, or only as far as a GC barrier allows. Transactions that started before the
   * safe point are aborted, even running ones, and the stores then remove old versions in the background.
   *
   * A timestamp in the future or before the current safe point is a `RangeError` and changes nothing; `{
   * keepMs }` is always valid. A failed call can be repeated. A run takes at least 100 seconds, so that all
   * readers learn the safe point first.
   *
   * @example Retain one day of history
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const { blocker } = await client.gc({ keepMs: 86_400_000 }, { waitMs: 0 }); // skip the wait only in tests
   * assert.equal(blocker, undefined);
   * await client.close();
   * ```
   */
  gc(target: Timestamp | GcRetention, options?: GcOptions): Promise<GcResult>;

  /**
   * Builds a custom request to the regions of a range or of keys, or to all stores.
   *
   * @experimental
   */
  plan<I, O>(command: Command<I, O>, body: Partial<I>): PlanStart<I, O>;

  /**
   * Returns a view with different default call options for `raw`, transactions, snapshots, plans, `health`
   * and `warmUp`; `pd` is unaffected. Closing the view closes the client, and vice versa.
   */
  with(options: CallOptions): Client;

  /** Probes PD and every store, and reports cache sizes. Unreachable servers are reported, not thrown. */
  health(options?: CallOptions): Promise<Health>;

  /**
   * A readiness probe: whether PD and more than half of the stores respond. Returns `false` after the timeout
   * (800 ms by default) and when the client is closed.
   *
   * Costs one request to PD and to each store. Do not use it as a liveness probe: a restart cannot fix the
   * cluster.
   *
   * @example A readiness probe
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const ready = async () => new Response(null, { status: await client.isHealthy() ? 200 : 503 });
   * assert.equal((await ready()).status, 200);
   * await client.close();
   * assert.equal((await ready()).status, 503);
   * ```
   */
  isHealthy(options?: CallOptions): Promise<boolean>;

  /** Loads regions into the cache and connects to their stores, so that the first calls are fast. */
  warmUp(options?: WarmUpOptions): Promise<WarmUp>;

  /**
   * Closes the client gracefully. New calls fail with `closed`; running calls, open transactions, scans and
   * background work may finish before the connections are closed.
   *
   * At the timeout, remaining calls fail with `closed`, and writes in flight with `undetermined`. Idempotent;
   * a later call can shorten the timeout.
   *
   * @example Graceful shutdown
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const writing = client.transaction((txn) => txn.put("visits", "1"));
   * await client.close();
   * await writing; // it has been committed
   * await assert.rejects(client.snapshot(), { kind: "closed" });
   * ```
   */
  close(options?: CloseOptions): Promise<void>;
}
