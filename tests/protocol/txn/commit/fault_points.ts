// SPDX-License-Identifier: Apache-2.0
// Runs one fault point: a client crashes after one request of its commit, a cluster event occurs before
// another, and later clients verify the result.

import assert from "node:assert/strict";
import { fault, type FaultEffect } from "../../../../src/playground/mod.ts";
import { UndeterminedError } from "../../../../src/errors.ts";
import type { BeginOptions } from "../../../../src/txn/transaction/options.ts";
import type { Transactions } from "../../../../src/txn/transactions.ts";
import type { Transaction } from "../../../../src/txn/transaction/api.ts";
import { utf8Decode } from "../../../../src/bytes/utf8.ts";
import type { ClientLayers } from "../../../../src/client/layers.ts";
import { lockedKeys, startTxnFixture, type TxnFixture } from "../../../helpers/txn_fixture.ts";

const ALL_KEYS = ["a", "b", "m", "y", "z"];
const OLD_VALUE = "old";
const NEW_VALUE = "new";
const CONTENDER_VALUE = "rival";
const RESOLVER_VALUE = "helper";

/** Commit paths under test. */
export const COMMIT_PROTOCOLS: Readonly<
  Record<string, { readonly keys: readonly string[]; readonly options: BeginOptions }>
> = {
  "optimistic 2PC": { keys: ALL_KEYS, options: { commit: "2pc" } },
  "optimistic async commit": { keys: ALL_KEYS, options: { commit: "async" } },
  "optimistic 1PC": { keys: ["a", "b"], options: { commit: "1pc" } },
  "optimistic auto commit path": { keys: ["a", "b"], options: {} },
  "pipelined": { keys: ALL_KEYS, options: { pipelined: { flushBytes: 1 } } },
  "pessimistic 2PC": { keys: ALL_KEYS, options: { commit: "2pc", mode: "pessimistic" } },
  "pessimistic async commit": { keys: ALL_KEYS, options: { commit: "async", mode: "pessimistic" } },
  "pessimistic 1PC": { keys: ["a", "b"], options: { commit: "1pc", mode: "pessimistic" } },
};

interface EventContext {
  readonly fixture: TxnFixture;
  /** Starts a competing transaction in the background. */
  readonly startContender: (mode: "optimistic" | "pessimistic") => Promise<void>;
}

/** A cluster action (`act`) and a fault on the request (`effect`), applied just before it is sent. */
interface FaultEvent {
  /** Also runs if the client crashes at this request. */
  readonly act?: ((context: EventContext) => Promise<void>) | undefined;
  readonly effect?: FaultEffect | undefined;
}

const startContender = ({ startContender }: EventContext): Promise<void> => startContender("optimistic");

export const EVENTS = {
  "nothing": {},
  "split": { act: ({ fixture }) => fixture.cluster.split("b") },
  "merge": { act: ({ fixture }) => fixture.cluster.merge("m") },
  "leader-move": { act: ({ fixture }) => moveLeaders(fixture) },
  "store-stop": {
    act: ({ fixture: { cluster } }) => cluster.stopStore(cluster.regionOf("a").leader?.storeId ?? 1n),
  },
  "lost-locks": {
    act: ({ fixture }) => {
      for (const key of ["a", "z"]) fixture.cluster.losePessimisticLocks(key);
      return moveLeaders(fixture);
    },
  },
  "rival": { act: startContender },
  "locking-rival": { act: ({ startContender }) => startContender("pessimistic") },
  "lost-response": { effect: fault.dropResponse() },
  "lost-request": { effect: fault.dropRequest() },
  // The store applies the request but returns a region error.
  "stale-executed": { effect: fault.staleCommand({ isExecuted: true }) },
  "gone-executed": { effect: fault.regionNotFound({ isExecuted: true }) },
  "stale-executed-rival": { act: startContender, effect: fault.staleCommand({ isExecuted: true }) },
  "cut": { effect: fault.resetConnection() },
  "cut-executed": { effect: fault.resetConnection({ isExecuted: true }) },
  "twice": { effect: fault.duplicate() },
  // The request arrives after all timeouts and TTLs have expired.
  "late": { effect: fault.delay(45_000) },
  // The competing transaction resolves the locks before the request is retried or arrives.
  "lost-response-rival": { act: startContender, effect: fault.dropResponse() },
  "lost-request-rival": { act: startContender, effect: fault.dropRequest() },
  "late-rival": { act: startContender, effect: fault.delay(4_000) },
  // The region changes before the retry.
  "lost-response-split": {
    act: ({ fixture }) => runBeforeRetry(fixture, () => fixture.cluster.split("b")),
    effect: fault.dropResponse(),
  },
  // The regions have no leader until after the commit times out.
  "lost-response-leaderless": {
    act: ({ fixture }) => {
      const keys = ["a", "z"];
      fixture.clock.timer(
        LEADERLESS_MS,
        () => keys.forEach((key) => void fixture.cluster.transferLeader(key)),
      );
      return runBeforeRetry(fixture, async () => {
        for (const key of keys) await fixture.cluster.dropLeader(key);
      });
    },
    effect: fault.dropResponse(),
  },
  "lost-response-merge": {
    act: ({ fixture }) => runBeforeRetry(fixture, () => fixture.cluster.merge("m")),
    effect: fault.dropResponse(),
  },
} as const satisfies Readonly<Record<string, FaultEvent>>;

