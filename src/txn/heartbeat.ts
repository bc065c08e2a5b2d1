// SPDX-License-Identifier: Apache-2.0

import { onAborted } from "../async/abort_listeners.ts";
import type { Timer } from "../async/clock.ts";
import { Deadline } from "../async/deadline.ts";
import { Operation } from "../async/operation.ts";
import { equalBytes } from "../bytes/compare.ts";
import { sendToKey } from "../plan/dispatch.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import { physicalMsOf } from "../types.ts";
import { TxnAbortedError } from "../errors.ts";
import type { TxnIdentity } from "./identity.ts";
import { writeErrorOf } from "./locks/write_error.ts";

/**
 * The time that a lock lives on after each sign of life, in milliseconds. 2 s less than client-go's `ManagedLockTTL`:
 * who comes right after a client has died gets its locks within the 20 s that a call has.
 */
export const MANAGED_LOCK_TTL_MS = 18_000;

/** How a primary is kept alive. */
export interface AliveOptions {
  /**
   * The time that its lock lives on after each sign of life: they come twice as often.
   *
   * @default {20_000}
   */
  readonly ttlMs?: number | undefined;
  /** While this is so there are no signs of life. */
  readonly isHeldUp?: (() => boolean) | undefined;
}

/** What is different for a transaction that is far longer than others. */
export interface HeartbeatOptions {
  /**
   * How old it may become, in milliseconds.
   *
   * @default `maxTransactionTtlMs` of the client
   */
  readonly maxAgeMs?: number | undefined;
  /**
   * Called after each sign of life, with the least timestamp that it may still be committed at: with this
   * option each of them raises that to the present, so that readers need not wait.
   */
  readonly onAlive?: ((minCommitTs: bigint) => void) | undefined;
}

/**
 * Keeps the lock of the primary alive while the transaction goes on, so that others wait for it
 * instead of rolling it back. Secondaries need none: whoever meets one asks the primary.
 */
export class Heartbeat {
  readonly #txn: TxnIdentity;
  readonly #options: HeartbeatOptions;
  #beat: Beat | undefined;
  #lost: TxnAbortedError | undefined;
  #isClosed = false;

  constructor(txn: TxnIdentity, options: HeartbeatOptions = {}) {
    this.#txn = txn;
    this.#options = options;
  }

  /** Whether a primary is being kept alive. */
  get isRunning(): boolean {
    return this.#beat !== undefined;
  }

  /** Why the primary is not alive any more; undefined as long as it is, or nobody knows better. */
  get lost(): TxnAbortedError | undefined {
    return this.#lost;
  }

