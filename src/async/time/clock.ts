// SPDX-License-Identifier: Apache-2.0
// The only module that uses the runtime's clock, timers and random number generator.

import { runDetached } from "../context.ts";
import { IS_WORKERD, loadBuiltin } from "../runtime.ts";

/** A handle to a pending timer. */
export interface Timer {
  /** Cancels the timer. Does nothing if it has fired or was canceled. */
  cancel(): void;
  /** Sets whether the timer keeps the process alive. Absent where the runtime or clock cannot change that. */
  readonly keepAlive?: ((shouldRef: boolean) => void) | undefined;
}

/** The time source. Simulations and tests pass their own. */
export interface Clock {
  /** Monotonic time in milliseconds; only differences are meaningful. */
  now(): number;
  /**
   * Unix time in milliseconds, for protocol fields that carry wall time. Correctness does not depend on it.
   */
  wallNow(): number;
  /**
   * Runs the callback once after `ms`. A `background` timer is unreferenced where the runtime supports it,
   * and runs outside the caller's async context.
   */
  timer(ms: number, callback: () => void, options?: { readonly background?: boolean }): Timer;
  /** Runs the callback in a later event loop turn, after due timers and I/O. Fake clocks omit it. */
  turn?(callback: () => void): void;
  /**
   * Runs the callback after the object is garbage-collected, unless cancelled. Deterministic clocks omit it.
   */
  onCollected?(object: object, callback: () => void): Timer;
  /** @deprecated Use `onCollected`. */
  afterLife?(object: object, callback: () => void): Timer;
  /**
   * Pauses a virtual clock until real asynchronous work, such as loading a module, has settled. Real clocks
   * omit it.
   */
  pauseFor?<T>(work: Promise<T>): Promise<T>;
}

/** A random number generator. */
export interface Random {
  /** A number in `[0, 1)`. */
  next(): number;
}

/** The library's external dependencies, other than the network. */
export interface Environment {
  /** The time source. */
  readonly clock: Clock;
  /** A random number generator. */
  readonly random: Random;
}

type Timers = Pick<typeof globalThis, "setTimeout" | "clearTimeout" | "setImmediate">;

/**
 * Returns the native timer function. With a test runner's fake timers, a client call would hang in its first
 * backoff.
 */
function nativeTimer<N extends keyof Timers>(name: N): Timers[N] {
  const timerFn = loadBuiltin<Timers>("node:timers")?.[name] ?? globalThis[name];
  // @sinonjs/fake-timers (Vitest) also patches `node:timers`, and keeps the original function on its `clock`.
  const fakeTimer = timerFn as { readonly clock?: Record<string, unknown> } | undefined;
  return (fakeTimer?.clock?.[`_${name}`] ?? timerFn) as Timers[N];
}

const setTimeout = nativeTimer("setTimeout");
const clearTimeout = nativeTimer("clearTimeout");
// Edge runtimes lack `setImmediate`.
const setImmediate: (callback: () => void) => unknown = nativeTimer("setImmediate") ??
  ((callback) => setTimeout(callback, 0));
const performance = loadBuiltin<typeof globalThis>("node:perf_hooks")?.performance ??
  globalThis.performance;

/** The maximum delay of `setTimeout`; a longer one fires immediately. */
const MAX_DELAY_MS = 2_147_483_647;

function systemTimer(ms: number, callback: () => void, options?: { readonly background?: boolean }): Timer {
  if (ms > MAX_DELAY_MS) {
    // Chain timers to cover the delay.
    let nextTimer: Timer | undefined;
    const firstTimer = systemTimer(MAX_DELAY_MS, () => {
      nextTimer = systemTimer(ms - MAX_DELAY_MS, callback, options);
    }, options);
    return {
      cancel(): void {
        firstTimer.cancel();
        nextTimer?.cancel();
      },
    };
  }
  const isBackground = options?.background === true;
  const start = (): unknown => setTimeout(callback, Math.max(0, ms));
  const handle: unknown = isBackground ? runDetached(start) : start();
  const keepAlive = isUnrefable(handle)
    ? (shouldRef: boolean): void => shouldRef ? handle.ref() : handle.unref()
    : undefined;
  if (isBackground) keepAlive?.(false);
  return {
    keepAlive,
    cancel(): void {
      clearTimeout(handle as Parameters<typeof clearTimeout>[0]);
    },
  };
}

function isUnrefable(handle: unknown): handle is { ref(): void; unref(): void } {
  return typeof handle === "object" && handle !== null && "unref" in handle &&
    typeof handle.unref === "function";
}

/**
 * Shared by all clients. Disabled in Cloudflare Workers, where finalizers run outside any request and cannot
 * do I/O.
 */
const finalizers = IS_WORKERD || typeof FinalizationRegistry === "undefined"
  ? undefined
  : new FinalizationRegistry<() => void>((callback) => callback());

/** The system clock. Fake timers affect only `wallNow()`, which follows `Date.now()`. */
export const systemClock: Clock = {
  now: () => performance.now(),
  wallNow: () => Date.now(),
  timer: systemTimer,
  turn: (callback) => {
    setImmediate(callback);
  },
  onCollected,
  afterLife: onCollected,
};

function onCollected(object: object, callback: () => void): Timer {
  const timer = { cancel: () => void finalizers?.unregister(timer) };
  finalizers?.register(object, callback, timer);
  return timer;
}

export const systemRandom: Random = { next: () => Math.random() };

export const systemEnvironment: Environment = { clock: systemClock, random: systemRandom };

/** Resolves in the next event loop turn, after all pending microtasks. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

/** Like {@linkcode Clock.turn}, but also works on a fake clock. */
export function inNextTurn(clock: Clock, callback: () => void): void {
  if (clock.turn === undefined) clock.timer(0, callback, { background: true });
  else clock.turn(callback);
}

/**
 * Like `queueMicrotask()`, but unaffected by Jest's fake timers. An error in the callback is an uncaught
 * exception.
 */
export function microtask(callback: () => void): void {
  RESOLVED.then(() => {
    try {
      callback();
    } catch (error) {
      setImmediate(() => {
        throw error;
      });
    }
  });
}

const RESOLVED = Promise.resolve();

/** Waits for a dynamic import without letting virtual time pass. */
export function loadModule<T>(clock: Clock, modulePromise: Promise<T>): Promise<T> {
  return clock.pauseFor?.(modulePromise) ?? modulePromise;
}

/**
 * A point in time whose age is never underestimated. The monotonic clock may stop while the machine is
 * suspended or frozen, so the wall clock is checked too. The wall clock can jump, so use the age only where
 * an overestimate is harmless, such as to refresh a cache.
 */
export class Instant {
  /** The time on the clock's scale. */
  readonly at: number;
  readonly #clock: Clock;
  readonly #wallStartedAt: number;

  /** Captures the current time. */
  constructor(clock: Clock) {
    this.#clock = clock;
    this.at = clock.now();
    this.#wallStartedAt = clock.wallNow();
  }

  get ageMs(): number {
    return Math.max(
      this.#clock.now() - this.at,
      this.#clock.wallNow() - this.#wallStartedAt - WALL_CLOCK_TOLERANCE_MS,
    );
  }
}

/** Tolerance for the wall clock's millisecond resolution and routine adjustments. */
const WALL_CLOCK_TOLERANCE_MS = 1_000;
