// SPDX-License-Identifier: Apache-2.0

import { type Environment, loadModule, systemClock } from "../async/clock.ts";
import { Deadline } from "../async/deadline.ts";
import type { Operation } from "../async/operation.ts";
import type { PrefixInput, RangeInput } from "../bytes/key_range.ts";
import { type KeyInput, nameOf } from "../bytes/utf8.ts";
import type { Codec } from "../codec/codec.ts";
import type { ByteValues, ValueOut } from "../codec/coding.ts";
import type { ClientOptions } from "../client_options.ts";
import { assemble, type ClientParts } from "./layers.ts";
import {
  checkHealth,
  type Health,
  isServing,
  loadRegions,
  type WarmUp,
  type WarmUpOptions,
} from "./health.ts";
import { createInternals, INTERNALS } from "./internals.ts";
import { CALL_NAMES, checkNames, checkNumber, checkSignal, namesOf } from "../options.ts";
import type { Pd } from "../pd/pd_client.ts";
import { createPlan, type PlanStart } from "../plan/plan.ts";
import { narrowDefaults, type Session, spanFor } from "../plan/session.ts";
import type { Raw } from "../raw/api.ts";
import { createRaw } from "../raw/raw.ts";
import type { Command } from "../rpc/commands/table.ts";
import { checkTransport } from "../rpc/http2/settings_transport.ts";
import type { TransportMaker } from "../rpc/http2/transport.ts";
import type { Transport } from "../rpc/transport.ts";
import { resolveSettings } from "../settings.ts";
import { createRanges, type Ranges } from "./ranges.ts";
import { oneKeyspace, splitTikvUrl } from "./url.ts";
import { type Changes, createChanges } from "../txn/changes/changes.ts";
import type { ChangesOptions } from "../txn/changes/changes_options.ts";
import type { FeedStart } from "../txn/changes/reader.ts";
import { createWatch, type WatchedState, type WatchOptions } from "../txn/changes/watch.ts";
import { type TransactionOptions, Transactions } from "../txn/transactions.ts";
import type { BeginOptions } from "../txn/transaction/options.ts";
import { collectGarbage, type GcKeep, type GcOptions, type GcResult } from "../txn/gc/collect.ts";
import { type HeldHistory, holdHistory, type HoldHistoryOptions } from "../txn/gc/history.ts";
import { createLocks, type Locks } from "../txn/client_locks.ts";
import { type KeyHistory, readKeyHistory } from "../txn/key_history.ts";
import { openSnapshot, type Snapshot } from "../txn/snapshot/snapshot.ts";
import type { SnapshotOptions } from "../txn/snapshot/snapshot_options.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { ApiVersionInput, CallOptions, Timestamp } from "../types.ts";

/** Options of {@linkcode connect}. */
export interface ConnectOptions extends ClientOptions {
  /** Ends connecting when aborted; it has no effect afterwards. */
  readonly signal?: AbortSignal | undefined;
  /**
   * How servers are reached: a function that makes it of the client's options, such as
   * `createConnectNodeTransport`, or a transport that is there already. Only what the function made is
   * closed with the client.
   *
   * @default HTTP/2 of the runtime
   */
  readonly transport?: Transport | TransportMaker | undefined;
}

/**
 * A cluster in this process; the playground is one. What is not answered at once there is lost, so its clients have
 * other limits, unless they are given some: 1 second for one request (`attemptTimeoutMs`, `pdTimeoutMs`) and for `close()`, and 4
 * seconds for a call (`timeoutMs`), which is less than most test runners give a test. A cluster or client with a
 * clock of its own has the usual ones.
 */
export interface EmbeddedCluster {
  /** How the cluster is reached from within this process. */
  connectOptions(): {
    readonly pd: readonly string[];
    readonly transport: Transport;
    readonly environment: Environment;
    readonly apiVersion: ApiVersionInput;
    readonly mode?: "raw" | "txn" | undefined;
  };
}

/** Options of {@linkcode Client.close}. */
export interface CloseOptions {
  /**
   * Time for what runs to finish; 0 ends it at once.
   *
   * @default {5000} `closeTimeoutMs` of {@linkcode connect}
   */
  readonly timeoutMs?: number | undefined;
}

