// SPDX-License-Identifier: Apache-2.0
// Many calls that listen to one signal: that of a service, or of the client itself.
//
// Each has a place in a line of ours, and the signal one listener for all. The listeners of Node are linked: one that
// was removed still refers to the next. So a dead one among the old objects keeps all calls after it, until the next
// full collection.

import { type InLine, WaitingLine } from "./wait_queue.ts";

/** Hears once that a signal is aborted, unless it is done before. */
export interface AbortListener extends InLine {
  onAbort(): void;
}

/** Who listens to a signal. */
class Listeners {
  readonly #signal: AbortSignal;
  readonly #line = new WaitingLine<AbortListener>();

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  add(listener: AbortListener): void {
    if (this.#line.size === 0) this.#signal.addEventListener("abort", this);
    this.#line.add(listener);
  }

  noteDone(): void {
    this.#line.noteDone();
    if (this.#line.size === 0) this.#signal.removeEventListener("abort", this);
  }

  /** Called by the signal. */
  handleEvent(): void {
    this.#signal.removeEventListener("abort", this);
    for (const listener of this.#line.take(Infinity)) {
      if (listener.isDone) continue;
      try {
        listener.onAbort();
      } catch (error) {
        // As of a listener of its own: it is reported, and the others hear all the same.
        queueMicrotask(() => {
          throw error;
        });
      }
    }
  }
}

const LISTENERS = new WeakMap<AbortSignal, Listeners>();

/** Lets somebody hear when a signal is aborted; of one that is, nobody hears any more. */
export function listenToAbort(signal: AbortSignal, listener: AbortListener): void {
  if (signal.aborted) return;
  let listeners = LISTENERS.get(signal);
  if (listeners === undefined) {
    listeners = new Listeners(signal);
    LISTENERS.set(signal, listeners);
  }
  listeners.add(listener);
}

/** Somebody who listened is done. */
export function noteListenerDone(signal: AbortSignal): void {
  if (!signal.aborted) LISTENERS.get(signal)?.noteDone();
}

/** Calls back when a signal is aborted, unless the returned function was called before. */
export function onAborted(signal: AbortSignal, callback: () => void): () => void {
  const listener = {
    isDone: false,
    onAbort(): void {
      listener.isDone = true;
      callback();
    },
  };
  listenToAbort(signal, listener);
  return () => {
    if (listener.isDone) return;
    listener.isDone = true;
    callback = forgotten;
    noteListenerDone(signal);
  };
}

function forgotten(): void {}
