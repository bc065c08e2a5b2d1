// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../async/time/deadline.ts";
import type { Operation } from "../async/operation/operation.ts";
import { Pace } from "../async/time/time_slice.ts";

/**
 * Does one part. Returns the parts that take its place when it could not be done as it was (its
 * region has split or moved), and nothing when it is done.
 */
export type PartWork<P> = (part: P, operation: Operation) => Promise<readonly P[] | undefined>;

/** Parts that are made while others are worked on. */
export interface PartSource<P> {
  /** Whether there are no more. */
  readonly isOver: boolean;
  /** The next parts; none only when it is over. */
  next(operation: Operation): Promise<readonly P[]>;
}

/** Options of {@linkcode runParts}. */
export interface RunOptions {
  readonly operation: Operation;
  /** Parts that are worked on at a time. */
  readonly concurrency: number;
}

/**
 * Works on all parts, a few at a time. The first failure ends the rest: parts that wait are
 * dropped, those under way are aborted and waited for, so that nothing runs on behind the caller.
 */
export async function runParts<P>(
  parts: readonly P[] | PartSource<P>,
  work: PartWork<P>,
  { operation, concurrency }: RunOptions,
): Promise<void> {
  const source = "next" in parts ? parts : undefined;
  let rest = "next" in parts ? await parts.next(operation) : parts;
  const isAll = source === undefined || source.isOver;
  // A single part is the common case, and needs neither a signal nor an account of its own.
  while (isAll && rest.length === 1) rest = await work(rest[0] as P, operation) ?? [];
  if (rest.length > 0) await new Run(work, { operation, concurrency }, isAll ? undefined : source).run(rest);
}

interface Task<P> {
  readonly part: P;
  readonly operation: Operation;
}

class Run<P> {
  readonly #work: PartWork<P>;
  readonly #whole: Operation;
  readonly #concurrency: number;
  readonly #source: PartSource<P> | undefined;
  readonly #stop = new AbortController();
  readonly #deadline: Deadline;
  readonly #waiting: Task<P>[] = [];
  readonly #pace: Pace;
  #running = 0;
  #isLoading = false;
  /** Others have their turn before the next parts begin. */
  #isPausing = false;
  #failure: { readonly error: unknown } | undefined;
  #isInDoubt = false;
  #settle: () => void = () => {};

  constructor(
    work: PartWork<P>,
    { operation, concurrency }: RunOptions,
    source: PartSource<P> | undefined,
  ) {
    this.#work = work;
    this.#whole = operation;
    this.#concurrency = concurrency;
    this.#source = source;
    this.#deadline = operation.deadline.withSignal(this.#stop.signal);
    this.#pace = new Pace(operation.deadline.clock);
  }

  async run(parts: readonly P[]): Promise<void> {
    const settled = new Promise<void>((resolve) => this.#settle = resolve);
    this.#add(parts);
    this.#startNext();
    await settled;
    // Ends the listeners that the parts' signals keep.
    this.#stop.abort(DONE);
    if (this.#failure === undefined) return;
    // When time or patience ran out for all of them, a write of any part may have happened. A
    // failure of one part speaks for itself: that others were cut short says nothing about it.
    if (this.#isInDoubt && this.#whole.deadline.isExpired()) this.#whole.markUndetermined("open");
    throw this.#failure.error;
  }

  #add(parts: readonly P[]): void {
    for (const part of parts) this.#waiting.push({ part, operation: this.#fork() });
  }

  #fork(): Operation {
    return this.#whole.fork({ deadline: this.#deadline, isolatesUndetermined: true });
  }

  #startNext(): void {
    if (this.#isPausing) return;
    while (this.#running < this.#concurrency && this.#failure === undefined) {
      const task = this.#waiting.shift();
      if (task === undefined) break;
      this.#running++;
      void this.#do(task);
      // A request is made and written before the next part has its turn.
      if (this.#pace.isOver(PART_STEPS)) return void this.#pause();
    }
    // One step ahead, so that nobody has to wait for what can be made meanwhile.
    if (this.#waiting.length === 0 && this.#failure === undefined) this.#loadNext();
    if (this.#running === 0 && !this.#isLoading) this.#settle();
  }

  async #pause(): Promise<void> {
    this.#isPausing = true;
    await this.#pace.next();
    this.#isPausing = false;
    this.#startNext();
  }

  #loadNext(): void {
    const source = this.#source;
    if (source === undefined || source.isOver || this.#isLoading) return;
    this.#isLoading = true;
    void this.#load(source);
  }

  /** Never rejects either. */
  async #load(source: PartSource<P>): Promise<void> {
    const operation = this.#fork();
    try {
      this.#add(await source.next(operation));
    } catch (error) {
      this.#fail(error);
    }
    this.#whole.join(operation);
    this.#isLoading = false;
    this.#startNext();
  }

  /** Never rejects: what fails is kept for `run`. */
  async #do({ part, operation }: Task<P>): Promise<void> {
    try {
      const instead = await this.#work(part, operation) ?? [];
      const [only] = instead;
      // A part that did not fall apart goes on with its own account of waits.
      if (instead.length === 1 && only !== undefined) this.#waiting.unshift({ part: only, operation });
      else this.#add(instead);
    } catch (error) {
      if (operation.isUndetermined) this.#isInDoubt = true;
      if (operation.isUndetermined && this.#failure === undefined) this.#whole.markUndetermined("open");
      this.#fail(error);
    }
    this.#whole.join(operation);
    this.#running--;
    this.#startNext();
  }

  /** The first failure ends the rest. */
  #fail(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = { error };
    this.#stop.abort(error);
  }
}

/** A part is worth a look at the clock. */
const PART_STEPS = 64;

// Made once: an error of its own each time would cost more than the rest of a small call.
const DONE = new DOMException("All parts are done", "AbortError");
