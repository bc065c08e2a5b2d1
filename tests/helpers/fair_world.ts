// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../src/async/time/deadline.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import type { TxnIdentity } from "../../src/txn/identity.ts";
import { Heartbeat } from "../../src/txn/heartbeat.ts";
import { MinCommitTs } from "../../src/txn/commit/limits.ts";
import { type HeldLock, PessimisticLocks } from "../../src/txn/pessimistic/pessimistic.ts";
import type { LockCallOptions, LockedKey } from "../../src/txn/pessimistic/pessimistic_request.ts";
import { openRecording, type RecordingClient, text } from "./lock_world.ts";
import type { TxnFixture } from "./txn_fixture.ts";

export interface PessimisticLocksFixture {
  readonly client: RecordingClient;
  readonly txn: TxnIdentity;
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
  const txn: TxnIdentity = {
    session,
    locks: resolver,
    startTs: await clock.run(session.oracle.timestamp(operation())),
    beganAt: clock.now(),
    context: undefined,
    writeContext: undefined,
    minCommitTs: new MinCommitTs(),
    outcome: () => Promise.reject(new Error("not in this test")),
    abandon: () => Promise.reject(new Error("not in this test")),
  };
  const heartbeat = new Heartbeat(txn);
  const held: string[] = [];
  const opened: PessimisticLocksFixture = {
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
        opened.onHeld(text(key) as string, lock);
      },
    }),
    operation,
    timestamp: () => clock.run(session.oracle.timestamp(operation())),
    lock: async (keys, options = {}) => {
      const targets = keys.map((key) => ({
        key: utf8Encode(key.replace("!", "")),
        shouldNotExist: key.startsWith("!"),
      }));
      return await clock.run(opened.locks.lock(targets, {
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
  return opened;
}
