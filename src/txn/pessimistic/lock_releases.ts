// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { STALE } from "../../region/stale.ts";
import type { TxnIdentity } from "../identity.ts";
import { writeErrorOf } from "../locks/write_error.ts";
import { idempotentSender } from "../locks/lock_calls.ts";
import { MAX_TS } from "../../types.ts";
import { sendKeys } from "../key_requests.ts";
import { startInBackground } from "../background.ts";

/** The parameters of a PessimisticRollback. */
export interface PessimisticRollback {
  readonly keys: readonly Uint8Array[];
  /**
   * Locks with a larger for_update_ts remain, because the transaction may have locked the key again. Omitted
   * at the end of the transaction, to also remove locks that an abandoned fair request acquired at a later
   * timestamp.
   */
  readonly forUpdateTs?: bigint | undefined;
}

/**
 * Tracks in-flight pessimistic rollbacks. They do not use the deadline of the failed lock call, which may
 * have expired.
 */
export class LockReleases {
  readonly #txn: TxnIdentity;
  readonly #running = new KeyMap<Promise<void>>();

  constructor(txn: TxnIdentity) {
    this.#txn = txn;
  }

  /** Releases locks within `operation`, or in the background without one. Never rejects. */
  async start(rollback: PessimisticRollback, operation?: Operation): Promise<void> {
    const { keys } = rollback;
    if (keys.length === 0) return;
    const done = operation === undefined
      ? releaseInBackground(this.#txn, rollback)
      // Lock resolution removes any remaining lock.
      : releaseLocks(this.#txn, rollback, operation).catch(() => {});
    for (const key of keys) this.#running.set(key, done);
    await done;
    for (const key of keys) if (this.#running.get(key) === done) this.#running.delete(key);
  }

  /** Waits for in-flight rollbacks of `keys`, which could otherwise remove a newly acquired lock. */
  async wait(keys: readonly Uint8Array[], operation: Operation): Promise<void> {
    const waits = keys.flatMap((key) => this.#running.get(key) ?? []);
    if (waits.length > 0) await operation.deadline.race(Promise.all(waits), "release locks");
  }
}

/** client-go's `cleanupMaxBackoff`. */
export const CLEANUP_MS = 20_000;

/** Releases pessimistic locks in the background, even if the caller has aborted. Never rejects. */
export function releaseInBackground(txn: TxnIdentity, rollback: PessimisticRollback): Promise<void> {
  if (rollback.keys.length === 0) return Promise.resolve();
  return startInBackground(
    txn,
    { kind: "release", budgetMs: CLEANUP_MS },
    (operation) => releaseLocks(txn, rollback, operation),
  );
}

/** Sends PessimisticRollback for the keys. */
export async function releaseLocks(
  txn: TxnIdentity,
  { keys, forUpdateTs = MAX_TS }: PessimisticRollback,
  operation: Operation,
): Promise<void> {
  const child = operation.fork({ isolatesUndetermined: true });
  const sender = idempotentSender(txn.session.routing.sender);
  try {
    await sendKeys(txn, keys, {
      operation: child,
      send: async ({ region, items }, ofPart) => {
        const body = { startVersion: txn.startTs, forUpdateTs, keys: [...items] };
        const request = sender.request(COMMANDS.KVPessimisticRollback, body, { context: txn.context });
        const reply = await sender.send(region, request, ofPart);
        if (reply === STALE) return STALE;
        const [error] = reply.errors;
        if (error !== undefined) throw writeErrorOf(error, { txn, method: "KVPessimisticRollback" });
        return undefined;
      },
    });
  } finally {
    operation.join(child);
  }
}