export type EventName = keyof typeof EVENTS;

/** The operation of the second client, which may crash too. */
export type ResolverKind = "reads" | "writes" | "locks";

export interface FaultPoint {
  readonly path: string;
  /** The client crashes after this many requests; `Infinity` means never. */
  readonly crashesAfter: number;
  readonly event: EventName;
  /** Zero-based index of the request that the event precedes. */
  readonly eventAt: number;
  /** A second client that resolves the locks, and crashes after `crashesAfter` requests. */
  readonly resolver?: { readonly kind: ResolverKind; readonly crashesAfter: number } | undefined;
}

export interface FaultPointResult {
  /** Requests that the client attempted, including after the crash. */
  readonly requests: number;
  readonly resolverRequests: number;
  /** The outcome reported to the client. */
  readonly outcome: Outcome;
  /** Whether the first reader saw the writes. */
  readonly isCommitted: boolean;
}

export type Outcome = "open" | "committed" | "failed" | "undetermined";

/** A client that can crash: afterwards it neither sends nor receives. */
class CrashableClient {
  readonly txns: Transactions;
  readonly parts: ClientLayers;
  /** Requests attempted, including after the crash. */
  requests = 0;
  crashesAfter = Infinity;
  isArmed = false;
  beforeRequest: (requestIndex: number, method: string) => Promise<void> = () => Promise.resolve();
  readonly crashed: Promise<void>;
  #crash: () => void = () => {};
  readonly #neverSettles = new Promise<never>(() => {});

  private constructor(client: { readonly parts: ClientLayers; readonly txns: Transactions }) {
    this.parts = client.parts;
    this.txns = client.txns;
    this.crashed = new Promise((resolve) => this.#crash = resolve);
  }

  static async open(fixture: TxnFixture): Promise<CrashableClient> {
    const self: { crashable?: CrashableClient } = {};
    const client = await fixture.open({
      interceptors: [async (call, next) => {
        const { crashable } = self;
        if (crashable === undefined || !crashable.isArmed) return await next(call);
        return await crashable.#send(call.method, () => next(call));
      }],
    });
    return self.crashable = new CrashableClient(client);
  }

  async #send(method: string, send: () => Promise<unknown>): Promise<unknown> {
    // BroadcastTxnStatus is only a hint, so it is not a crash point.
    if (method === "BroadcastTxnStatus" && this.requests <= this.crashesAfter) return await send();
    const requestIndex = this.requests++;
    if (requestIndex <= this.crashesAfter) await this.beforeRequest(requestIndex, method);
    if (requestIndex >= this.crashesAfter) {
      this.#crash();
      return await this.#neverSettles;
    }
    const response = await send();
    return this.requests > this.crashesAfter ? await this.#neverSettles : response;
  }
}