/**
 * A client of one cluster. It keeps connections to the stores and a cache of the regions: make one
 * and share it. Close it, or declare it with `await using`.
 */
export interface Client extends AsyncDisposable {
  /** Raw data: no transactions, but one round trip for each call. */
  readonly raw: Raw;
  /**
   * The placement driver: timestamps, regions, stores, keyspaces. Keys are those of this client's
   * `mode`, or of what it has used first.
   */
  readonly pd: Pd;
  /**
   * Locks of transactions: who waits for them, and what became of their owners. For tools.
   *
   * @experimental
   */
  readonly locks: Locks;
  /**
   * Work over whole ranges, region by region. For operators and tools.
   *
   * @experimental
   */
  readonly ranges: Ranges;
  /** Identifies the cluster; the same for its whole life. */
  readonly clusterId: bigint;
  /** Tells whether {@linkcode Client.close} was called. */
  readonly isClosed: boolean;

  /**
   * Runs a body in a transaction and commits it. When that fails because of others, everything is run
   * again on new data, until it is committed, `maxAttempts` are used up or the time is over: the body
   * may run several times, so let it have no other effects than those on the transaction. A body that
   * throws rolls back, and its error comes out.
   *
   * Resolves with what the body returned, when its writes are visible to everybody. After a commit
   * whose answer was lost the body is not run again; the call fails with `undetermined`.
   *
   * Costs a timestamp at the start and the reads of the body; with writes, another timestamp and, for a small
   * commit, one round trip more.
   *
   * @example Move money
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
   * Begins a transaction that the caller ends, with `commit()` or `rollback()`, or by leaving the scope
   * of `await using`, which rolls back. It is not run again after a conflict: prefer
   * {@linkcode Client.transaction}. `signal` and `timeoutMs` hold for this call. Costs one timestamp.
   *
   * @example Commit by hand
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
   * The data at one moment, to be read as often as needed. `signal` and `timeoutMs` hold for this call
   * and are the defaults of those that follow. Costs one timestamp, or nothing when one is given that
   * this client has seen before.
   *
   * @example Two reads of one moment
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
   * @example What was there a second ago, from whichever replica has it
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const past = await client.snapshot({ staleMs: 1_000, replicaRead: "mixed" });
   * const users = await past.scanKeys({ prefix: "user/" }).toArray();
   * assert.equal(users.length, 0);
   * await client.close();
   * ```
   */
  snapshot(options?: SnapshotOptions): Promise<Snapshot>;

  /**
   * Reads the changes of a range as they are committed: whole transactions in the order of their commits, each key
   * with its old and its new value. Between them come moments up to which there is nothing else. It goes on over
   * splits, moves and restarts, until the loop is left.
   *
   * A program that was stopped goes on with the `cursor` that it has saved, and sees at least once what it has not
   * finished; exactly once, if it saves the cursor in the transaction that does the work. A cursor that garbage
   * collection has passed is a `snapshot-too-old` error.
   *
   * A change arrives a second or two after its commit: stores tell every second how far they are. It needs TiKV 7.5
   * or later, and in API version 1 a cluster without raw data, and a range without keys that begin with `r`.
   *
   * @example Follow the orders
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
   *   if (order === undefined) continue; // a moment, without changes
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
   * Reads what some keys, or those of a prefix, have now, and then each time that it has changed. Only the latest
   * state counts: what was there in between may be left out. For configuration, flags, and caches.
   *
   * Each key costs a subscription at its store: for more than a handful, use a prefix. What is under that is kept
   * in memory.
   *
   * @example Flags that take effect at once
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
   * Keeps what a snapshot at a moment sees, from now on until it is released: garbage collection waits. For
   * reports and exports that take long. PD has a barrier for it, which is renewed, and which ends by itself when
   * this program does. A moment that garbage collection has passed is a `snapshot-too-old` error.
   *
   * @example A report that may take its time
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const history = await client.holdHistory({ name: "report" });
   * try {
   *   const snapshot = await client.snapshot({ ts: history.ts });
   *   const users = await snapshot.scanKeys({ prefix: "user/" }, { signal: history.signal }).toArray();
   *   assert.equal(users.length, 0);
   * } finally {
   *   await history.release(); // `await using history = …` does this by itself
   * }
   * await client.close();
   * ```
   */
  holdHistory(options?: HoldHistoryOptions): Promise<HeldHistory>;

