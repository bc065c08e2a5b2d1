// SPDX-License-Identifier: Apache-2.0
// Client options, errors, keys and events as used with the first release; see README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as tikv from "./entries/client.ts";
import {
  AssertionFailedError,
  codec,
  compareBytes,
  connect,
  DeadlockError,
  keyAfter,
  KeyExistsError,
  KeyMap,
  KeySet,
  Kv,
  LockWaitTimeoutError,
  logicalOf,
  physicalMsOf,
  prefixEnd,
  SnapshotTooOldError,
  TikvError,
  TimeoutError,
  timestampOf,
  TxnAbortedError,
  UndeterminedError,
  VERSION,
  WriteConflictError,
} from "./entries/client.ts";
import type {
  AnyTikvError,
  ApiVersion,
  AssertionFailedErrorOptions,
  BoundOf,
  BoundsInput,
  Client,
  ClientEvent,
  ClientOptions,
  Clock,
  Codec,
  Command,
  CommandName,
  ConnectOptions,
  DeadlockErrorOptions,
  DeadlockWait,
  DialTarget,
  EmbeddedCluster,
  Entry,
  Environment,
  ErrorContext,
  ErrorKind,
  Health,
  InterceptedCall,
  Interceptor,
  KeyArgument,
  KeyCodec,
  KeyExistsErrorOptions,
  KeyInput,
  KeyRange,
  Liveness,
  LockWaitTimeoutErrorOptions,
  LoggerLike,
  Observer,
  Pd,
  Plan,
  PlanStart,
  PrefixInput,
  PrefixKeyCodec,
  PrefixOf,
  Random,
  RangeInput,
  ReadonlyKeyMap,
  RegionId,
  ResolveAddress,
  RetryAdvice,
  RetryCause,
  SnapshotTooOldErrorOptions,
  SpanLike,
  SpanValue,
  StoreHealth,
  StoreId,
  TikvErrorOptions,
  Timer,
  Timestamp,
  TlsMaterial,
  TlsOptions,
  TracerLike,
  Transport,
  TxnAbortedErrorOptions,
  UndeterminedErrorOptions,
  ValueOf,
  WarmUp,
  WarmUpOptions,
  WriteConflictErrorOptions,
  WriteConflictReason,
  WriteFate,
} from "./entries/client.ts";
import { Playground } from "./entries/playground.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

