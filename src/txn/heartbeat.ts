// SPDX-License-Identifier: Apache-2.0

import { onAborted } from "../async/sync/abort.ts";
import { Canceler } from "../async/sync/canceler.ts";
import type { Timer } from "../async/time/clock.ts";
import { Deadline } from "../async/time/deadline.ts";
import { Operation } from "../async/operation/operation.ts";
import { equalBytes } from "../bytes/compare.ts";
import { noopObserver } from "../observe/events.ts";
import { sendToKey } from "../plan/dispatch.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import { physicalMsOf } from "../types.ts";
import { TxnAbortedError } from "../errors.ts";
import { elapsedMsOf, type TxnContext } from "./context.ts";
import { toWriteError } from "./locks/write_error.ts";

/**
 * The lock TTL that each heartbeat grants, in milliseconds. It is 2 s below client-go's `ManagedLockTTL`, so
 * that the locks of a crashed client expire within another caller's default 20 s timeout.
 */
export const MANAGED_LOCK_TTL_MS = 18_000;

/** The TTL of a pessimistic or flushed lock that is written now. Like any lock's, it counts from startTs. */
export function managedLockTtl(txn: TxnContext): bigint {
  return BigInt(elapsedMsOf(txn) + (txn.lockTtlMs ?? MANAGED_LOCK_TTL_MS));
}

export interface KeepAliveOptions {
  /**
   * The TTL that each heartbeat grants. Heartbeats are sent every half TTL.
   * @default {MANAGED_LOCK_TTL_MS}
   */
  readonly ttlMs?: number | undefined;
  /**
   * Lets the TTL grow to twice the time for which the lock has been held, up to this value. The slower a store is, the
   * more transactions wait for it, and heartbeats at a fixed interval would add to its load.
   */
  readonly maxTtlMs?: number | undefined;
  /** Heartbeats are skipped while this returns true. */
  readonly isBlocked?: (() => boolean) | undefined;
}

export interface HeartbeatOptions {
  /**
   * The maximum age of the transaction, in milliseconds.
   *
   * @default `maxTransactionTtlMs` of the client
   */
  readonly maxAgeMs?: number | undefined;
  /**
   * If set, each heartbeat advances min_commit_ts to the current timestamp, so that readers need not wait,
   * and then calls this with the new value.
   */
  readonly onRenewed?: ((minCommitTs: bigint) => void) | undefined;
}

/**
 * Extends the primary lock's TTL with TxnHeartBeat, like client-go's `ttlManager`. Secondaries need no
 * heartbeat, because lock resolution checks the primary.
 */
export class Heartbeat {
  readonly #txn: TxnContext;
  readonly #options: HeartbeatOptions;
  #loop: HeartbeatLoop | undefined;
  #abortError: TxnAbortedError | undefined;
  #isClosed = false;

  constructor(txn: TxnContext, options: HeartbeatOptions = NO_OPTIONS) {
    this.#txn = txn;
    this.#options = options;
  }

  get isRunning(): boolean {
    return this.#loop !== undefined;
  }

  /** Set once the primary lock is known to be lost or can no longer be extended. */
  get abortError(): TxnAbortedError | undefined {
    return this.#abortError;
  }