  /**
   * Reads what the store has of one key of transactions: each version that was not collected yet, by whom it was
   * written and when, and the lock. For finding out how a value came about, or why a transaction waits.
   *
   * @example Who has written this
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
   * Collects garbage: stores remove what only snapshots from before a moment see, the safe point. PD grants it,
   * or an earlier one while something holds history; all older transactions are ended, the living ones too; then
   * the stores begin, in their own time. Without TiDB somebody has to do this regularly.
   *
   * The result has the safe point that was granted. One of the future, or behind the present one, is a
   * `RangeError` and changes nothing; `{ keepMs }` is never behind. A call that failed or was ended can be made
   * again. It takes 100 seconds and more, because readers have to hear of the safe point first.
   *
   * @example Keep the history of a day
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const { blocker } = await client.gc({ keepMs: 86_400_000 }, { waitMs: 0 }); // no waiting in this example only
   * assert.equal(blocker, undefined);
   * await client.close();
   * ```
   */
  gc(upTo: Timestamp | GcKeep, options?: GcOptions): Promise<GcResult>;

  /**
   * Begins a plan: a request that the client has no method for, to the regions of a range, of keys,
   * or to all stores.
   *
   * @experimental
   */
  plan<I, O>(command: Command<I, O>, body: Partial<I>): PlanStart<I, O>;

  /**
   * The same client with other defaults for the calls of `raw`, transactions, snapshots, plans, `health`
   * and `warmUp`; `pd` keeps its own. Closing one closes both.
   */
  with(options: CallOptions): Client;

  /**
   * Asks PD and every store whether they serve, and tells what is cached. It does not fail because
   * they do not: that is what it tells.
   */
  health(options?: CallOptions): Promise<Health>;

  /**
   * Tells whether PD and more than half of the stores answer: a readiness probe. `false` also when time is up,
   * which is after 800 ms unless `timeoutMs` says otherwise, and when the client is closed.
   *
   * Costs a request to PD and to each store. For a liveness probe do not ask at all: a new process would not
   * find another cluster.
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
   * Closes the client: new calls fail with `closed` at once, those that run finish, and then every connection
   * ends. Transactions and scans that have begun may go on until then, and what they have left to do in the
   * background is done. What is not over in time ends with a `closed` error; of a write that is then under way it
   * is `undetermined` whether it happened.
   *
   * Resolves when nothing is left. Called again it is the same close, or a quicker one.
   *
   * @example The end of a service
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

/**
 * Connects to a cluster and resolves when PD has answered. A wrong address, a wrong cluster, or a keyspace that
 * does not exist are told at once. A server that takes the connection and says nothing, or that is still being
 * started, has until `connectTimeoutMs`; so has one that is not there yet, with `waitForPd`.
 *
 * @param pd addresses of PD: `host:port`, `http://host:port`, `https://host:port`, several of them in
 * an array or separated by commas, or `tikv://host:port,host:port?keyspaceName=name`; or a cluster in
 * this process
 *
 * @example Connect to a cluster in this process
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { Playground } from "@tikv/client/playground";
 *
 * const cluster = await Playground.start({ stores: 3 });
 * const client = await connect(cluster);
 * await client.raw.put("greeting", "hello");
 * assert.deepEqual(await client.raw.get("greeting"), new TextEncoder().encode("hello"));
 * await client.close();
 * await cluster.close();
 * ```
 */
export async function connect(
  pd: string | readonly string[] | EmbeddedCluster,
  options: ConnectOptions = {},
): Promise<Client> {
  // What can be iterated has no fields, and would be no options at all.
  if (typeof options !== "object" || options === null || Symbol.iterator in options) {
    throw new TypeError(`Cannot use ${nameOf(options)} as the options: expected an object`);
  }
  const target = targetOf(pd);
  const { signal, transport = target.transport, ...own } = options;
  checkSignal(signal);
  checkTransport(transport);
  // Only what is undefined is absent: a keyspace that is null is a mistake, and not the default one.
  const { keyspace = target.keyspace, mode = target.mode, environment = target.environment } = own;
  const { apiVersion = own.keyspace === undefined ? target.apiVersion : undefined } = own;
  const isEmbedded = target.environment?.clock === systemClock && own.environment === undefined;
  const limits = isEmbedded ? limitsInProcess(own) : {};
  const settings = resolveSettings({ ...own, ...limits, keyspace, apiVersion, mode, environment });
  const deadline = Deadline.after(settings.environment.clock, settings.connectTimeoutMs, signal);
  const open = () => assemble({ endpoints: target.endpoints, settings, transport }, deadline);
  const inSpan = settings.tracer?.ofParts && spanFor({ settings }, "connect");
  return new ConnectedClient(await (inSpan === undefined ? open() : inSpan(open)), {});
}

class ConnectedClient implements Client {
  readonly #parts: ClientParts;
  readonly #defaults: CallOptions;
  readonly raw: Raw;
  #transactionsOfView: Transactions | undefined;

