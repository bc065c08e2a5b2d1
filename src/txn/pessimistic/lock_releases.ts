// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { STALE } from "../../region/stale.ts";
import type { TxnIdentity } from "../identity.ts";
import { writeErrorOf } from "../locks/write_error.ts";
import { repeating } from "../locks/lock_calls.ts";
import { MAX_TS } from "../timestamps.ts";
import { sendKeys } from "../key_requests.ts";
import { startInBackground } from "../background.ts";

/** Pessimistic locks that are given back. */
export interface Release {
  readonly keys: readonly Uint8Array[];
  /**
   * Locks with a larger for-update timestamp stay: the transaction goes on, and may have locked the key
   * again. Absent: it is over, and wants none of them. What a request has got that nobody waited for may
   * have a larger one than was ever asked for.
   */
  readonly forUpdateTs?: bigint | undefined;
}

/**
 * Pessimistic locks on their way back. It is the client that gives them back, in its own time: the
 * caller whose lock call failed may have given up.
 */
export class LockReleases {
  readonly #txn: TxnIdentity;
  readonly #running = new KeyMap<Promise<void>>();

  constructor(txn: TxnIdentity) {
    this.#txn = txn;
  }

  /**
   * Begins to give locks back, as work of its own or within an operation. The promise resolves when that
   * is over, however it ended.
   */
  async start(release: Release, operation?: Operation): Promise<void> {
    const { keys } = release;
    if (keys.length === 0) return;
    const done = operation === undefined
      ? releaseInBackground(this.#txn, release)
      // Whoever meets a lock that is left resolves it.
      : releaseLocks(this.#txn, release, operation).catch(() => {});
    for (const key of keys) this.#running.set(key, done);
    await done;
    for (const key of keys) if (this.#running.get(key) === done) this.#running.delete(key);
  }

  /**
   * Waits until none of the keys is being given back: a lock that is taken meanwhile could be gone right
   * afterwards.
   */
  async wait(keys: readonly Uint8Array[], operation: Operation): Promise<void> {
    const waits = keys.flatMap((key) => this.#running.get(key) ?? []);
    if (waits.length > 0) await operation.deadline.race(Promise.all(waits), "release locks");
  }
}

/** client-go's `cleanupMaxBackoff`. */
export const CLEANUP_MS = 20_000;

/**
 * Gives pessimistic locks back without making anybody wait for it; not even a caller that has given
 * up keeps it from that. The promise resolves when it is over, however it ended.
 */
export function releaseInBackground(txn: TxnIdentity, release: Release): Promise<void> {
  if (release.keys.length === 0) return Promise.resolve();
  return startInBackground(
    txn,
    { kind: "release", budgetMs: CLEANUP_MS },
    (operation) => releaseLocks(txn, release, operation),
  );
}

/** Gives pessimistic locks back. */
export async function releaseLocks(
  txn: TxnIdentity,
  { keys, forUpdateTs = MAX_TS }: Release,
  operation: Operation,
): Promise<void> {
  const part = operation.fork({ isolatesUndetermined: true });
  const sender = repeating(txn.session.routing.sender);
  try {
    await sendKeys(txn, keys, {
      operation: part,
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
    operation.join(part);
  }
}
