// SPDX-License-Identifier: Apache-2.0

type Listener = (() => void) | { handleEvent(): void };

/**
 * An `AbortController` for internal work. A native one is expensive to abort, above all in Cloudflare Workers:
 * it dispatches an event, and creates and serializes an error that is rarely read.
 *
 * Like a polyfill's, its signal has only the members below. Convert it with `nativeSignal()` for user code and
 * for platform APIs such as `AbortSignal.any()`.
 */
export class Canceler {
  aborted = false;
  /** Owned by `abort.ts`. */
  multiplexer: Listener | undefined;
  readonly #createReason: () => unknown;
  #reason: unknown;
  /** Most cancelers have one listener at a time, and need no set. */
  #firstListener: Listener | undefined;
  #laterListeners: Set<Listener> | undefined;
  #native: AbortController | undefined;

  /** @param createReason supplies the reason on first use, if `abort()` was given none */
  constructor(createReason: () => unknown = defaultReason) {
    this.#createReason = createReason;
  }

  get signal(): AbortSignal {
    return this as unknown as AbortSignal;
  }

  /** A native signal, which aborts before any listener of this one runs. */
  get native(): AbortSignal {
    this.#native ??= new AbortController();
    if (this.aborted) this.#native.abort(this.reason);
    return this.#native.signal;
  }

  get reason(): unknown {
    if (this.aborted && this.#reason === undefined) this.#reason = this.#createReason();
    return this.#reason;
  }

  /** Idempotent. */
  abort(reason?: unknown): void {
    if (this.aborted) return;
    this.aborted = true;
    this.#reason = reason;
    this.#native?.abort(this.reason);
    if (this.#firstListener !== undefined) notify(this.#firstListener);
    this.#laterListeners?.forEach(notify);
    this.#firstListener = this.#laterListeners = undefined;
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason;
  }

  /** The listener must not throw. */
  addEventListener(_type: "abort", listener: Listener): void {
    if (this.aborted || listener === this.#firstListener) return;
    if (this.#firstListener === undefined && this.#laterListeners === undefined) {
      this.#firstListener = listener;
    } else (this.#laterListeners ??= new Set()).add(listener);
  }

  removeEventListener(_type: "abort", listener: Listener): void {
    if (listener === this.#firstListener) this.#firstListener = undefined;
    else this.#laterListeners?.delete(listener);
  }
}

function notify(listener: Listener): void {
  if (typeof listener === "function") listener();
  else listener.handleEvent();
}

function defaultReason(): unknown {
  return AbortSignal.abort().reason;
}
