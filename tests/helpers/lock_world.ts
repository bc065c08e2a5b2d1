// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../src/async/time/deadline.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import { utf8Decode, utf8Encode } from "../../src/bytes/utf8.ts";
import type { ClientLayers } from "../../src/client/layers.ts";
import type { ClientOptions } from "../../src/config/client_options.ts";
import type { ClientEvent } from "../../src/observe/events.ts";
import { sendToKey } from "../../src/plan/dispatch.ts";
import type { PlaygroundOptions } from "../../src/playground/mod.ts";
import type { PessimisticLockBody, PrewriteBody } from "../../src/rpc/commands/bodies.ts";
import { COMMANDS } from "../../src/rpc/commands/table.ts";
import type { Transactions } from "../../src/txn/transactions.ts";
import type { Transaction } from "../../src/txn/mod.ts";
import { startTxnFixture, type TxnFixture } from "./txn_fixture.ts";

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
  const opened = await fixture.open({
    observe: (event) => events.push(event),
    ...options,
    interceptors: [(call, next) => {
      sent.push({ method: call.method, body: call.request });
      return next(call);
    }, ...options.interceptors ?? []],
  });
  return {
    ...opened,
    events,
    sent,
    bodies: (method) => sent.filter((one) => one.method === method).map(({ body }) => body as never),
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
  regionsOf: readonly string[] = ["a"],
): Promise<string[]> {
  const { session } = parts.txn();
  const found: string[] = [];
  for (const key of regionsOf) {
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
    const reply = await clock.run(
      sendToKey(session.routing, utf8Encode(key), { request, operation }),
    );
    for (const lock of reply.locks) {
      const all = lock.sharedLockInfos.length > 0 ? lock.sharedLockInfos : [lock];
      for (const one of all) found.push(`${utf8Decode(lock.key)}@${one.lockVersion}`);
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
