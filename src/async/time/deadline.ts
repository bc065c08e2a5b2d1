// SPDX-License-Identifier: Apache-2.0

import { type AbortListener, listenToAbort, nativeSignal, onAborted, onListenerDone } from "../sync/abort.ts";
import { Canceler } from "../sync/canceler.ts";
import type { Clock, Timer } from "./clock.ts";
import { TimeoutError } from "../../errors.ts";

/**
 * The deadline of an operation: a time, an abort signal, or both. Each public call creates one and passes it
 * down; inner steps can only shorten it.
 */
export class Deadline {
  readonly clock: Clock;
  /** The expiry time on the clock's scale; `Infinity` if there is no timeout. */
  readonly at: number;
  /**
   * Like `signal`, but it may be a `Canceler`'s. Using it avoids creating a native signal.
   * @internal
   */
  readonly token: AbortSignal | undefined;
  /** The start time of the operation, for error messages. */
  readonly startedAt: number;
  /** A system timer can fire a millisecond or two before the clock reaches its time. */
  #hasTimerFired = false;

  constructor(clock: Clock, at: number, signal?: AbortSignal, startedAt: number = clock.now()) {
    this.clock = clock;
    this.at = at;
    this.token = signal instanceof Canceler ? signal : nativeSignal(signal);
    this.startedAt = startedAt;
  }

  /** Returns a deadline that expires `timeoutMs` from now. */
  static after(clock: Clock, timeoutMs: number, signal?: AbortSignal): Deadline {
    const now = clock.now();
    return new Deadline(clock, now + timeoutMs, signal, now);
  }

  /** Returns a deadline that never expires and cannot be aborted. */
  static never(clock: Clock): Deadline {
    return new Deadline(clock, Infinity);
  }

  /** The earlier of this deadline and `timeoutMs` from now, with the same signal. */
  within(timeoutMs: number): Deadline {
    const at = this.clock.now() + timeoutMs;
    return at >= this.at ? this : new Deadline(this.clock, at, this.token, this.startedAt);
  }

  /** The same deadline with an additional abort signal. */
  withSignal(signal: AbortSignal): Deadline {
    const own = this.signal;
    const combinedSignal = own === undefined ? signal : AbortSignal.any([own, nativeSignal(signal)]);
    return new Deadline(this.clock, this.at, combinedSignal, this.startedAt);
  }

  get signal(): AbortSignal | undefined {
    return nativeSignal(this.token);
  }

  remainingMs(): number {
    return Math.max(0, this.at - this.clock.now());
  }

  elapsedMs(): number {
    return this.clock.now() - this.startedAt;
  }

  get isAborted(): boolean {
    return this.token !== undefined && this.token.aborted;
  }

  /**
   * Returns whether an error is the signal's abort reason. The reason can be any value, even a `TikvError`,
   * so it does not indicate the outcome of the aborted work.
   */
  isAbortReason(error: unknown): boolean {
    return this.token !== undefined && this.token.aborted && error === this.token.reason;
  }

  isExpired(): boolean {
    return this.isAborted || this.#hasTimerFired || this.clock.now() >= this.at;
  }

  /** @deprecated Use `isExpired()`. */
  isOver(): boolean {
    return this.isExpired();
  }

  /** Throws the signal's reason if it is aborted, or a {@linkcode TimeoutError} if the deadline has passed. */
  throwIfExpired(action: string): void {
    if (this.token?.aborted) throw this.token.reason;
    if (this.#hasTimerFired || this.clock.now() >= this.at) throw this.timeoutError(action);
  }

  /** @deprecated Use `throwIfExpired()`. */
  throwIfOver(action: string): void {
    this.throwIfExpired(action);
  }

  /** The error for an operation that timed out during `action`. */
  timeoutError(action: string, cause?: unknown): TimeoutError {
    const elapsedMs = Math.round(this.elapsedMs());
    return new TimeoutError(`Timed out after ${elapsedMs} ms trying to ${action}`, {
      cause,
      context: { elapsedMs },
    });
  }

  /**
   * Races `promise` against the deadline. This does not cancel the underlying work; the caller must do that.
   */
  race<T>(promise: Promise<T>, action: string): Promise<T> {
    if (this.at === Infinity && this.token === undefined) return promise;
    return new Promise<T>((resolve, reject) => {
      const stop = this.onExpired(action, reject);
      promise.then(
        (value) => {
          stop();
          resolve(value);
        },
        (error) => {
          stop();
          reject(error);
        },
      );
    });
  }

  /**
   * Invokes the callback once on expiry or abort, with the timeout error or abort reason; synchronously if
   * already expired. The returned function removes the listener and the timer.
   */
  onExpired(
    action: string,
    callback: (reason: unknown) => void,
    timers: Pick<Clock, "timer"> = this.clock,
  ): () => void {
    const { token: signal } = this;
    if (signal?.aborted) {
      callback(signal.reason);
      return noop;
    }
    const remainingMs = this.at - this.clock.now();
    if (remainingMs <= 0 || this.#hasTimerFired) {
      callback(this.timeoutError(action));
      return noop;
    }
    const listener = new ExpiryListener(signal, callback);
    if (remainingMs !== Infinity) {
      listener.timer = timers.timer(remainingMs, () => {
        this.#hasTimerFired = true;
        listener.notify(this.timeoutError(action));
      });
    }
    return () => listener.stop();
  }

  /** @deprecated Use `onExpired()`. */
  onOver(action: string, callback: (reason: unknown) => void): () => void {
    return this.onExpired(action, callback);
  }

  /** Sleeps for `ms`. Rejects if the deadline expires or is aborted first. */
  sleep(ms: number, action: string): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.clock.now() + ms < this.at) {
        const { token: signal } = this;
        if (signal?.aborted) return reject(signal.reason);
        const timer = this.clock.timer(ms, () => {
          stopListening?.();
          resolve();
        });
        const stopListening = signal && onAborted(signal, () => {
          timer.cancel();
          reject(signal.reason);
        });
      } else {
        this.onExpired(action, reject);
      }
    });
  }
}

/** Calls back once, for a timer or for an abort. */
class ExpiryListener implements AbortListener {
  isDone = false;
  timer: Timer | undefined;
  readonly #signal: AbortSignal | undefined;
  #callback: (reason: unknown) => void;

  constructor(signal: AbortSignal | undefined, callback: (reason: unknown) => void) {
    this.#signal = signal;
    this.#callback = callback;
    if (signal !== undefined) listenToAbort(signal, this);
  }

  onAbort(): void {
    this.notify(this.#signal?.reason);
  }

  notify(reason: unknown): void {
    const callback = this.#callback;
    this.stop();
    callback(reason);
  }

  stop(): void {
    if (this.isDone) return;
    this.isDone = true;
    this.timer?.cancel();
    // The signal removes its listeners lazily.
    this.timer = undefined;
    this.#callback = noop;
    if (this.#signal !== undefined) onListenerDone(this.#signal);
  }
}

function noop(): void {}
