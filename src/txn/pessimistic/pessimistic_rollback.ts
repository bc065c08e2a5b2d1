// SPDX-License-Identifier: Apache-2.0
// Pessimistic rollback, including of locks that TiKV grants to an abandoned request.

import type { Operation } from "../../async/operation/operation.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import { STALE } from "../../region/stale.ts";
import type { PessimisticLockResponse } from "../../rpc/commands/bodies.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { RpcError } from "../../rpc/grpc_status.ts";
import { MAX_TS } from "../../types.ts";
import { startInBackground } from "../background.ts";
import { MANAGED_LOCK_TTL_MS } from "../heartbeat.ts";
import type { TxnContext } from "../context.ts";
import { sendKeys } from "../key_requests.ts";
import { idempotentSender } from "../locks/lock_rpcs.ts";
import { toWriteError } from "../locks/write_error.ts";
import { resolveBlockers } from "./late_blockers.ts";
import { type AbandonedRequest, lockedAt } from "./pessimistic_request.ts";
import { PostponedRollbacks } from "./postponed_rollbacks.ts";

export interface PessimisticRollback {
  readonly keys: readonly Uint8Array[];
  /**
   * Locks with a larger for_update_ts remain, because the transaction may have locked the key again. Omitted
   * at the end of the transaction, to also remove locks that an abandoned fair request acquired at a later
   * timestamp.
   */
  readonly forUpdateTs?: bigint | undefined;
}

/** Tracks in-flight pessimistic rollbacks, which outlive the deadline of the failed lock call. */
export class PendingRollbacks {
  readonly #txn: TxnContext;
  readonly #running = new KeyMap<Promise<void>>();

  constructor(txn: TxnContext) {
    this.#txn = txn;
  }

