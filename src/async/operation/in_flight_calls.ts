// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import type { Clock } from "../time/clock.ts";
import type { Idleness } from "../time/idle_detector.ts";
import { requestScope } from "../request_scope.ts";

/** The public calls of a client that are under way, and whether more may begin. */
export class Running {
  /** Each call keeps the client awake. */
  readonly idleness: Idleness | undefined;
  readonly #isInScope = requestScope();
  #size = 0;
  #isShut = false;
  #onNone: (() => void) | undefined;

  constructor(idleness?: Idleness) {
    this.idleness = idleness;
  }

  /** How many there are. */
  get size(): number {
    return this.#size;
  }

  /** Nothing new may begin. */
  get isShut(): boolean {
    return this.#isShut;
  }

  /** Lets nothing new begin. What runs goes on. */
  shut(): void {
    this.assertInScope();
    this.#isShut = true;
  }

  /** Throws where a new call must not begin. */
  assertOpen(name: string): void {
    if (this.#isShut) throw new TikvError("closed", `Cannot run ${name}: the client is closed`);
    this.assertInScope();
  }

  /** Counts a call until {@linkcode Running.leave}. */
  enter(): void {
    this.assertInScope();
    this.#size++;
    this.idleness?.hold();
  }

  /** A call is over. */
  leave(): void {
    this.idleness?.release();
    if (--this.#size === 0) this.#onNone?.();
  }

  /**
   * Resolves when nothing runs any more, or when the signal is aborted. Whoever makes one call after the other
   * has no call between two of them: nothing has to run for a whole turn.
   */
  async none(clock: Clock, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#size > 0) await this.#noneOrAborted(signal);
      await turnOf(clock);
      if (this.#size === 0) return;
    }
  }

  /** Throws in another Worker request than the one that created the client. */
  assertInScope(): void {
    if (this.#isInScope?.() !== false) return;
    throw new TikvError(
      "misuse",
      "Cannot use a client of another request: in Cloudflare Workers, connect once per request or keep the " +
        "client in a Durable Object",
    );
  }

  #noneOrAborted(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        signal.removeEventListener("abort", done);
        this.#onNone = undefined;
        resolve();
      };
      signal.addEventListener("abort", done);
      this.#onNone = done;
    });
  }
}

/** Lets all that is ready go on. */
async function turnOf(clock: Clock): Promise<void> {
  if (clock.turn !== undefined) return await new Promise((resolve) => clock.turn?.(resolve));
  for (let i = 0; i < MICROTASKS; i++) await undefined;
}

/** On a clock that stands still; more than there are between an answer and the next call of its caller. */
const MICROTASKS = 64;