/** Runs one fault point and verifies what each client observed. */
export async function runFaultPoint(point: FaultPoint): Promise<FaultPointResult> {
  const { keys, options } = pathOf(point);
  await using fixture = await startTxnFixture({ splitKeys: ["m"] });
  const { clock, cluster } = fixture;
  const reader = await fixture.open({ timeoutMs: 60_000 });
  await clock.run(reader.txns.run((txn) => putAll(txn, keys, OLD_VALUE)));
  const contender = new ContendingTxn(
    isContentionEvent(point.event) ? await fixture.open({ timeoutMs: 60_000 }) : reader,
    keys,
  );
  const writer = await CrashableClient.open(fixture);
  const resolver = point.resolver === undefined ? undefined : await CrashableClient.open(fixture);

  // Warms the connections and region cache, so that only the commit's requests are counted.
  const backgroundTasks: Promise<void>[] = [];
  const txn = await clock.run(
    writer.txns.begin({ ...options, onBackground: ({ done }) => void backgroundTasks.push(done) }),
  );
  for (const key of keys) assert.equal(utf8Decode(await clock.run(txn.get(key)) ?? empty), OLD_VALUE);
  const faultEvent: FaultEvent = EVENTS[point.event];
  writer.beforeRequest = async (requestIndex, method) => {
    if (requestIndex !== point.eventAt) return;
    await faultEvent.act?.({ fixture, startContender: (mode) => contender.start(fixture, mode) });
    if (faultEvent.effect !== undefined && requestIndex < point.crashesAfter) {
      cluster.faults.add({ method, times: 1 }, faultEvent.effect);
    }
  };
  writer.crashesAfter = point.crashesAfter;
  writer.isArmed = true;
  const [first = "", ...others] = keys;
  txn.put(first, NEW_VALUE);
  // Starts the first flush of a pipelined transaction; the commit does the second.
  await clock.run(txn.ready());
  putAll(txn, others, NEW_VALUE);
  const end: { state: Outcome; commitTs?: bigint | undefined; error?: unknown } = { state: "open" };
  const startedAt = clock.now();
  const commitPromise = txn.commit().then(({ commitTs }) => {
    end.state = "committed";
    end.commitTs = commitTs;
  }, (error) => {
    end.state = error.kind === "undetermined" ? "undetermined" : "failed";
    end.error = error;
  });
  await clock.run(Promise.race([commitPromise, writer.crashed]), COMMIT_TIMEOUT_MS);
  if (end.state !== "open") {
    await clock.run(Promise.race([Promise.all(backgroundTasks), writer.crashed]), 60_000);
  }
  const hasCrashed = writer.requests > point.crashesAfter;
  const diagnostics: Record<string, unknown> = { point: JSON.stringify(point) };
  const describe = (text: string): string =>
    `${text}: ${JSON.stringify({ ...diagnostics, end: end.state, contender: contender.outcome })}`;

  if (!hasCrashed) {
    assert.notEqual(end.state, "open", describe("the commit does not end"));
    if (TRANSIENT_FAULTS.has(point.event)) {
      assert.equal(end.state, "committed", describe(`it fails: ${end.error}`));
    }
    const isConflict = (end.error as { kind?: string } | undefined)?.kind === "write-conflict";
    if (contender.isStarted && faultEvent.effect === undefined) {
      assert.ok(end.state === "committed" || isConflict, describe(`it fails for no reason: ${end.error}`));
    }
  }
  if (resolver !== undefined && point.resolver !== undefined) {
    await runResolver(fixture, { resolver, keys, ...point.resolver });
  }

  // Sampled before a reader resolves any lock. Skipped if a competing transaction may still be running.
  const locksBefore = hasCrashed || contender.isStarted ? undefined : await lockedKeys(fixture, reader.parts);

  // A new reader must see one outcome within a bounded time.
  const readAt = clock.now();
  const firstRead = await clock.run(readOneByOne(reader.txns, keys), 120_000);
  const readMs = clock.now() - readAt;
  diagnostics.seen = firstRead.values;
  diagnostics.readMs = readMs;
  diagnostics.commitMs = readAt - startedAt;
  const boundMs = maxBlockedMs(point);
  assert.ok(readMs <= boundMs, describe(`a reader waits for longer than ${boundMs} ms`));
  const expectation = { keys, end, contender, mayBeResolverValue: point.resolver !== undefined };

  // The outcome must not change when delayed requests arrive, or depend on the kind of read.
  await clock.advance(70_000);
  if (contender.isStarted) await clock.run(contender.done, 120_000);
  assert.notEqual(end.state, "open", describe("the commit never ends"));
  const secondRead = await clock.run(readOneByOne(reader.txns, keys), 120_000);
  diagnostics.later = secondRead.values;
  assertAtomic(firstRead, expectation, describe);
  assertAtomic(secondRead, expectation, describe);
  if (!contender.isStarted) {
    assert.deepEqual(secondRead.values, firstRead.values, describe("the outcome changed"));
  }
  assert.deepEqual(
    await clock.run(readInBatch(reader.txns, keys), 60_000),
    secondRead.values,
    describe("reads differ"),
  );

  // A definite outcome leaves no locks, not even pessimistic ones that readers ignore.
  if (!hasCrashed && resolver === undefined && end.state !== "undetermined" && point.event !== "late") {
    assert.deepEqual(locksBefore ?? await lockedKeys(fixture, reader.parts), [], describe("locks are left"));
  }

  // `resolve()` must agree with what readers see.
  if (end.error instanceof UndeterminedError) {
    writer.isArmed = false;
    const outcome = await clock.run(end.error.resolve({ timeoutMs: 60_000 }));
    diagnostics.outcome = outcome.state;
    const isVisible = secondRead.values.includes(NEW_VALUE);
    if (!contender.hasCommitted && point.resolver === undefined) {
      assert.equal(
        outcome.state,
        isVisible ? "committed" : "rolled-back",
        describe("resolve() disagrees with readers"),
      );
    }
  }

  // A new writer must succeed and leave no locks.
  const writeAt = clock.now();
  await clock.run(reader.txns.run((next) => putAll(next, keys, OLD_VALUE), { timeoutMs: 60_000 }), 120_000);
  assert.ok(clock.now() - writeAt <= boundMs, describe(`a writer waits for ${clock.now() - writeAt} ms`));
  await clock.advance(1_000);
  assert.deepEqual(await lockedKeys(fixture, reader.parts), [], describe("locks are left in the end"));
  assert.deepEqual(cluster.crashes, [], describe("a store crashed"));
  return {
    requests: writer.requests,
    resolverRequests: resolver?.requests ?? 0,
    outcome: end.state,
    isCommitted: firstRead.values.includes(NEW_VALUE),
  };
}

