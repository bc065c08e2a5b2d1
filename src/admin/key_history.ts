// SPDX-License-Identifier: Apache-2.0
// Reads the MVCC versions and the lock of one key.

import { type MvccInfo, Op } from "../../gen/kvrpcpb_pb.ts";
import { attachToJsonDeep } from "../bytes/json_form.ts";
import { deepCopy, toBytesCopy } from "../bytes/ownership.ts";
import { type KeyInput } from "../bytes/utf8.ts";
import { TikvError } from "../errors.ts";
import { checkCallOptions } from "../config/checks.ts";
import { sendToKey } from "../plan/dispatch.ts";
import { assertKeySize } from "../plan/size_limits.ts";
import { serverError } from "../plan/server_error.ts";
import { runOperation } from "../observe/lifecycle.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import type { AdminContext } from "./context.ts";

/** An MVCC version of a key. */
export interface KeyVersion {
  /**
   * - `put`: the transaction wrote `value`.
   * - `delete`: it deleted the key.
   * - `lock`: it committed a lock on the key without changing it.
   * - `rollback`: it was rolled back. TiKV keeps only some rollback records.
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
   * - `put`, `delete`: a prewritten value or deletion.
   * - `lock`: a prewritten lock that does not change the key.
   * - `pessimistic`: a pessimistic lock; nothing is prewritten yet.
   * - `shared`: one of the share-mode locks on the key.
   */
  readonly kind: "put" | "delete" | "lock" | "pessimistic" | "shared";
  /** The transaction's start timestamp. */
  readonly startTs: Timestamp;
  /** The transaction's primary key; see {@linkcode Locks.outcome}. */
  readonly primary: Uint8Array;
  /** The prewritten value of a `put`. */
  readonly value: Uint8Array | undefined;
}

/** The MVCC history of a key; see {@linkcode Client.keyHistory}. */
export interface KeyHistory {
  /** Versions not yet removed by GC, newest first. */
  readonly versions: readonly KeyVersion[];
  /** The current lock on the key. */
  readonly lock: KeyLock | undefined;
}

/** Sends MvccGetByKey to the leader of the key's region. */
export async function readKeyHistory(
  { session, defaults }: AdminContext,
  input: KeyInput,
  options?: CallOptions,
): Promise<KeyHistory> {
  checkCallOptions(options);
  const key = toBytesCopy(input);
  assertKeySize(session.settings, key);
  return await runOperation(session, { name: "keyHistory", options, defaults }, async (operation) => {
    const { routing } = session;
    const request = routing.sender.request(COMMANDS.MvccGetByKey, { key });
    const { error, info } = await sendToKey(routing, key, { request, operation });
    if (error !== "") throw serverError("MvccGetByKey", error);
    if (info === undefined) {
      throw new TikvError("protocol", "Cannot read the history: the response has no MVCC info");
    }
    return attachToJsonDeep(deepCopy(toKeyHistory(info)));
  });
}

function toKeyHistory({ lock, writes, values }: MvccInfo): KeyHistory {
  // Short values are inlined in the write or lock record; long ones are in the default CF, keyed by startTs.
  const longValues = new Map(values.map(({ startTs, value }) => [startTs, value]));
  const valueOf = ({ type, startTs, shortValue }: ValueRecord): Uint8Array | undefined => {
    if (type !== Op.Put) return undefined;
    return shortValue.length > 0 ? shortValue : longValues.get(startTs) ?? shortValue;
  };
  return {
    versions: writes.flatMap((write) => {
      const kind = kindOf(VERSION_KINDS, write.type);
      const version: KeyVersion = {
        kind,
        startTs: write.startTs as Timestamp,
        commitTs: kind === "rollback" ? undefined : write.commitTs as Timestamp,
        value: valueOf(write),
      };
      // An overlapped rollback, whose startTs equals this commitTs, is stored as a flag on this write record.
      return write.hasOverlappedRollback ? [rollbackVersion(write.commitTs), version] : [version];
    }),
    lock: lock && {
      kind: kindOf(LOCK_KINDS, lock.type),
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

function rollbackVersion(startTs: bigint): KeyVersion {
  return { kind: "rollback", startTs: startTs as Timestamp, commitTs: undefined, value: undefined };
}

function kindOf<K>(kinds: ReadonlyMap<Op, K>, op: Op): K {
  const kind = kinds.get(op);
  if (kind !== undefined) return kind;
  throw new TikvError("protocol", `Cannot read the history: a record has the unknown type ${op}`);
}

// `MvccInfo::into_proto` in `src/storage/types.rs` of TiKV.
const VERSION_KINDS: ReadonlyMap<Op, KeyVersion["kind"]> = new Map([
  [Op.Put, "put"],
  [Op.Del, "delete"],
  [Op.Lock, "lock"],
  [Op.Rollback, "rollback"],
]);
const LOCK_KINDS: ReadonlyMap<Op, KeyLock["kind"]> = new Map([
  [Op.Put, "put"],
  [Op.Del, "delete"],
  [Op.Lock, "lock"],
  [Op.PessimisticLock, "pessimistic"],
  [Op.SharedLock, "shared"],
]);
