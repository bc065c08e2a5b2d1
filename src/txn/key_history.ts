// SPDX-License-Identifier: Apache-2.0
// What a store has of one key: all of its versions, and the lock.

import { type MvccInfo, Op } from "../../gen/kvrpcpb_pb.ts";
import { withJsonWithin } from "../bytes/json_form.ts";
import { copyTree, toOwnBytes } from "../bytes/ownership.ts";
import { type KeyInput } from "../bytes/utf8.ts";
import { TikvError } from "../errors.ts";
import { checkCallOptions } from "../config/checks.ts";
import { sendToKey } from "../plan/dispatch.ts";
import { assertKeySize } from "../plan/key_size.ts";
import { serverError } from "../plan/server_error.ts";
import { runOperation } from "../plan/session.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import type { TxnSession } from "./session.ts";

/** An MVCC version of a key. */
export interface KeyVersion {
  /**
   * - `put`: it has written `value`.
   * - `delete`: it has removed the key.
   * - `lock`: it was committed with a lock of the key, and has not changed it.
   * - `rollback`: it was rolled back. Stores keep that for some transactions only.
   */
  readonly kind: "put" | "delete" | "lock" | "rollback";
  /** The transaction's start timestamp. */
  readonly startTs: Timestamp;
  /** The commit timestamp; undefined for a `rollback`. */
  readonly commitTs: Timestamp | undefined;
  /** The value of a `put`. */
  readonly value: Uint8Array | undefined;
}

/** A lock of a running or abandoned transaction. */
export interface KeyLock {
  /**
   * - `put`, `delete`: it is about to write `value`, or to remove the key.
   * - `lock`: it blocks other writers until its commit.
   * - `pessimistic`: it blocks other writers while it runs; nothing is written yet.
   * - `shared`: several may have locked the key to read it; this is one of them.
   */
  readonly kind: "put" | "delete" | "lock" | "pessimistic" | "shared";
  /** The transaction's start timestamp. */
  readonly startTs: Timestamp;
  /** The transaction's primary key; see {@linkcode Locks.endOf}. */
  readonly primary: Uint8Array;
  /** What a `put` is about to write. */
  readonly value: Uint8Array | undefined;
}

/** The MVCC history of a key; see {@linkcode Client.keyHistory}. */
export interface KeyHistory {
  /** Versions not yet removed by GC, newest first. */
  readonly versions: readonly KeyVersion[];
  /** The current lock on the key. */
  readonly lock: KeyLock | undefined;
}

/** What a history is read with. */
export interface KeyHistoryContext {
  readonly session: TxnSession;
  readonly defaults: CallOptions;
}

/** Asks the leader of the key's region for all that it has of it. */
export async function readKeyHistory(
  { session, defaults }: KeyHistoryContext,
  input: KeyInput,
  options?: CallOptions,
): Promise<KeyHistory> {
  checkCallOptions(options);
  const key = toOwnBytes(input);
  assertKeySize(session.settings, key);
  return await runOperation(session, { name: "keyHistory", options, defaults }, async (operation) => {
    const { routing } = session;
    const request = routing.sender.request(COMMANDS.MvccGetByKey, { key });
    const { error, info } = await sendToKey(routing, key, { request, operation });
    if (error !== "") throw serverError("MvccGetByKey", error);
    if (info === undefined) {
      throw new TikvError("protocol", "Cannot read the history: the response has no MVCC info");
    }
    return withJsonWithin(copyTree(historyOf(info)));
  });
}

function historyOf({ lock, writes, values }: MvccInfo): KeyHistory {
  // A short value is in the record of its version, a long one apart from it, by the start of the transaction.
  const long = new Map(values.map(({ startTs, value }) => [startTs, value]));
  const valueOf = ({ type, startTs, shortValue }: ValueRecord): Uint8Array | undefined => {
    if (type !== Op.Put) return undefined;
    return shortValue.length > 0 ? shortValue : long.get(startTs) ?? shortValue;
  };
  return {
    versions: writes.flatMap((write) => {
      const kind = kindOf(VERSIONS, write.type);
      const version: KeyVersion = {
        kind,
        startTs: write.startTs as Timestamp,
        commitTs: kind === "rollback" ? undefined : write.commitTs as Timestamp,
        value: valueOf(write),
      };
      // The rollback of a transaction that began when this one was committed has no place of its own.
      return write.hasOverlappedRollback ? [rollbackOf(write.commitTs), version] : [version];
    }),
    lock: lock && {
      kind: kindOf(LOCKS, lock.type),
      startTs: lock.startTs as Timestamp,
      primary: lock.primary,
      value: valueOf(lock),
    },
  };
}

interface ValueRecord {
  readonly type: Op;
  readonly startTs: bigint;
  readonly shortValue: Uint8Array;
}

function rollbackOf(startTs: bigint): KeyVersion {
  return { kind: "rollback", startTs: startTs as Timestamp, commitTs: undefined, value: undefined };
}

function kindOf<K>(kinds: ReadonlyMap<Op, K>, op: Op): K {
  const kind = kinds.get(op);
  if (kind !== undefined) return kind;
  throw new TikvError("protocol", `Cannot read the history: a record has the unknown type ${op}`);
}

// `MvccInfo::into_proto` in `src/storage/types.rs` of TiKV.
const VERSIONS: ReadonlyMap<Op, KeyVersion["kind"]> = new Map([
  [Op.Put, "put"],
  [Op.Del, "delete"],
  [Op.Lock, "lock"],
  [Op.Rollback, "rollback"],
]);
const LOCKS: ReadonlyMap<Op, KeyLock["kind"]> = new Map([
  [Op.Put, "put"],
  [Op.Del, "delete"],
  [Op.Lock, "lock"],
  [Op.PessimisticLock, "pessimistic"],
  [Op.SharedLock, "shared"],
]);
