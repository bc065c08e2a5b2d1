// SPDX-License-Identifier: Apache-2.0
// Requests for locks that nobody waits for any more. Stores serve them all the same.

import type { Operation } from "../../async/operation.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import { STALE } from "../../region/stale.ts";
import type { PessimisticLockReply } from "../../rpc/commands/bodies.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { RpcError } from "../../rpc/grpc_status.ts";
import { startInBackground } from "../background.ts";
import { releaseLocks } from "./lock_releases.ts";
import { type Release } from "./lock_releases.ts";
import { CLEANUP_MS } from "./lock_releases.ts";
import { writeErrorOf } from "../locks/write_error.ts";
import { sendKeys } from "../key_requests.ts";
import type { TxnIdentity } from "../identity.ts";
import { MANAGED_LOCK_TTL_MS } from "../heartbeat.ts";
import { repeating } from "../locks/lock_calls.ts";
import { LockReleases } from "./lock_releases.ts";
import { lockedAt } from "./pessimistic_request.ts";

/** A request whose answer its caller did not wait for. */
export interface LateRequest {
  readonly keys: readonly Uint8Array[];
  readonly forUpdateTs: bigint;
}

/** What {@linkcode LateLocks} are made with. */
export interface LateLocksParts {
  readonly txn: TxnIdentity;
  /** Whether the transaction has the lock by now, and knows of it. */
  readonly isHeld: (key: Uint8Array) => boolean;
  /** Whether a call that runs asks for it. */
  readonly isAsked: (key: Uint8Array) => boolean;
  /** Resolves when no such call runs. */
  readonly settled: () => Promise<void>;
}

/** How a transaction ended, for its locks: `committed` if that may be, `undone` if nothing of it can be. */
export type LocksEnd = "committed" | "undone";

/**
 * What becomes of such requests. A lock that one gets would keep others away for as long as it lives, so
 * its answer is heard out, and the lock given back.
 *
 * Where no answer comes, the request may still be on its way. A transaction that is rolled back leaves a
 * record at the key then, which refuses it (`actions/acquire_pessimistic_lock.rs`). One that is committed
 * must not: the key may have been its primary once, and whoever asks there would take the transaction for
 * rolled back.
 */
export class LateLocks {
  /** Locks on their way back. */
  readonly releases: LockReleases;
  /** Requests that are being heard out, by their keys. */
  readonly #owed = new KeyMap<Promise<void>>();
  readonly #txn: TxnIdentity;
  readonly #parts: LateLocksParts;
  readonly #lost = new KeySet();
  #end: LocksEnd | undefined;

  constructor(parts: LateLocksParts) {
    this.releases = new LockReleases(parts.txn);
    this.#txn = parts.txn;
    this.#parts = parts;
  }

  /** Whether there are keys that may be locked at any time. */
  get hasLost(): boolean {
    return this.#lost.size > 0;
  }

  /** Hears a request out. */
  hearOut(request: LateRequest, answer: Promise<PessimisticLockReply>): void {
    // It is looked at below, or by nobody.
    answer.catch(() => {});
    let isHeard = false;
    const { keys } = request;
    const budgetMs = MANAGED_LOCK_TTL_MS + CLEANUP_MS;
    const done = startInBackground(this.#txn, { kind: "release", budgetMs }, async (operation) => {
      isHeard = true;
      await this.#settle(request, answer, operation);
    });
    if (!isHeard) return this.#lose(keys);
    for (const key of keys) this.#owed.set(key, done);
    void done.then(() => {
      for (const key of keys) if (this.#owed.get(key) === done) this.#owed.delete(key);
    });
  }