  /** Begins to keep a primary alive, instead of any other; does nothing while it is. */
  start(primary: Uint8Array, options: AliveOptions = {}): void {
    const { closing } = this.#txn.session;
    if (this.#isClosed || closing.aborted) return;
    if (this.#beat !== undefined) {
      if (equalBytes(this.#beat.primary, primary)) return;
      this.stop();
    }
    const beat = new Beat(this.#txn, { ...this.#options, ...options, primary }, (reason) => {
      // A beat that was stopped says nothing about the one that came after it.
      if (this.#beat !== beat) return;
      this.#lost = reason;
      this.stop();
    });
    this.#beat = beat;
    this.#lost = undefined;
    beat.start();
  }

  /** Stops; it can be started again for another primary. */
  stop(): void {
    this.#beat?.stop();
    this.#beat = undefined;
  }

  /** Stops for good: an answer that comes late must not keep alive what is over. */
  close(): void {
    this.#isClosed = true;
    this.stop();
  }
}

/** The signs of life for one primary. */
class Beat {
  readonly primary: Uint8Array;
  readonly #ttlMs: number;
  readonly #isHeldUp: () => boolean;
  readonly #maxAgeMs: number;
  readonly #onAlive: HeartbeatOptions["onAlive"];
  readonly #txn: TxnIdentity;
  readonly #onLost: (reason: TxnAbortedError) => void;
  readonly #controller = new AbortController();
  #stopListening: (() => void) | undefined;
  #timer: Timer | undefined;
  #aliveAt: number;
  readonly #startedAt: number;
  #isTooOld = false;

  constructor(
    txn: TxnIdentity,
    { primary, ttlMs = MANAGED_LOCK_TTL_MS, isHeldUp = () => false, maxAgeMs, onAlive }:
      & AliveOptions
      & HeartbeatOptions
      & { readonly primary: Uint8Array },
    onLost: (reason: TxnAbortedError) => void,
  ) {
    this.primary = primary;
    this.#ttlMs = ttlMs;
    this.#isHeldUp = isHeldUp;
    this.#maxAgeMs = maxAgeMs ?? txn.session.settings.maxTransactionTtlMs;
    this.#onAlive = onAlive;
    this.#txn = txn;
    this.#onLost = onLost;
    this.#startedAt = this.#aliveAt = this.#now();
  }

  start(): void {
    this.#stopListening = onAborted(this.#txn.session.closing, () => this.stop());
    this.#schedule(this.#ttlMs * BEAT);
  }

  stop(): void {
    if (!this.#controller.signal.aborted) {
      const durationMs = this.#now() - this.#startedAt;
      this.#txn.session.settings.observe({ type: "heartbeat-end", durationMs, isTooOld: this.#isTooOld });
    }
    this.#timer?.cancel();
    this.#stopListening?.();
    this.#controller.abort(STOPPED);
  }

  #schedule(ms: number): void {
    const { clock } = this.#txn.session.settings.environment;
    // A transaction that was forgotten must not keep the program from ending.
    this.#timer = clock.timer(ms, () => void this.#tick(), { background: true });
  }

  /** Never rejects. */
  async #tick(): Promise<void> {
    let nextMs = this.#ttlMs * BEAT;
    if (this.#isHeldUp()) {
      this.#aliveAt = this.#now();
      return this.#schedule(nextMs);
    }
    try {
      const end = await this.#send();
      if (this.#controller.signal.aborted) return;
      if (end !== undefined) return this.#onLost(end);
      this.#aliveAt = this.#now();
    } catch (error) {
      if (this.#controller.signal.aborted) return;
      // client-go gives up silently when it gets no timestamp; here that is like any failure.
      if (this.#now() - this.#aliveAt > this.#ttlMs * GIVE_UP) {
        return this.#onLost(this.#lost("the primary key could not be reached", error));
      }
      // The next sign of life in its time would come when the lock is over.
      nextMs = this.#ttlMs * AGAIN;
    }
    this.#schedule(nextMs);
  }

  #now(): number {
    return this.#txn.session.settings.environment.clock.now();
  }

  /** Sends one sign of life. Returns why there will be no other, if so. */
  async #send(): Promise<TxnAbortedError | undefined> {
    const { session, startTs, context } = this.#txn;
    const { environment, observe: observer } = session.settings;
    const deadline = Deadline.after(environment.clock, this.#ttlMs * SEND, this.#controller.signal);
    const operation = new Operation("txn.heartbeat", { deadline, environment, observer });
    const now = await session.oracle.timestamp(operation);
    // By the clock of the cluster: readers measure the age of the lock by that.
    const uptimeMs = physicalMsOf(now) - physicalMsOf(startTs);
    if (uptimeMs > this.#maxAgeMs) {
      this.#isTooOld = true;
      return this.#lost(`the transaction is ${uptimeMs} ms old, the limit is ${this.#maxAgeMs} ms`);
    }
    const { minCommitTs } = this.#txn;
    if (this.#onAlive !== undefined) minCommitTs.raise(now, "heartbeat");
    const leastTs = this.#onAlive === undefined ? 0n : minCommitTs.value;
    const request = session.routing.sender.request(COMMANDS.KvTxnHeartBeat, {
      primaryLock: this.primary,
      startVersion: startTs,
      adviseLockTtl: BigInt(uptimeMs + Math.ceil(this.#ttlMs)),
      minCommitTs: leastTs,
    }, { context });
    const reply = await sendToKey(session.routing, this.primary, { request, operation });
    if (reply.error === undefined) {
      if (!this.#controller.signal.aborted) this.#onAlive?.(leastTs);
      return undefined;
    }
    return this.#lost(
      "the primary key is no longer locked",
      writeErrorOf(reply.error, { txn: this.#txn, method: "KvTxnHeartBeat" }),
    );
  }

  #lost(seen: string, cause?: unknown): TxnAbortedError {
    const { startTs } = this.#txn;
    return new TxnAbortedError(`Transaction heartbeat stopped: ${seen}`, { startTs, cause });
  }
}

/**
 * Parts of the time to live: from one sign of life to the next, how long one is tried, and when the next one
 * follows if it failed. client-go has the first one only, 10 s, and takes a primary for lost after 10 failures
 * (`maxConsecutiveFailure`).
 */
const BEAT = 1 / 2;
const SEND = 1 / 4;
const AGAIN = 1 / 20;
const GIVE_UP = 10 * BEAT;
const STOPPED = new DOMException("The transaction needs no more heartbeats", "AbortError");