  /** Starts heartbeats for `primary`, replacing those for any other key. Idempotent. */
  start(primary: Uint8Array, options: KeepAliveOptions = {}): void {
    const { closing } = this.#txn.session;
    if (this.#isClosed || closing.aborted) return;
    if (this.#loop !== undefined) {
      if (equalBytes(this.#loop.primary, primary)) return;
      this.stop();
    }
    const { ttlMs, maxTtlMs, isBlocked } = options;
    const { maxAgeMs, onRenewed } = this.#options;
    const loop = new HeartbeatLoop(
      this.#txn,
      { primary, ttlMs, maxTtlMs, isBlocked, maxAgeMs, onRenewed },
      (reason) => {
        // Ignore a loop that has been replaced.
        if (this.#loop !== loop) return;
        this.#abortError = reason;
        this.stop();
      },
    );
    this.#loop = loop;
    this.#abortError = undefined;
    loop.start();
  }

  /** Stops heartbeats; `start()` may be called again. */
  stop(): void {
    this.#loop?.stop();
    this.#loop = undefined;
  }

  /** Stops permanently, so that a late lock response cannot restart heartbeats for a finished transaction. */
  close(): void {
    this.#isClosed = true;
    this.stop();
  }
}

class HeartbeatLoop {
  readonly primary: Uint8Array;
  #ttlMs: number;
  readonly #maxTtlMs: number;
  readonly #isBlocked: KeepAliveOptions["isBlocked"];
  readonly #maxAgeMs: number;
  readonly #onRenewed: HeartbeatOptions["onRenewed"];
  readonly #txn: TxnContext;
  readonly #onLost: (reason: TxnAbortedError) => void;
  /** Created by the first heartbeat, which most transactions never send. */
  #controller: Canceler | undefined;
  #isStopped = false;
  #removeCloseListener: (() => void) | undefined;
  #timer: Timer | undefined;
  #renewedAt: number;
  readonly #startedAt: number;
  #isLifetimeExceeded = false;

  constructor(
    txn: TxnContext,
    { primary, ttlMs = MANAGED_LOCK_TTL_MS, maxTtlMs = ttlMs, isBlocked, maxAgeMs, onRenewed }:
      & KeepAliveOptions
      & HeartbeatOptions
      & { readonly primary: Uint8Array },
    onLost: (reason: TxnAbortedError) => void,
  ) {
    this.primary = primary;
    this.#ttlMs = ttlMs;
    this.#maxTtlMs = maxTtlMs;
    this.#isBlocked = isBlocked;
    this.#maxAgeMs = maxAgeMs ?? txn.session.settings.maxTransactionTtlMs;
    this.#onRenewed = onRenewed;
    this.#txn = txn;
    this.#onLost = onLost;
    this.#startedAt = this.#renewedAt = this.#now();
  }

  start(): void {
    this.#removeCloseListener = onAborted(this.#txn.session.closing, () => this.stop());
    this.#schedule(this.#ttlMs * INTERVAL_RATIO);
  }

  stop(): void {
    const { observe } = this.#txn.session.settings;
    if (!this.#isStopped && observe !== noopObserver) {
      const durationMs = this.#now() - this.#startedAt;
      observe({
        type: "heartbeat-end",
        durationMs,
        isTooOld: this.#isLifetimeExceeded,
      });
    }
    this.#timer?.cancel();
    this.#removeCloseListener?.();
    this.#isStopped = true;
    this.#controller?.abort(STOP_REASON);
  }

  #schedule(ms: number): void {
    const { settings, timers = settings.environment.clock } = this.#txn.session;
    // A leaked transaction must not keep the process alive.
    this.#timer = timers.timer(ms, () => void this.#tick(), { background: true });
  }

  /** Never rejects. */
  async #tick(): Promise<void> {
    if (this.#isBlocked?.() === true) {
      this.#renewedAt = this.#now();
      return this.#schedule(this.#ttlMs * INTERVAL_RATIO);
    }
    this.#ttlMs = Math.max(this.#ttlMs, Math.min(2 * (this.#now() - this.#startedAt), this.#maxTtlMs));
    let nextMs = this.#ttlMs * INTERVAL_RATIO;
    try {
      const stopReason = await this.#send();
      if (this.#isStopped) return;
      if (stopReason !== undefined) return this.#onLost(stopReason);
      this.#renewedAt = this.#now();
    } catch (error) {
      if (this.#isStopped) return;
      // A TSO failure is retried like any other; client-go stops silently.
      if (this.#now() - this.#renewedAt > this.#ttlMs * MAX_OUTAGE_RATIO) {
        return this.#onLost(this.#createAbortError("the primary key could not be reached", error));
      }
      // Retry early: the lock would expire before the next regular heartbeat.
      nextMs = this.#ttlMs * RETRY_RATIO;
    }
    this.#schedule(nextMs);
  }

  #now(): number {
    return this.#txn.session.settings.environment.clock.now();
  }

  /** Sends one heartbeat. Returns an error if heartbeats must stop. */
  async #send(): Promise<TxnAbortedError | undefined> {
    const { session, startTs, context } = this.#txn;
    const { environment, observe: observer } = session.settings;
    const { signal } = this.#controller ??= new Canceler();
    const deadline = Deadline.after(environment.clock, this.#ttlMs * TIMEOUT_RATIO, signal);
    const operation = new Operation("txn.heartbeat", { deadline, environment, observer });
    const currentTs = await session.oracle.timestamp(operation);
    // Use TSO time, as lock resolvers do.
    const uptimeMs = physicalMsOf(currentTs) - physicalMsOf(startTs);
    if (uptimeMs > this.#maxAgeMs) {
      this.#isLifetimeExceeded = true;
      return this.#createAbortError(
        `the transaction is ${uptimeMs} ms old, the limit is ${this.#maxAgeMs} ms`,
      );
    }
    const { minCommitTs } = this.#txn;
    if (this.#onRenewed !== undefined) minCommitTs.raise(currentTs, "heartbeat");
    const advisedMinCommitTs = this.#onRenewed === undefined ? 0n : minCommitTs.value;
    const request = session.routing.sender.request(COMMANDS.KvTxnHeartBeat, {
      primaryLock: this.primary,
      startVersion: startTs,
      adviseLockTtl: BigInt(uptimeMs + Math.ceil(this.#ttlMs)),
      minCommitTs: advisedMinCommitTs,
    }, { context });
    const response = await sendToKey(session.routing, this.primary, { request, operation });
    if (response.error === undefined) {
      if (!this.#isStopped) this.#onRenewed?.(advisedMinCommitTs);
      return undefined;
    }
    return this.#createAbortError(
      "the primary key is no longer locked",
      toWriteError(response.error, { txn: this.#txn, method: "KvTxnHeartBeat" }),
    );
  }

  #createAbortError(detail: string, cause?: unknown): TxnAbortedError {
    const { startTs } = this.#txn;
    return new TxnAbortedError(`Transaction heartbeat stopped: ${detail}`, { startTs, cause });
  }
}

/**
 * Fractions of the TTL: the heartbeat interval, its timeout, and the retry delay. client-go has only the
 * interval, 10 s, and stops after 10 failures (`maxConsecutiveFailure`).
 */
const INTERVAL_RATIO = 1 / 2;
const TIMEOUT_RATIO = 1 / 4;
const RETRY_RATIO = 1 / 20;
const MAX_OUTAGE_RATIO = 10 * INTERVAL_RATIO;
const NO_OPTIONS: HeartbeatOptions = {};
const STOP_REASON = new DOMException("The transaction needs no more heartbeats", "AbortError");