  /**
   * Waits until keys can be locked again: for locks of them on their way back, and a moment for answers
   * that are owed. A late request would make another lock of the one that is taken meanwhile, and the
   * commit would take that for lost.
   */
  async wait(keys: readonly Uint8Array[], operation: Operation): Promise<void> {
    const owed = keys.flatMap((key) => this.#owed.get(key) ?? []);
    if (owed.length > 0) {
      const moment = operation.deadline.within(PATIENCE_MS);
      // Without the answer it goes on all the same, unless its own time is over.
      await moment.race(Promise.all(owed), "wait for a lock response").catch(() => {});
      operation.deadline.throwIfExpired("lock keys");
    }
    await this.releases.wait(keys, operation);
  }

  /** Gives the locks back that are there when the transaction is over, and has late requests refused. */
  async end(how: LocksEnd, keys: readonly Uint8Array[], operation: Operation): Promise<void> {
    this.#end = how;
    if (keys.length > 0) await releaseLocks(this.#txn, { keys }, operation);
    if (how === "undone") await this.#refuseLost(operation);
  }

  /** As {@linkcode end}, without making anybody wait. */
  endInBackground(how: LocksEnd, keys: readonly Uint8Array[]): void {
    this.#end = how;
    if (keys.length === 0 && (how === "committed" || !this.hasLost)) return;
    void startInBackground(
      this.#txn,
      { kind: "release", budgetMs: CLEANUP_MS },
      (operation) => this.end(how, keys, operation),
    );
  }

  #lose(keys: readonly Uint8Array[]): void {
    for (const key of keys) this.#lost.add(key);
  }

  async #refuseLost(operation: Operation): Promise<void> {
    const keys = [...this.#lost];
    if (keys.length > 0) await refuseLocks(this.#txn, keys, operation);
    for (const key of keys) this.#lost.delete(key);
  }

  async #settle(
    { keys, forUpdateTs }: LateRequest,
    answer: Promise<PessimisticLockReply>,
    operation: Operation,
  ): Promise<void> {
    let ts: bigint | undefined;
    try {
      // A client that is closed does not wait; what it gives up may be refused.
      const { deadline } = operation;
      const reply = await deadline.withSignal(this.#txn.session.closing).race(
        answer,
        "wait for a pending response",
      );
      // It is also given to what was proposed already.
      if (reply.regionError !== undefined) throw reply.regionError;
      ts = lockedAt(reply, forUpdateTs);
    } catch (error) {
      if (error instanceof RpcError && !error.isMaybeExecuted) return;
      this.#lose(keys);
      if (this.#end === "undone") await this.#refuseLost(operation);
      return;
    }
    if (ts === undefined) return;
    if (this.#end === undefined) await this.#giveBack({ keys, forUpdateTs: ts }, operation);
    else await releaseLocks(this.#txn, { keys }, operation);
  }

  /** Gives locks back that a transaction that goes on does not know of, unless it wants them by now. */
  async #giveBack({ keys, forUpdateTs }: Required<Release>, operation: Operation): Promise<void> {
    const { isHeld, isAsked, settled } = this.#parts;
    let rest = keys;
    while (rest.length > 0) {
      const free = rest.filter((key) => !isHeld(key) && !isAsked(key));
      await this.releases.start({ keys: free, forUpdateTs }, operation);
      rest = rest.filter(isAsked);
      // A call that asks for them again has them then, or has not got them.
      if (rest.length > 0) await settled();
    }
  }
}

/**
 * Leaves a record of the rollback at keys. It is protected: one that is not goes when the next transaction
 * is rolled back at the key, and on a key that many give up that is at once.
 */
async function refuseLocks(
  txn: TxnIdentity,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<void> {
  const sender = repeating(txn.session.routing.sender);
  await sendKeys(txn, keys, {
    operation,
    send: async ({ region, items }, ofPart) => {
      // One by one: a store looks no further than the first key that it rolls back.
      for (const key of items) {
        const body = { keys: [key], startVersion: txn.startTs };
        const request = sender.request(COMMANDS.KvCheckSecondaryLocks, body, { context: txn.context });
        const reply = await sender.send(region, request, ofPart);
        if (reply === STALE) return STALE;
        if (reply.error !== undefined) {
          throw writeErrorOf(reply.error, { txn, method: "KvCheckSecondaryLocks" });
        }
      }
      return undefined;
    },
  });
}

/** Most answers that will come do by then; a store that hangs must not hold a call up. */
const PATIENCE_MS = 500;
