// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../async/time/deadline.ts";
import type { Operation } from "../async/operation/operation.ts";
import { TimeSlicer } from "../async/time/time_slice.ts";

/**
 * Processes one shard. Returns its replacements if it must be resharded (its region split or moved), and
 * undefined when it is done.
 */
export type ShardWork<P> = (shard: P, operation: Operation) => Promise<readonly P[] | undefined>;

/** Produces shards lazily, while earlier ones run. */
export interface ShardSource<P> {
  readonly isDone: boolean;
  /** Returns the next shards; empty only when exhausted. */
  next(operation: Operation): Promise<readonly P[]>;
}

export interface ShardRunOptions {
  readonly operation: Operation;
  /** Maximum shards in flight. */
  readonly concurrency: number;
}

/**
 * Processes all shards with bounded concurrency. After the first failure, queued shards are dropped, and
 * those in flight are aborted and awaited, so that no work outlives the call.
 */
export async function runShards<P>(
  shards: readonly P[] | ShardSource<P>,
  work: ShardWork<P>,
  { operation, concurrency }: ShardRunOptions,
): Promise<void> {
  const source = "next" in shards ? shards : undefined;
  let rest = "next" in shards ? await shards.next(operation) : shards;
  const isAll = source === undefined || source.isDone;
  // Fast path: a single shard needs neither an abort signal nor a child operation.
  while (isAll && rest.length === 1) rest = await work(rest[0] as P, operation) ?? [];
  if (rest.length > 0) {
    await new ShardRun(work, { operation, concurrency }, isAll ? undefined : source).run(rest);
  }
}

interface ShardTask<P> {
  readonly shard: P;
  readonly operation: Operation;
}

class ShardRun<P> {
  readonly #work: ShardWork<P>;
  readonly #parent: Operation;
  readonly #concurrency: number;
  readonly #source: ShardSource<P> | undefined;
  readonly #stop = new AbortController();
  readonly #deadline: Deadline;
  readonly #waiting: ShardTask<P>[] = [];
  readonly #slicer: TimeSlicer;
  #running = 0;
  #isLoading = false;
  /** Set while yielding to the event loop. */
  #isPausing = false;
  #failure: { readonly error: unknown } | undefined;
  #isUndetermined = false;
  #settle: () => void = () => {};

  constructor(
    work: ShardWork<P>,
    { operation, concurrency }: ShardRunOptions,
    source: ShardSource<P> | undefined,
  ) {
    this.#work = work;
    this.#parent = operation;
    this.#concurrency = concurrency;
    this.#source = source;
    this.#deadline = operation.deadline.withSignal(this.#stop.signal);
    this.#slicer = new TimeSlicer(operation.deadline.clock);
  }

  async run(shards: readonly P[]): Promise<void> {
    const settled = new Promise<void>((resolve) => this.#settle = resolve);
    this.#add(shards);
    this.#startNext();
    await settled;
    // Release the listeners on the shards' signals.
    this.#stop.abort(DONE);
    if (this.#failure === undefined) return;
    // On timeout or abort, any shard's write may have been applied. Otherwise the first failure decides the
    // error, and shards that it canceled do not make it undetermined.
    if (this.#isUndetermined && this.#parent.deadline.isExpired()) this.#parent.markUndetermined("open");
    throw this.#failure.error;
  }

  #add(shards: readonly P[]): void {
    for (const shard of shards) this.#waiting.push({ shard, operation: this.#fork() });
  }

  #fork(): Operation {
    return this.#parent.fork({ deadline: this.#deadline, isolatesUndetermined: true });
  }

  #startNext(): void {
    if (this.#isPausing) return;
    while (this.#running < this.#concurrency && this.#failure === undefined) {
      const task = this.#waiting.shift();
      if (task === undefined) break;
      this.#running++;
      void this.#runShard(task);
      // Starting a shard encodes its request synchronously, so yield when the time slice expires.
      if (this.#slicer.isExpired(SHARD_STEPS)) return void this.#pause();
    }
    // Prefetch the next shards while the current ones run.
    if (this.#waiting.length === 0 && this.#failure === undefined) this.#loadNext();
    if (this.#running === 0 && !this.#isLoading) this.#settle();
  }

  async #pause(): Promise<void> {
    this.#isPausing = true;
    await this.#slicer.next();
    this.#isPausing = false;
    this.#startNext();
  }

  #loadNext(): void {
    const source = this.#source;
    if (source === undefined || source.isDone || this.#isLoading) return;
    this.#isLoading = true;
    void this.#load(source);
  }

  /** Never rejects. */
  async #load(source: ShardSource<P>): Promise<void> {
    const operation = this.#fork();
    try {
      this.#add(await source.next(operation));
    } catch (error) {
      this.#fail(error);
    }
    this.#parent.join(operation);
    this.#isLoading = false;
    this.#startNext();
  }

  /** Never rejects: `run()` throws the recorded failure. */
  async #runShard({ shard, operation }: ShardTask<P>): Promise<void> {
    try {
      const replacements = await this.#work(shard, operation) ?? [];
      const [only] = replacements;
      // A shard that was not split keeps its backoff state.
      if (replacements.length === 1 && only !== undefined) this.#waiting.unshift({ shard: only, operation });
      else this.#add(replacements);
    } catch (error) {
      if (operation.isUndetermined) this.#isUndetermined = true;
      if (operation.isUndetermined && this.#failure === undefined) this.#parent.markUndetermined("open");
      this.#fail(error);
    }
    this.#parent.join(operation);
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
const SHARD_STEPS = 64;

// Preallocated: creating an error would cost more than the rest of a small call.
const DONE = new DOMException("All parts are done", "AbortError");