  /** Rolls back locks within `operation`, or in the background without one. Never rejects. */
  async start(rollback: PessimisticRollback, operation?: Operation): Promise<void> {
    const { keys } = rollback;
    if (keys.length === 0) return;
    const done = operation === undefined
      ? pessimisticRollbackInBackground(this.#txn, rollback)
      // Lock resolution removes any remaining lock.
      : pessimisticRollback(this.#txn, rollback, operation).catch(() => {});
    for (const key of keys) this.#running.set(key, done);
    await done;
    for (const key of keys) if (this.#running.get(key) === done) this.#running.delete(key);
  }

  isRunning(key: Uint8Array): boolean {
    return this.#running.has(key);
  }

  /** Waits for in-flight rollbacks of `keys`, which could otherwise remove a newly acquired lock. */
  async wait(keys: readonly Uint8Array[], operation: Operation): Promise<void> {
    const rollbacks = keys.flatMap((key) => this.#running.get(key) ?? []);
    if (rollbacks.length > 0) await operation.deadline.race(Promise.all(rollbacks), "release locks");
  }
}

export interface AbandonedLockDependencies {
  readonly txn: TxnContext;
  /** Whether the transaction has since acquired the lock through another request. */
  readonly isHeld: (key: Uint8Array) => boolean;
  /** Whether the running lock call has requested the key. */
  readonly isRequested: (key: Uint8Array) => boolean;
  /** Resolves when no lock call is running. */
  readonly settled: () => Promise<void>;
}

/** `committed` if the transaction may have committed; `undone` if it is certainly rolled back. */
export type TxnEndState = "committed" | "undone";

/**
 * Cleans up after abandoned lock requests. A lock granted to one would block others until its TTL expires, so
 * the response is awaited in the background and the lock is rolled back.
 *
 * Without a response, the request may still be in flight. A rolled-back transaction then writes a rollback
 * record on the key, which makes TiKV reject the request (`actions/acquire_pessimistic_lock.rs`). A committed
 * transaction must not write that record: the key may be a former primary, and CheckTxnStatus on it would
 * then report the transaction as rolled back.
 */
export class AbandonedLockRequests {
  readonly rollbacks: PendingRollbacks;
  readonly postponed: PostponedRollbacks;
  /** Whether a request had no conclusive response. Its fair lock can be too new for the rollback of its call. */
  mayHaveNewerLocks = false;
  /** The background tasks that await a response, by key. */
  readonly #pending = new KeyMap<Promise<void>>();
  readonly #txn: TxnContext;
  readonly #deps: AbandonedLockDependencies;
  readonly #keysWithoutResponse = new KeySet();
  /** The rollback records that are being written, by key. The promises never reject. */
  readonly #fences = new KeyMap<Promise<void>>();
  #txnOutcome: TxnEndState | undefined;

  constructor(deps: AbandonedLockDependencies) {
    this.rollbacks = new PendingRollbacks(deps.txn);
    this.postponed = new PostponedRollbacks({
      txn: deps.txn,
      startTask: (work) =>
        void startInBackground(deps.txn, { kind: "release", budgetMs: CLEANUP_TIMEOUT_MS }, work),
      release: (keys, forUpdateTs, operation) => this.#release({ keys, forUpdateTs }, operation),
    });
    this.#txn = deps.txn;
    this.#deps = deps;
  }

  /** Whether a request without a response may still lock a key. */
  get hasLost(): boolean {
    return this.#keysWithoutResponse.size > 0;
  }

  /** Awaits the response of an abandoned request in the background. */
  track(request: AbandonedRequest, response: Promise<PessimisticLockResponse>): void {
    let isStarted = false;
    const { keys } = request;
    const budgetMs = MANAGED_LOCK_TTL_MS + CLEANUP_TIMEOUT_MS;
    const done = startInBackground(this.#txn, { kind: "release", budgetMs }, async (operation) => {
      isStarted = true;
      await this.#awaitResponse(request, response, operation);
    });
    if (!isStarted) return this.#markResponseLost(keys);
    this.postponed.onAbandon(request, response);
    for (const key of keys) this.#pending.set(key, done);
    void done.then(() => {
      for (const key of keys) if (this.#pending.get(key) === done) this.#pending.delete(key);
    });
  }

  /**
   * Waits for pending rollbacks of `keys`, and briefly for pending responses. A late request would change the
   * for_update_ts of a newly acquired lock, and the prewrite would treat that lock as lost.
   */
  async wait(keys: readonly Uint8Array[], operation: Operation): Promise<void> {
    const pending = keys.flatMap((key) => this.#pending.get(key) ?? []);
    if (pending.length > 0) {
      const graceDeadline = operation.deadline.within(RESPONSE_WAIT_MS);
      // Proceed without the response, unless the caller's deadline has expired.
      await graceDeadline.race(Promise.all(pending), "wait for a lock response").catch(() => {});
      operation.deadline.throwIfExpired("lock keys");
    }
    await this.rollbacks.wait(keys, operation);
  }

  /**
   * Sends PessimisticRollback for `keys` when the transaction ends. If it did not commit, also fences off
   * requests still in flight.
   */
  async end(outcome: TxnEndState, keys: readonly Uint8Array[], operation: Operation): Promise<void> {
    this.#txnOutcome = outcome;
    if (keys.length > 0) await pessimisticRollback(this.#txn, { keys }, operation);
    if (outcome === "undone") await this.#fenceLostRequests(operation);
  }

  /** Like {@linkcode end}, in the background. */
  endInBackground(outcome: TxnEndState, keys: readonly Uint8Array[]): void {
    this.#txnOutcome = outcome;
    // A failed call is already releasing its keys, and only an abandoned request could lock them again.
    if (this.#pending.size === 0 && !this.hasLost && !this.mayHaveNewerLocks) {
      keys = keys.filter((key) => !this.rollbacks.isRunning(key));
    }
    keys = this.postponed.postpone(keys);
    if (keys.length === 0 && (outcome === "committed" || !this.hasLost)) return;
    void startInBackground(
      this.#txn,
      { kind: "release", budgetMs: CLEANUP_TIMEOUT_MS },
      (operation) => this.end(outcome, keys, operation),
    );
  }

  #markResponseLost(keys: readonly Uint8Array[]): void {
    for (const key of keys) this.#keysWithoutResponse.add(key);
  }

  /** Repeats the write of another caller only if that fails, because the store is probably overloaded. */
  async #fenceLostRequests(operation: Operation): Promise<void> {
    while (this.hasLost) {
      const lost = [...this.#keysWithoutResponse];
      const keys = lost.filter((key) => !this.#fences.has(key));
      if (keys.length > 0) await this.#fence(keys, operation);
      else await operation.deadline.race(Promise.all(this.#fences.values()), "release locks");
    }
  }

  async #fence(keys: readonly Uint8Array[], operation: Operation): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    for (const key of keys) this.#fences.set(key, promise);
    try {
      await writeRollbacks(this.#txn, keys, operation);
      for (const key of keys) this.#keysWithoutResponse.delete(key);
    } finally {
      for (const key of keys) this.#fences.delete(key);
      resolve();
    }
  }

  async #awaitResponse(
    { keys, forUpdateTs }: AbandonedRequest,
    pending: Promise<PessimisticLockResponse>,
    operation: Operation,
  ): Promise<void> {
    let ts: bigint | undefined;
    try {
      // Stop waiting when the client closes; the request then counts as having no response.
      const { deadline } = operation;
      const response = await deadline.withSignal(this.#txn.session.closing).race(
        pending,
        "wait for a pending response",
      );
      // A region error can also follow a Raft proposal, so the lock may exist.
      if (response.regionError !== undefined) throw response.regionError;
      ts = lockedAt(response, forUpdateTs);
      resolveBlockers(this.#txn, response);
    } catch (error) {
      if (error instanceof RpcError && !error.isMaybeExecuted) return;
      this.#markResponseLost(keys);
      if (this.#txnOutcome === "undone") await this.#fenceLostRequests(operation);
      return;
    }
    if (ts !== undefined) await this.#release({ keys, forUpdateTs: ts }, operation);
  }

  async #release(rollback: Required<PessimisticRollback>, operation: Operation): Promise<void> {
    if (this.#txnOutcome === undefined) await this.#rollBackUnused(rollback, operation);
    else await pessimisticRollback(this.#txn, { keys: rollback.keys }, operation);
  }

  /**
   * Rolls back the locks that an abandoned request acquired, except those that the running transaction now
   * holds.
   */
  async #rollBackUnused(
    { keys, forUpdateTs }: Required<PessimisticRollback>,
    operation: Operation,
  ): Promise<void> {
    const { isHeld, isRequested, settled } = this.#deps;
    let remainingKeys = keys;
    while (remainingKeys.length > 0) {
      const unusedKeys = remainingKeys.filter((key) => !isHeld(key) && !isRequested(key));
      await this.rollbacks.start({ keys: unusedKeys, forUpdateTs }, operation);
      remainingKeys = remainingKeys.filter(isRequested);
      // Recheck the requested keys once the running call has succeeded or failed.
      if (remainingKeys.length > 0) await settled();
    }
  }
}

/**
 * Writes protected rollback records, using CheckSecondaryLocks. An unprotected record is not enough: the next
 * rollback on the key collapses it, which happens almost immediately on a hot key.
 */
async function writeRollbacks(
  txn: TxnContext,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<void> {
  const sender = idempotentSender(txn.session.routing.sender);
  await sendKeys(txn, keys, {
    operation,
    send: async ({ region, items }, child) => {
      // One key per request: TiKV stops at the first key that it rolls back.
      for (const key of items) {
        const body = { keys: [key], startVersion: txn.startTs };
        const request = sender.request(COMMANDS.KvCheckSecondaryLocks, body, { context: txn.context });
        const response = await sender.send(region, request, child);
        if (response === STALE) return STALE;
        if (response.error !== undefined) {
          throw toWriteError(response.error, { txn, method: "KvCheckSecondaryLocks" });
        }
      }
      return undefined;
    },
  });
}

/** client-go's `cleanupMaxBackoff`. */
export const CLEANUP_TIMEOUT_MS = 20_000;

/** Sends PessimisticRollback in the background, even if the caller has aborted. Never rejects. */
export function pessimisticRollbackInBackground(
  txn: TxnContext,
  rollback: PessimisticRollback,
): Promise<void> {
  if (rollback.keys.length === 0) return Promise.resolve();
  return startInBackground(
    txn,
    { kind: "release", budgetMs: CLEANUP_TIMEOUT_MS },
    (operation) => pessimisticRollback(txn, rollback, operation),
  );
}

/** Sends PessimisticRollback for the keys. */
export async function pessimisticRollback(
  txn: TxnContext,
  { keys, forUpdateTs = MAX_TS }: PessimisticRollback,
  operation: Operation,
): Promise<void> {
  const child = operation.fork({ isolatesUndetermined: true });
  const sender = idempotentSender(txn.session.routing.sender);
  try {
    await sendKeys(txn, keys, {
      operation: child,
      send: async ({ region, items }, batchOperation) => {
        const body = { startVersion: txn.startTs, forUpdateTs, keys: [...items] };
        const request = sender.request(COMMANDS.KVPessimisticRollback, body, { context: txn.context });
        const response = await sender.send(region, request, batchOperation);
        if (response === STALE) return STALE;
        const [error] = response.errors;
        if (error !== undefined) throw toWriteError(error, { txn, method: "KVPessimisticRollback" });
        return undefined;
      },
    });
  } finally {
    operation.join(child);
  }
}

/** Long enough for most responses, and short enough that a hung store does not stall the call. */
const RESPONSE_WAIT_MS = 500;
