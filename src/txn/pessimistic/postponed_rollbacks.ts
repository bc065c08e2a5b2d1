// SPDX-License-Identifier: Apache-2.0
// A rollback does not cancel a lock request that waits in TiKV, but it does queue for the key's scheduler latch. When
// the waiters of a hot key time out, their rollbacks would delay its holder, and look like an overloaded store. The
// rollbacks of such a key therefore wait for the response, and are then sent as one.

import type { Operation } from "../../async/operation/operation.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import type { PessimisticLockResponse } from "../../rpc/commands/bodies.ts";
import type { TxnContext } from "../context.ts";
import { type AbandonedRequest, lockedAt } from "./pessimistic_request.ts";

export interface PostponedRollbackDeps {
  readonly txn: TxnContext;
  readonly startTask: (work: (operation: Operation) => Promise<void>) => void;
  readonly release: (keys: readonly Uint8Array[], forUpdateTs: bigint, operation: Operation) => Promise<void>;
}

export class PostponedRollbacks {
  readonly #deps: PostponedRollbackDeps;
  /** The latest abandoned request for each key. */
  readonly #requests = new KeyMap<AwaitedRequest>();

  constructor(deps: PostponedRollbackDeps) {
    this.#deps = deps;
  }

  /** The caller must release the locks that the response reports. */
  onAbandon(
    { keys, forUpdateTs, storeWaitMs }: AbandonedRequest,
    pending: Promise<PessimisticLockResponse>,
  ): void {
    const { settings, closing } = this.#deps.txn.session;
    const onSettled = (response?: PessimisticLockResponse): bigint | undefined => {
      request.isSettled = true;
      const isConclusive = response !== undefined && response.regionError === undefined;
      return isConclusive ? lockedAt(response, forUpdateTs) : undefined;
    };
    const request: AwaitedRequest = {
      deadline: Deadline.after(settings.environment.clock, Math.max(0, storeWaitMs), closing),
      lockedAt: pending.then(onSettled, () => onSettled()),
      isSettled: false,
      keys: new KeySet(),
      forUpdateTs,
    };
    for (const key of keys) this.#requests.set(key, request);
  }

  /** Records that another request has locked the key, so that others may be waiting for its rollback. */
  onLocked(key: Uint8Array): void {
    this.#requests.delete(key);
  }

  /**
   * Takes over the rollback of the keys whose response is awaited, and returns the others.
   * @param forUpdateTs the newest lock to release while the transaction is running
   */
  postpone(keys: readonly Uint8Array[], forUpdateTs: bigint = 0n): Uint8Array[] {
    return keys.filter((key) => {
      const request = this.#requests.get(key);
      if (request === undefined || request.isSettled || request.deadline.isExpired()) return true;
      if (request.keys.size === 0) this.#deps.startTask((operation) => this.#release(request, operation));
      request.keys.add(key);
      if (forUpdateTs > request.forUpdateTs) request.forUpdateTs = forUpdateTs;
      return false;
    });
  }

  async #release(request: AwaitedRequest, operation: Operation): Promise<void> {
    const ts = await request.deadline.race(request.lockedAt, "wait for a lock response").catch(() =>
      undefined
    );
    request.isSettled = true;
    if (ts !== undefined && ts >= request.forUpdateTs) return;
    await this.#deps.release([...request.keys], request.forUpdateTs, operation);
  }
}

interface AwaitedRequest {
  /** After this, the response may be lost, and the key locked. */
  readonly deadline: Deadline;
  /** Resolves to the for_update_ts of the locks that the response reports, if any. */
  readonly lockedAt: Promise<bigint | undefined>;
  /** Whether the wait for the response has ended. */
  isSettled: boolean;
  /** The postponed rollback. */
  readonly keys: KeySet;
  forUpdateTs: bigint;
}