test("connect() accepts every option and reports to the observer, tracer and interceptor", async () => {
  await using cluster = await Playground.start({ stores: 3 });
  const embedded: EmbeddedCluster = cluster;
  const { pd, transport, environment } = embedded.connectOptions();
  const events: ClientEvent["type"][] = [];
  const lines: string[] = [];
  const spans: string[] = [];
  const intercepted: string[] = [];
  const observe: Observer = (event) => events.push(event.type);
  const write = (message: string): void => void lines.push(message);
  const logger: LoggerLike = { debug: write, info: write, warn: write, error: write };
  const tracer: TracerLike = {
    startSpan: (name, options): SpanLike => {
      const attributes: Record<string, SpanValue> = options?.attributes ?? {};
      spans.push(`${name} ${typeof attributes}`);
      return {
        setAttribute: () => {},
        addEvent: () => {},
        recordException: () => {},
        setStatus: () => {},
        end: () => {},
      };
    },
  };
  const interceptor: Interceptor = async (call: InterceptedCall, next) => {
    intercepted.push(`${call.method} ${call.operation} ${call.attempt} ${call.store?.address !== undefined}`);
    return await next(call);
  };
  const resolveAddress: ResolveAddress = (address, { kind }) => {
    const target: DialTarget = { host: address, port: 1, serverName: kind };
    return target.port === 0 ? target : undefined;
  };
  const options: ClientOptions = {
    apiVersion: 1 satisfies ApiVersion,
    mode: "mixed",
    timeoutMs: 20_000,
    attemptTimeoutMs: 5_000,
    longAttemptTimeoutMs: 60_000,
    connectTimeoutMs: 10_000,
    pdTimeoutMs: 3_000,
    addressMap: { "a:1": "b:2" },
    resolveAddress,
    connectionsPerStore: 2,
    maxBatchSize: 64,
    maxInFlightRequests: 100,
    maxConcurrentParts: 8,
    regionCacheBytes: 1_000_000,
    regionCacheTtlMs: 600_000,
    storeLivenessTimeoutMs: 1_000,
    storesRefreshMs: 60_000,
    keepAliveMs: 10_000,
    keepAliveTimeoutMs: 3_000,
    idleCloseMs: 180_000,
    maxResponseBytes: 1_000_000,
    maxKeyBytes: 1_000,
    maxEntryBytes: 100_000,
    scanPageBytes: 10_000,
    labels: { zone: "a" },
    localLatches: 64,
    interceptors: [interceptor],
    tracer,
    observe,
    logger,
    revealKeys: true,
    expectClusterId: cluster.clusterId,
    environment,
  };
  const allOptions: ConnectOptions = { ...options, signal: new AbortController().signal, transport };
  await using client: Client = await connect(pd, allOptions);
  assert.deepEqual([client.clusterId, client.isClosed], [cluster.clusterId, false]);
  await client.raw.put("a", "1");
  await client.transaction((txn) => txn.put("t", "1"));

  const health: Health = await client.health({ timeoutMs: 5_000 });
  const [store]: readonly StoreHealth[] = health.stores;
  assert.deepEqual([health.pd.isReachable, health.pd.members, health.pd.error], [true, 1, undefined]);
  assert.equal(store?.liveness, "reachable" satisfies Liveness);
  assert.ok(
    health.cachedRegions > 0 && health.cachedRegionBytes > 0 && store.state === "up" && store.id > 0n,
  );
  const warmUpOptions: WarmUpOptions = { timeoutMs: 5_000, ranges: [{ prefix: "a" }, {}] };
  const warmUp: WarmUp = await client.warmUp(warmUpOptions);
  assert.ok(warmUp.regions > 0 && warmUp.stores > 0);
  assert.equal(await client.with({ timeoutMs: 5_000 }).raw.has("a"), true);
  const direct: Pd = client.pd;
  assert.equal((await direct.stores()).length, 3);

  assert.ok(events.includes("rpc") && spans.length > 0 && intercepted.length > 0 && Array.isArray(lines));
  await client.close();
  assert.equal(client.isClosed, true);
});

test("the TLS, keyspace and control transport options keep their fields", () => {
  const material: TlsMaterial = { ca: "pem", cert: new Uint8Array(1), key: "pem" };
  const tls: TlsOptions = { ...material, serverName: "tikv", reload: () => Promise.resolve(material) };
  const options: ClientOptions = { tls, keyspace: "orders", apiVersion: 2, controlTransport: undefined };
  assert.equal(options.tls?.serverName, "tikv");
});

