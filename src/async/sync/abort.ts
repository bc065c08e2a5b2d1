// SPDX-License-Identifier: Apache-2.0
// Multiplexes the abort callbacks of many calls onto one "abort" listener per signal, such as a service's or
// the client's.
//
// Node keeps listeners in a linked list, and a removed one still points to its successor. With a listener per
// call, one dead listener in the old generation would retain all later calls until the next full GC.

import { Canceler } from "./canceler.ts";
import { type QueueEntry, WaitQueue } from "./wait_queue.ts";

/** Notified once when the signal aborts, unless `isDone` is set first. */
export interface AbortListener extends QueueEntry {
  onAbort(): void;
}

class AbortListeners {
  readonly #signal: AbortSignal;
  readonly #queue = new WaitQueue<AbortListener>();

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  add(listener: AbortListener): void {
    if (this.#queue.size === 0) this.#signal.addEventListener("abort", this);
    this.#queue.add(listener);
  }

  onListenerDone(): void {
    this.#queue.recordDone();
    if (this.#queue.size === 0) this.#signal.removeEventListener("abort", this);
  }

  /** Implements `EventListener`. */
  handleEvent(): void {
    this.#signal.removeEventListener("abort", this);
    for (const listener of this.#queue.dequeue(Infinity)) {
      if (listener.isDone) continue;
      try {
        listener.onAbort();
      } catch (error) {
        // Like a native listener: report the error as uncaught, and still notify the others.
        queueMicrotask(() => {
          throw error;
        });
      }
    }
  }
}

const LISTENERS = new WeakMap<AbortSignal, AbortListeners>();

/** Registers a listener. Does nothing if the signal is already aborted. */
export function listenToAbort(signal: AbortSignal, listener: AbortListener): void {
  if (signal.aborted) return;
  listenersOf(signal).add(listener);
}

/** Must be called after a registered listener sets `isDone`. */
export function onListenerDone(signal: AbortSignal): void {
  if (!signal.aborted) listenersOf(signal).onListenerDone();
}

function listenersOf(signal: AbortSignal): AbortListeners {
  // Cancelers are short-lived, and each entry of a WeakMap slows the garbage collector.
  if (signal instanceof Canceler) {
    return (signal.multiplexer ??= new AbortListeners(signal)) as AbortListeners;
  }
  let listeners = LISTENERS.get(signal);
  if (listeners === undefined) LISTENERS.set(signal, listeners = new AbortListeners(signal));
  return listeners;
}

/** Runs the callback when the signal aborts. Returns a function that unregisters it. */
export function onAborted(signal: AbortSignal, callback: () => void): () => void {
  const listener = new CallbackListener(callback);
  listenToAbort(signal, listener);
  return () => {
    if (listener.isDone) return;
    listener.isDone = true;
    listener.callback = noop;
    onListenerDone(signal);
  };
}

class CallbackListener implements AbortListener {
  isDone = false;
  callback: () => void;

  constructor(callback: () => void) {
    this.callback = callback;
  }

  onAbort(): void {
    this.isDone = true;
    this.callback();
  }
}

function noop(): void {}

/** Caches the native wrapper of each non-native signal, so that only one listener is added to that signal. */
const NATIVE_SIGNALS = new WeakMap<AbortSignal, AbortSignal>();

/**
 * Returns the signal if it is native, or else a native signal that aborts with it. `AbortSignal.any()`
 * rejects signals from polyfills and other realms, and old polyfills lack `reason`.
 */
export function nativeSignal(signal: AbortSignal): AbortSignal;
export function nativeSignal(signal: AbortSignal | undefined): AbortSignal | undefined;
export function nativeSignal(signal: AbortSignal | undefined): AbortSignal | undefined {
  if (signal === undefined || isNative(signal)) return signal;
  if (signal instanceof Canceler) return signal.native;
  const cached = NATIVE_SIGNALS.get(signal);
  if (cached !== undefined) return cached;
  const controller = new AbortController();
  const forwardAbort = (): void => controller.abort(signal.reason);
  if (signal.aborted) forwardAbort();
  else signal.addEventListener("abort", forwardAbort, { once: true });
  NATIVE_SIGNALS.set(signal, controller.signal);
  return controller.signal;
}

function isNative(signal: unknown): boolean {
  return signal instanceof AbortSignal;
}

export function anySignal(a: AbortSignal | undefined, b: AbortSignal | undefined): AbortSignal | undefined {
  const nativeA = nativeSignal(a);
  const nativeB = nativeSignal(b);
  return nativeA === undefined || nativeB === undefined
    ? nativeA ?? nativeB
    : AbortSignal.any([nativeA, nativeB]);
}
