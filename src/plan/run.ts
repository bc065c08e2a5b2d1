// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../async/time/deadline.ts";
import type { Operation } from "../async/operation/operation.ts";
import { Pace } from "../async/time/time_slice.ts";

/**
 * Processes one shard. Returns its replacements if it must be resharded (its region split or moved), and
 * undefined when it is done.
 */
export type PartWork<P> = (part: P, operation: Operation) => Promise<readonly P[] | undefined>;

/** Produces shards lazily, while earlier ones run. */
export interface PartSource<P> {
  readonly isOver: boolean;
  /** Returns the next shards; empty only when exhausted. */
  next(operation: Operation): Promise<readonly P[]>;
}

export interface RunOptions {
  readonly operation: Operation;
  /** Maximum shards in flight. */
  readonly concurrency: number;
}

/**
 * Processes all shards with bounded concurrency. After the first failure, queued shards are dropped, and
 * those in flight are aborted and awaited, so that no work outlives the call.
 */
export async function runParts<P>(
  parts: readonly P[] | PartSource<P>,
  work: PartWork<P>,
  { operation, concurrency }: RunOptions,
): Promise<void> {
  const source = "next" in parts ? parts : undefined;
  let rest = "next" in parts ? await parts.next(operation) : parts;
  const isAll = source === undefined || source.isOver;
  // Fast path: a single shard needs neither an abort signal nor a child operation.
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
  /** Set while yielding to the event loop. */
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
    // Release the listeners on the shards' signals.
    this.#stop.abort(DONE);
    if (this.#failure === undefined) return;
    // On timeout or abort, any shard's write may have been applied. Otherwise the first failure decides the
    // error, and shards that it canceled do not make it undetermined.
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
      // Starting a shard encodes its request synchronously, so yield when the time slice expires.
      if (this.#pace.isOver(PART_STEPS)) return void this.#pause();
    }
    // Prefetch the next shards while the current ones run.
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

  /** Never rejects. */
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

  /** Never rejects: `run()` throws the recorded failure. */
  async #do({ part, operation }: Task<P>): Promise<void> {
    try {
      const instead = await this.#work(part, operation) ?? [];
      const [only] = instead;
      // A shard that was not split keeps its backoff state.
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

  /** The first failure cancels the other shards. */
  #fail(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = { error };
    this.#stop.abort(error);
  }
}

/** Enough steps to make the time slicer read the clock after every shard. */
const PART_STEPS = 64;

// Preallocated: creating an error would cost more than the rest of a small call.
const DONE = new DOMException("All parts are done", "AbortError");