/** A competing transaction that writes some of the same keys. */
class ContendingTxn {
  readonly keys: readonly string[];
  readonly #client: { readonly txns: Transactions };
  done: Promise<void> = Promise.resolve();
  isStarted = false;
  outcome: Outcome = "open";
  startTs: bigint | undefined;
  commitTs: bigint | undefined;
  mode: "optimistic" | "pessimistic" = "optimistic";

  constructor(client: { readonly txns: Transactions }, keys: readonly string[]) {
    this.#client = client;
    this.keys = keys.filter((key) => key === "b" || key === "y");
  }

  get hasCommitted(): boolean {
    return this.outcome === "committed";
  }

  /** Resolves when the transaction finishes, or after 20 ms if it is blocked. */
  async start(fixture: TxnFixture, mode: "optimistic" | "pessimistic"): Promise<void> {
    this.isStarted = true;
    this.mode = mode;
    this.done = this.#run(mode);
    await Promise.race([this.done, new Promise<void>((resolve) => fixture.clock.timer(20, resolve))]);
  }

  async #run(mode: "optimistic" | "pessimistic"): Promise<void> {
    const txn = await this.#client.txns.begin({ mode, commit: "2pc" });
    this.startTs = txn.startTs;
    try {
      if (mode === "pessimistic") await txn.lock(this.keys);
      putAll(txn, this.keys, CONTENDER_VALUE);
      this.commitTs = (await txn.commit()).commitTs;
      this.outcome = "committed";
    } catch (error) {
      await txn.rollback().catch(() => {});
      this.outcome = (error as { kind?: string }).kind === "undetermined" ? "undetermined" : "failed";
    }
  }
}

/** The values read at `ts`. */
interface ReadResult {
  readonly ts: bigint;
  readonly values: readonly string[];
}

interface Expectation {
  readonly keys: readonly string[];
  readonly end: { readonly state: Outcome; readonly commitTs?: bigint | undefined };
  readonly contender: ContendingTxn;
  readonly mayBeResolverValue: boolean;
}

/** Asserts atomicity, and that the outcome reported to the client matches the data. */
function assertAtomic(
  { values, ts }: ReadResult,
  { keys, end, contender, mayBeResolverValue }: Expectation,
  describe: (text: string) => string,
): void {
  const uncontestedValues = new Set<string | undefined>();
  const contestedValues = new Set<string | undefined>();
  keys.forEach((key, index) =>
    (contender.keys.includes(key) ? contestedValues : uncontestedValues).add(values[index])
  );
  assert.equal(uncontestedValues.size, 1, describe("half a transaction"));
  assert.equal(contestedValues.size, 1, describe("contested keys disagree"));
  const [value] = uncontestedValues;
  const [contestedValue] = contestedValues;
  if (end.state === "committed") {
    assert.ok(
      value === NEW_VALUE || (mayBeResolverValue && value === RESOLVER_VALUE),
      describe("a commit is lost"),
    );
  }
  if (end.state === "failed") {
    assert.ok(
      value === OLD_VALUE || (mayBeResolverValue && value === RESOLVER_VALUE),
      describe("a failure was committed"),
    );
  }
  const { startTs = 0n, commitTs = ts + 1n, mode } = contender;
  assert.equal(
    contestedValue,
    commitTs <= ts ? CONTENDER_VALUE : value,
    describe("the writes of a rival are lost, or seen too soon"),
  );
  // Overlapping writers cannot both commit unless the later one is pessimistic. A transaction whose startTs
  // equals a commitTs sees that commit.
  if (contender.hasCommitted && mode === "optimistic" && end.commitTs !== undefined) {
    assert.ok(startTs >= end.commitTs, describe("two writers of one key have overlapped"));
  }
}

