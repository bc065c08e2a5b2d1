// SPDX-License-Identifier: Apache-2.0
// Fixtures for transaction tests: a playground on a manual clock, and clients with their internal layers
// exposed.

import { assemble, type ClientLayers } from "../../src/client/layers.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import { utf8Decode, utf8Encode } from "../../src/bytes/utf8.ts";
import { sendToKey } from "../../src/plan/dispatch.ts";
import { Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
import type { ClientOptions } from "../../src/config/client_options.ts";
import { COMMANDS } from "../../src/rpc/commands/table.ts";
import { resolveSettings } from "../../src/config/settings.ts";
import { ManualClock } from "../../src/testing/mod.ts";
import { Transactions } from "../../src/txn/transactions.ts";
import type { ClientEvent } from "../../src/observe/events.ts";
import type { PessimisticLockBody, PrewriteBody } from "../../src/rpc/commands/bodies.ts";
import type { Transaction } from "../../src/txn/mod.ts";
import type { TxnContext } from "../../src/txn/context.ts";
import { Heartbeat } from "../../src/txn/heartbeat.ts";
import { MinCommitTs } from "../../src/txn/commit/limits.ts";
import { type HeldLock, PessimisticLocks } from "../../src/txn/pessimistic/pessimistic.ts";
import type { LockCallOptions, LockedKey } from "../../src/txn/pessimistic/pessimistic_request.ts";

export interface TxnFixture extends AsyncDisposable {
  readonly cluster: Playground;
  readonly clock: ManualClock;
  open(options?: ClientOptions): Promise<{ parts: ClientLayers; txns: Transactions }>;
}

export async function startTxnFixture(options: PlaygroundOptions = {}): Promise<TxnFixture> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ stores: 3, dataMode: "txn", clock, seed: 1, ...options });
  const openClients: ClientLayers[] = [];
  return {
    cluster,
    clock,
    async open(clientOptions = {}): Promise<{ parts: ClientLayers; txns: Transactions }> {
      const { pd, transport, environment } = cluster.connectOptions();
      const settings = resolveSettings({ environment, ...clientOptions });
      const deadline = Deadline.after(clock, 10_000);
      const parts = await clock.run(assemble({ endpoints: pd, settings, transport }, deadline));
      openClients.push(parts);
      return { parts, txns: new Transactions(parts.txn(), {}) };
    },
    async [Symbol.asyncDispose](): Promise<void> {
      for (const parts of openClients) await clock.run(parts.close());
      await cluster.close();
    },
  };
}

/** Returns all locked keys in key order. */
export async function lockedKeys(
  { clock }: Pick<TxnFixture, "clock">,
  parts: ClientLayers,
  maxVersion: bigint = 0xffff_ffff_ffff_ffffn,
): Promise<string[]> {
  const { session } = parts.txn();
  const { routing, settings } = session;
  const { environment, observe: observer } = settings;
  const deadline = Deadline.after(clock, 60_000);
  const operation = new Operation("test", { deadline, environment, observer });
  const keys: string[] = [];
  let start: Uint8Array = new Uint8Array(0);
  do {
    const region = await clock.run(routing.regions.locate(start, operation));
    const request = routing.sender.request(COMMANDS.KvScanLock, {
      maxVersion,
      startKey: region.start,
      endKey: region.end,
      limit: 1_000,
    });
    const response = await clock.run(sendToKey(routing, region.start, { request, operation }));
    keys.push(...response.locks.map(({ key }) => utf8Decode(key)));
    start = region.end;
  } while (start.length > 0);
  return keys;
}

/** One attempt of a request. */
export interface SentAttempt {
  readonly method: string;
  readonly body: unknown;
}

interface Bodies {
  readonly KvPessimisticLock: PessimisticLockBody;
  readonly KVPessimisticRollback: {
    readonly startVersion: bigint;
    readonly forUpdateTs: bigint;
    readonly keys: readonly Uint8Array[];
  };
  readonly KvPrewrite: PrewriteBody;
  readonly KvTxnHeartBeat: {
    readonly primaryLock: Uint8Array;
    readonly startVersion: bigint;
    readonly adviseLockTtl: bigint;
  };
}

/** A client that records its store requests and events. */
export interface RecordingClient {
  readonly parts: ClientLayers;
  readonly txns: Transactions;
  readonly events: ClientEvent[];
  readonly sent: SentAttempt[];
  bodies<M extends keyof Bodies>(method: M): Bodies[M][];
}

export async function openRecording(
  fixture: TxnFixture,
  options: ClientOptions = {},
): Promise<RecordingClient> {
  const sent: SentAttempt[] = [];
  const events: ClientEvent[] = [];
  const client = await fixture.open({
    observe: (event) => events.push(event),
    ...options,
    interceptors: [(call, next) => {
      sent.push({ method: call.method, body: call.request });
      return next(call);
    }, ...options.interceptors ?? []],
  });
  return {
    ...client,
    events,
    sent,
    bodies: (method) => sent.filter((attempt) => attempt.method === method).map(({ body }) => body as never),
  };
}

/** Starts a playground with one recording client. */
export async function startRecording(
  options?: PlaygroundOptions,
): Promise<TxnFixture & { client: RecordingClient }> {
  const fixture = await startTxnFixture(options);
  return { ...fixture, client: await openRecording(fixture) };
}