test("errors can be constructed, narrowed by kind and serialized", async () => {
  const cause: RetryCause = { reason: "busy", count: 1, waitedMs: 2 };
  const context: ErrorContext = {
    operation: "raw.get",
    method: "RawGet",
    attempts: 2,
    transactionAttempts: 1,
    elapsedMs: 3,
    regionId: 1n,
    storeId: 1n,
    address: "a:1",
    causes: [cause],
  };
  const options: TikvErrorOptions = { cause: new Error("x"), context };
  const ts = timestampOf(1n, 2n);
  const key = bytes("k");
  const lock: LockWaitTimeoutErrorOptions = { key, lockTs: ts };
  const wait: DeadlockWait = { startTs: ts, waitsForTs: ts, key, resourceGroupTag: key };
  const deadlock: DeadlockErrorOptions = {
    ...lock,
    deadlockKey: key,
    deadlockKeyHash: 1n,
    waitChain: [wait],
  };
  const exists: KeyExistsErrorOptions = { key, value: key };
  const conflict: WriteConflictErrorOptions = {
    key,
    startTs: ts,
    conflictTs: ts,
    conflictCommitTs: ts,
    reason: "optimistic" satisfies WriteConflictReason,
  };
  const assertion: AssertionFailedErrorOptions = {
    key,
    startTs: ts,
    assertion: "exists",
    existingStartTs: ts,
    existingCommitTs: ts,
  };
  const tooOldOptions: SnapshotTooOldErrorOptions = { ts, safePoint: ts };
  const aborted: TxnAbortedErrorOptions = { startTs: ts };
  const outcome: WriteFate = { state: "rolled-back" };
  const undetermined: UndeterminedErrorOptions = {
    ...options,
    startTs: ts,
    primary: key,
    resolve: () => Promise.resolve(outcome),
  };
  const errors: Partial<Record<ErrorKind, TikvError>> = {
    "server-busy": new TikvError("server-busy", "a", options),
    "timeout": new TimeoutError("b", options),
    "undetermined": new UndeterminedError("c", undetermined),
    "write-conflict": new WriteConflictError("d", conflict),
    "deadlock": new DeadlockError("e", deadlock),
    "lock-wait-timeout": new LockWaitTimeoutError("f", lock),
    "txn-aborted": new TxnAbortedError("g", aborted),
    "snapshot-too-old": new SnapshotTooOldError("h", tooOldOptions),
    "key-exists": new KeyExistsError("i", exists),
    "assertion-failed": new AssertionFailedError("j", assertion),
  };
  const retryByKind: Partial<Record<string, RetryAdvice>> = {};
  for (const [kind, error] of Object.entries(errors)) {
    assert.ok(TikvError.is(error) && error instanceof Error);
    const tikvError: AnyTikvError = error;
    assert.deepEqual([tikvError.kind, typeof tikvError.toJSON()["message"]], [kind, "string"]);
    if (tikvError.kind === "write-conflict") assert.equal(tikvError.conflictTs, ts);
    if (tikvError.kind === "undetermined") {
      assert.deepEqual(await tikvError.resolve({ timeoutMs: 1 }), outcome);
    }
    retryByKind[kind] = tikvError.retry;
  }
  assert.deepEqual(errors["server-busy"]?.context, context);
  assert.deepEqual(retryByKind, {
    "server-busy": "call",
    "timeout": "call",
    "undetermined": "never",
    "write-conflict": "transaction",
    "deadlock": "transaction",
    "lock-wait-timeout": "never",
    "txn-aborted": "transaction",
    "snapshot-too-old": "transaction",
    "key-exists": "never",
    "assertion-failed": "never",
  });
});

test("KeyMap, KeySet and the key and timestamp helpers keep their behavior", () => {
  const map = new KeyMap<number>([["a", 1]]);
  assert.equal(map.set("b", 2).add("b", 3), false);
  const read: ReadonlyKeyMap<number> = map;
  assert.deepEqual([read.size, read.get("a"), read.has(bytes("b"))], [2, 1, true]);
  assert.deepEqual([...map.mapValues((value) => value + 1).values()], [2, 3]);
  assert.equal(map.mapDefined((value) => value > 1 ? value : undefined).size, 1);
  const visited: [number, Uint8Array][] = [];
  read.forEach((value, key) => visited.push([value, key]));
  assert.deepEqual(visited, [...map.entries()].map(([key, value]) => [value, key]));
  assert.deepEqual([...map.keys()], [...map].map(([key]) => key));
  assert.deepEqual([map.delete("a"), map.size], [true, 1]);
  map.clear();
  const set = new KeySet(["a"]);
  assert.deepEqual([set.add("b").size, set.has("a"), set.delete("a"), [...set], [...set.values()].length], [
    2,
    true,
    true,
    [bytes("b")],
    1,
  ]);
  set.clear();

  assert.ok(compareBytes(bytes("a"), bytes("b")) < 0);
  assert.deepEqual([keyAfter(bytes("a")), prefixEnd(bytes("a"))], [bytes("a\0"), bytes("b")]);
  const ts: Timestamp = timestampOf(5n, 7n);
  assert.deepEqual([physicalMsOf(ts), logicalOf(ts), ts], [5, 7, (5n << 18n) + 7n]);
  assert.match(VERSION, /^\d+\.\d+\.\d+/);
});