/** Runs the second client until it finishes or crashes. */
async function runResolver(
  { clock }: TxnFixture,
  { resolver, kind, keys, crashesAfter }: {
    readonly resolver: CrashableClient;
    readonly kind: ResolverKind;
    readonly keys: readonly string[];
    readonly crashesAfter: number;
  },
): Promise<void> {
  resolver.crashesAfter = crashesAfter;
  resolver.isArmed = true;
  const work = (async () => {
    const mode = kind === "locks" ? "pessimistic" : "optimistic";
    const txn = await resolver.txns.begin({ mode, commit: "2pc", timeoutMs: 60_000 });
    if (kind === "reads") await txn.batchGet(keys, { timeoutMs: 60_000 });
    else {
      if (kind === "locks") await txn.lock(keys, { timeoutMs: 60_000 });
      putAll(txn, keys, RESOLVER_VALUE);
      await txn.commit({ timeoutMs: 60_000 });
    }
  })();
  await clock.run(Promise.race([work.catch(() => {}), resolver.crashed]), 120_000);
  // The second client's background tasks may still reach the crash point.
  await clock.run(
    Promise.race([resolver.crashed, new Promise<void>((resolve) => clock.timer(100, resolve))]),
  );
}

function pathOf({ path }: FaultPoint): { readonly keys: readonly string[]; readonly options: BeginOptions } {
  const lookupResult = COMMIT_PROTOCOLS[path];
  if (lookupResult === undefined) throw new RangeError(`Cannot run "${path}": there is no such path`);
  return lookupResult;
}

/** Returns the maximum time that a client may be blocked: the lock TTL plus any time without a leader. */
function maxBlockedMs({ path, resolver, event }: FaultPoint): number {
  const { mode, pipelined } = pathOf({ path } as FaultPoint).options;
  // Pessimistic and pipelined transactions send heartbeats and have a longer TTL.
  const isPessimistic = mode === "pessimistic" || pipelined !== undefined ||
    resolver?.kind === "locks" || event === "locking-rival";
  const leaderlessMs = event === "lost-response-leaderless" ? LEADERLESS_MS : 0;
  return (isPessimistic ? 20_000 : 3_000) + leaderlessMs + SLACK_MS;
}

function isContentionEvent(event: EventName): boolean {
  return event.endsWith("rival");
}

/** Runs `work` while the client waits for the lost response (5 s). */
function runBeforeRetry({ clock }: TxnFixture, work: () => Promise<void>): Promise<void> {
  clock.timer(1_000, () => void work());
  return Promise.resolve();
}

async function moveLeaders({ cluster }: TxnFixture): Promise<void> {
  await cluster.transferLeader("a");
  await cluster.transferLeader("z");
}

function putAll(txn: Transaction, keys: readonly string[], value: string): void {
  for (const key of keys) txn.put(key, value);
}

async function readOneByOne(txns: Transactions, keys: readonly string[]): Promise<ReadResult> {
  const txn = await txns.begin();
  const values: string[] = [];
  for (const key of keys) values.push(utf8Decode(await txn.get(key) ?? empty));
  await txn.rollback();
  return { ts: txn.startTs, values };
}

async function readInBatch(txns: Transactions, keys: readonly string[]): Promise<string[]> {
  const txn = await txns.begin();
  const lookupResult = await txn.batchGet(keys);
  const values = keys.map((key) => utf8Decode(lookupResult.get(key) ?? empty));
  const scanned: string[] = [];
  for await (const { value } of txn.scan({ start: "a" })) scanned.push(utf8Decode(value));
  assert.deepEqual(scanned, values, "a scan and a batch see the same");
  await txn.rollback();
  return values;
}

/**
 * Faults that involve no competing transaction and end before the commit timeout, so the commit must succeed.
 */
const TRANSIENT_FAULTS: ReadonlySet<EventName> = new Set<EventName>([
  "nothing",
  "split",
  "merge",
  "leader-move",
  "store-stop",
  "lost-response",
  "lost-request",
  "cut",
  "cut-executed",
  "twice",
  "lost-response-split",
  "lost-response-merge",
]);

const empty = new Uint8Array(0);
/** The commit timeout plus time for cleanup. */
const COMMIT_TIMEOUT_MS = 30_000;
const SLACK_MS = 2_000;
const LEADERLESS_MS = 25_000;
