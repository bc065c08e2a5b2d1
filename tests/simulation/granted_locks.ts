// SPDX-License-Identifier: Apache-2.0

import type { InterceptedCall } from "../../src/observe/interceptor.ts";
import type { PessimisticLockBody, PessimisticLockResponse } from "../../src/rpc/commands/bodies.ts";
import { lockedAt } from "../../src/txn/pessimistic/pessimistic_request.ts";

/** The pessimistic locks that the stores granted to one client, and that it has not tried to roll back. */
export class GrantedLocks {
  readonly #byTxn = new Map<bigint, Map<string, bigint>>();

  /** Returns the for_update_ts of each key that a transaction has locked so far. */
  of(startTs: bigint): ReadonlyMap<string, bigint> {
    return new Map(this.#byTxn.get(startTs));
  }

  onRequest({ method, request }: InterceptedCall): void {
    if (method !== "KVPessimisticRollback") return;
    const { startVersion, forUpdateTs = 0n, keys } = request as RollbackRequest;
    const locks = this.#byTxn.get(startVersion);
    for (const key of keys.map(nameOf)) {
      if ((locks?.get(key) ?? 0n) <= forUpdateTs) locks?.delete(key);
    }
  }

  onResponse({ method, request }: InterceptedCall, response: unknown): void {
    if (method !== "KvPessimisticLock") return;
    const { startVersion, forUpdateTs = 0n, mutations } = request as PessimisticLockBody;
    const result = response as PessimisticLockResponse;
    const ts = result.regionError === undefined ? lockedAt(result, forUpdateTs) : undefined;
    if (ts === undefined) return;
    const locks = this.#byTxn.get(startVersion) ?? new Map<string, bigint>();
    this.#byTxn.set(startVersion, locks);
    for (const key of mutations.map(({ key }) => nameOf(key))) {
      if ((locks.get(key) ?? 0n) < ts) locks.set(key, ts);
    }
  }
}

type RollbackRequest = Pick<PessimisticLockBody, "startVersion" | "forUpdateTs"> & { keys: Uint8Array[] };

/** Removes the prefix of API V2, which is "x" and a keyspace ID of three bytes. No workload's key looks like it. */
function nameOf(key: Uint8Array): string {
  return DECODER.decode(key[0] === 0x78 && key[1] === 0 && key.length > 4 ? key.subarray(4) : key);
}

/** Keys need not be valid UTF-8. */
const DECODER = new TextDecoder();