/** Commits the entries in a separate transaction. */
export async function seed(
  { clock }: TxnFixture,
  { txns }: Pick<RecordingClient, "txns">,
  entries: Readonly<Record<string, string>>,
): Promise<void> {
  await clock.run(txns.run((txn) => {
    for (const [key, value] of Object.entries(entries)) txn.put(key, value);
  }));
  await clock.advance(100);
}

/** Reads a key in a new transaction. */
export async function valueOf(
  { clock }: TxnFixture,
  { txns }: Pick<RecordingClient, "txns">,
  key: string,
): Promise<string | undefined> {
  return text(await clock.run(txns.run((txn) => txn.get(key))));
}

export function begin(
  { clock }: TxnFixture,
  { txns }: Pick<RecordingClient, "txns">,
  options: Parameters<Transactions["begin"]>[0] = {},
): Promise<Transaction> {
  return clock.run(txns.begin({ mode: "pessimistic", ...options }));
}

/** Returns the locks in the regions of the given keys as `key@startTs`, one per holder of a shared lock. */
export async function locksIn(
  { clock }: TxnFixture,
  { parts }: Pick<RecordingClient, "parts">,
  regionKeys: readonly string[] = ["a"],
): Promise<string[]> {
  const { session } = parts.txn();
  const found: string[] = [];
  for (const key of regionKeys) {
    const operation = new Operation("test", {
      deadline: Deadline.after(clock, 10_000),
      environment: session.settings.environment,
    });
    const request = session.routing.sender.request(COMMANDS.KvScanLock, {
      maxVersion: await clock.run(session.oracle.timestamp(operation)),
      startKey: new Uint8Array(),
      endKey: new Uint8Array(),
      limit: 100,
    } as never);
    const response = await clock.run(
      sendToKey(session.routing, utf8Encode(key), { request, operation }),
    );
    for (const lock of response.locks) {
      const holders = lock.sharedLockInfos.length > 0 ? lock.sharedLockInfos : [lock];
      for (const holder of holders) found.push(`${utf8Decode(lock.key)}@${holder.lockVersion}`);
    }
  }
  return found;
}

export function text(bytes: Uint8Array | undefined): string | undefined {
  return bytes === undefined ? undefined : utf8Decode(bytes);
}

export function keysOf({ mutations }: PessimisticLockBody): string[] {
  return mutations.map(({ key }) => utf8Decode(key));
}

export interface PessimisticLocksFixture {
  readonly client: RecordingClient;
  readonly txn: TxnContext;
  readonly locks: PessimisticLocks;
  readonly heartbeat: Heartbeat;
  /** Keys reported through `onHeld`, in order. */
  readonly held: string[];
  onHeld: (key: string, lock: HeldLock) => void;
  operation(timeoutMs?: number): Operation;
  timestamp(): Promise<bigint>;
  /** Locks keys. A `!` prefix asserts that the key does not exist. */
  lock(keys: readonly string[], options?: Partial<LockCallOptions>): Promise<LockedKey[]>;
  /** Advances the clock by `ms` and returns the primary key of each TxnHeartBeat sent. */
  heartbeats(ms: number): Promise<(string | undefined)[]>;
}

export async function openLocks(fixture: TxnFixture): Promise<PessimisticLocksFixture> {
  const { clock } = fixture;
  const client = await openRecording(fixture);
  const { session, locks: resolver } = client.parts.txn();
  const { environment } = session.settings;
  const operation = (timeoutMs = 10_000): Operation =>
    new Operation("test", { deadline: Deadline.after(clock, timeoutMs), environment });
  const txn: TxnContext = {
    session,
    locks: resolver,
    startTs: await clock.run(session.oracle.timestamp(operation())),
    beganAt: clock.now(),
    context: undefined,
    writeContext: undefined,
    minCommitTs: new MinCommitTs(),
    resolveOutcome: () => Promise.reject(new Error("not in this test")),
    forceOutcome: () => Promise.reject(new Error("not in this test")),
  };
  const heartbeat = new Heartbeat(txn);
  const held: string[] = [];
  const locksFixture: PessimisticLocksFixture = {
    client,
    txn,
    heartbeat,
    held,
    onHeld: () => {},
    locks: new PessimisticLocks({
      txn,
      heartbeat,
      onHeld: (key, lock) => {
        held.push(text(key) as string);
        locksFixture.onHeld(text(key) as string, lock);
      },
    }),
    operation,
    timestamp: () => clock.run(session.oracle.timestamp(operation())),
    lock: async (keys, options = {}) => {
      const targets = keys.map((key) => ({
        key: utf8Encode(key.replace("!", "")),
        shouldNotExist: key.startsWith("!"),
      }));
      return await clock.run(locksFixture.locks.lock(targets, {
        waitMs: 0,
        returnsValues: false,
        checksExistence: true,
        locksOnlyIfExists: false,
        isShared: false,
        isFair: true,
        ...options,
      }, operation()));
    },
    heartbeats: async (ms) => {
      const before = client.bodies("KvTxnHeartBeat").length;
      await clock.advance(ms);
      return client.bodies("KvTxnHeartBeat").slice(before).map(({ primaryLock }) => text(primaryLock));
    },
  };
  return locksFixture;
}