test("the extension types can be imported and implemented", async () => {
  const upper: PrefixKeyCodec<string> = {
    ordered: true,
    encode: (value) => bytes(value.toUpperCase()),
    decode: (encoded) => new TextDecoder().decode(encoded).toLowerCase(),
    rangeOfPrefix: (prefix): KeyRange => ({
      start: bytes(prefix.toUpperCase()),
      end: prefixEnd(bytes(prefix.toUpperCase())),
    }),
  };
  const key: KeyCodec<string> = upper;
  const value: Codec<string> = codec.utf8;
  const bound: BoundOf<typeof upper> = "a";
  const prefix: PrefixOf<typeof upper> = "a";
  const sampleValue: ValueOf<typeof upper> = "a";
  const argument: KeyArgument<Uint8Array> = "a";
  const input: KeyInput = argument;
  const ranges: RangeInput[] = [
    { prefix: input } satisfies PrefixInput,
    { start: input } satisfies BoundsInput,
  ];
  const region: RegionId = 1n;
  const store: StoreId = 1n;
  assert.deepEqual([key.ordered, bound, prefix, sampleValue, ranges.length, region, store], [
    true,
    "a",
    "a",
    "a",
    2,
    1n,
    1n,
  ]);

  const timers: Timer[] = [];
  const clock: Clock = {
    now: () => performance.now(),
    wallNow: () => 1_700_000_000_000,
    timer: (ms, callback) => {
      const id = setTimeout(callback, ms);
      const timer: Timer = { cancel: () => clearTimeout(id) };
      timers.push(timer);
      return timer;
    },
  };
  const random: Random = { next: () => 0.5 };
  const environment: Environment = { clock, random };
  await using cluster = await Playground.start({ environment });
  await using client = await connect(cluster, { environment });
  const view = client.raw.sub("", { key: upper, value });
  await view.put("ada", "1");
  const entries: Entry<string, string>[] = await view.scan({ prefix: "a" }).toArray();
  assert.deepEqual(entries, [{ key: "ada", value: "1" }]);
  const transport: Transport = cluster.connectOptions().transport;
  assert.equal(typeof transport.unary, "function");

  const command: Command<
    Parameters<typeof Kv.rawChecksum.encode>[0],
    ReturnType<typeof Kv.rawChecksum.decode>
  > = Kv.rawChecksum;
  const name: CommandName = command.name;
  const start: PlanStart<unknown, unknown> | undefined = undefined;
  const plan: Plan<unknown, number> | undefined = undefined;
  assert.deepEqual([name, start, plan], ["RawChecksum", undefined, undefined]);
});

test("the root entry point keeps its exports", () => {
  const names = Object.keys(tikv);
  const missing = [
    "AssertionFailedError",
    "DeadlockError",
    "KeyExistsError",
    "KeyMap",
    "KeySet",
    "Kv",
    "LockWaitTimeoutError",
    "ReadDetails",
    "SnapshotTooOldError",
    "TikvError",
    "TimeoutError",
    "TransactionDetails",
    "TxnAbortedError",
    "UndeterminedError",
    "VERSION",
    "WriteConflictError",
    "codec",
    "compareBytes",
    "connect",
    "keyAfter",
    "logicalOf",
    "physicalMsOf",
    "prefixEnd",
    "timestampOf",
  ].filter((name) => !names.includes(name));
  assert.deepEqual(missing, []);
});