  constructor(parts: ClientParts, defaults: CallOptions) {
    this.#parts = parts;
    this.#defaults = defaults;
    this.raw = createRaw(parts.session, defaults);
    Object.defineProperty(this, INTERNALS, { value: createInternals(parts, () => this.#startFeeds("txn")) });
  }

  get pd(): Pd {
    return this.#parts.pd();
  }

  get locks(): Locks {
    return createLocks(this.#parts.txn(), this.#defaults);
  }

  get ranges(): Ranges {
    return createRanges(this.#parts, this.#defaults);
  }

  get clusterId(): bigint {
    return this.#parts.clusterId;
  }

  get isClosed(): boolean {
    return this.#parts.running.isShut;
  }

  async transaction<T>(
    body: (txn: Transaction) => Promise<T> | T,
    options?: TransactionOptions,
  ): Promise<T> {
    return await this.#transactions().run(body, options);
  }

  async begin(options?: BeginOptions): Promise<Transaction> {
    return await this.#transactions().begin(options);
  }

  async snapshot(options: SnapshotOptions = {}): Promise<Snapshot> {
    const parts = this.#parts.txn();
    const timestamp = (operation: Operation): Promise<Timestamp> => parts.session.oracle.timestamp(operation);
    return await openSnapshot(parts, options, { defaults: this.#defaults, timestamp });
  }

  async holdHistory(options?: HoldHistoryOptions): Promise<HeldHistory> {
    const { session, clock, barriers } = this.#parts.txn();
    return await holdHistory({ session, clock, defaults: this.#defaults, barriers }, options);
  }

  changes(range?: RangeInput, options?: ChangesOptions): Changes {
    return createChanges((mode) => this.#startFeeds(mode), range, options);
  }

  watch<V extends Codec<unknown> = ByteValues>(
    target: Iterable<KeyInput> | PrefixInput,
    options?: WatchOptions<V>,
  ): AsyncIterable<WatchedState<ValueOut<V>>> {
    const context = {
      load: () => this.#startFeeds("txn"),
      snapshot: (of: SnapshotOptions) => this.snapshot(of),
    };
    return createWatch(context, target, options);
  }

  async keyHistory(key: KeyInput, options?: CallOptions): Promise<KeyHistory> {
    const { session } = this.#parts.txn();
    return await readKeyHistory({ session, defaults: this.#defaults }, key, options);
  }

  async gc(upTo: Timestamp | GcKeep, options?: GcOptions): Promise<GcResult> {
    const { session, clock, barriers } = this.#parts.txn();
    const { gcSpace: spaceOf } = this.#parts;
    const context = { session, clock, defaults: this.#defaults, gc: this.pd.gcSteps, barriers, spaceOf };
    return await collectGarbage(context, upTo, options);
  }

  plan<I, O>(command: Command<I, O>, body: Partial<I>): PlanStart<I, O> {
    const { storeTargets: stores } = this.#parts;
    // What is no request at all is refused by the plan.
    const keys: Command<I, O>["keys"] = command?.keys;
    return createPlan({ session: this.#sessionOf(keys), stores, defaults: this.#defaults }, command, body);
  }

  with(options: CallOptions): Client {
    checkNames("the options of a view", options, CALL_NAMES);
    return new ConnectedClient(this.#parts, narrowDefaults(this.#defaults, options));
  }

  health(options?: CallOptions): Promise<Health> {
    return checkHealth(this.#parts, { options, defaults: this.#defaults });
  }

  isHealthy(options?: CallOptions): Promise<boolean> {
    return isServing(this.#parts, { options, defaults: this.#defaults });
  }

  warmUp(options?: WarmUpOptions): Promise<WarmUp> {
    return loadRegions(this.#parts, { options, defaults: this.#defaults });
  }

  async close(options: CloseOptions = {}): Promise<void> {
    checkNames("the options of the close", options, CLOSE_NAMES);
    const { timeoutMs } = options;
    await this.#parts.close(
      timeoutMs === undefined ? undefined : checkNumber("timeoutMs", timeoutMs, CLOSE_TIME),
    );
  }

  async #startFeeds(mode: ChangesOptions["mode"]): Promise<FeedStart> {
    const { feedStartOf } = await loadModule(
      this.#parts.session.settings.environment.clock,
      import("../txn/changes/reader.ts"),
    );
    const { clusterId, session: { settings }, txn } = this.#parts;
    const feed = await this.#parts.feeds(mode ?? (settings.mode === "raw" ? "raw" : "txn"));
    const defaults = this.#defaults;
    const { clock, barriers, gcSafePoint: safePoint } = txn();
    const context = {
      session: feed.session,
      clock,
      defaults: { ...defaults, signal: undefined },
      barriers,
      releasesLazily: true,
    };
    return feedStartOf({
      feed,
      clusterId,
      defaults,
      safePoint,
      hold: (options) => holdHistory(context, options),
    });
  }

  /** Each kind of data has keys of its own, and regions by them. */
  #sessionOf(keys: Command<unknown, unknown>["keys"]): Session {
    if (keys === "raw") return this.#parts.session;
    return keys === "txn" ? this.#parts.txn().session : this.#parts.anySession();
  }

  #transactions(): Transactions {
    return this.#transactionsOfView ??= new Transactions(this.#parts.txn(), this.#defaults);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** The limits of a client whose cluster is in this process; see {@linkcode EmbeddedCluster}. */
function limitsInProcess(
  { timeoutMs = 4_000, attemptTimeoutMs = 1_000, pdTimeoutMs = 1_000, closeTimeoutMs = 1_000 }:
    ConnectOptions,
): ConnectOptions {
  return { timeoutMs, attemptTimeoutMs, pdTimeoutMs, closeTimeoutMs };
}

const CLOSE_TIME = { min: 0, max: Infinity };
const CLOSE_NAMES: ReadonlySet<string> = namesOf<CloseOptions>({ timeoutMs: true });

interface Target {
  readonly endpoints: readonly string[];
  readonly keyspace: string | undefined;
  readonly apiVersion: ApiVersionInput | undefined;
  readonly mode: "raw" | "txn" | undefined;
  readonly transport: Transport | undefined;
  readonly environment: Environment | undefined;
}

function targetOf(pd: string | readonly string[] | EmbeddedCluster): Target {
  if (typeof pd === "object" && pd !== null && "connectOptions" in pd) {
    const { pd: endpoints, ...own } = pd.connectOptions();
    return { mode: undefined, ...own, endpoints, keyspace: undefined };
  }
  const texts: readonly unknown[] = typeof pd === "string" ? [pd] : pd;
  if (!Array.isArray(texts)) {
    throw new TypeError(
      `Cannot connect to ${nameOf(pd)}: expected an address of PD, an array of them, or a cluster`,
    );
  }
  let keyspace: string | undefined;
  const endpoints = texts.map((text: unknown) => {
    if (typeof text !== "string") {
      throw new TypeError(`Cannot connect to ${nameOf(text)}: expected an address of PD`);
    }
    const split = splitTikvUrl(text);
    keyspace = oneKeyspace([keyspace, split.keyspace]);
    return split.endpoints;
  });
  return {
    endpoints,
    keyspace,
    apiVersion: undefined,
    mode: undefined,
    transport: undefined,
    environment: undefined,
  };
}
