// SPDX-License-Identifier: Apache-2.0
// Group commit for hot keys. Concurrent transactions that write the same key would conflict and retry, so
// writes are queued in call order, and all waiting writes commit in one transaction.

import { cloneError, TikvError, type UndeterminedError, type WriteOutcome } from "../errors.ts";
import type { Transaction } from "./transaction/api.ts";
import type { TransactionOptions } from "./transactions.ts";

/** The client methods that a {@linkcode WriteQueue} uses. */
export interface WriteQueueClient {
  readonly isClosed?: boolean | undefined;
  transaction<T>(body: (txn: Transaction) => Promise<T> | T, options?: TransactionOptions): Promise<T>;
}

export interface WriteQueueOptions<W, R> {
  /**
   * Applies the writes in order and returns one result per write. It runs again after a conflict. If it throws, the
   * batch is split until only the offending write fails.
   */
  readonly apply: (txn: Transaction, writes: readonly W[]) => Promise<readonly R[]> | readonly R[];
  /** Approximate size of a write, which bounds the size of a batch. */
  readonly sizeOf?: ((write: W) => number) | undefined;
  /** Whether a result means that the write changed nothing. Such a write is never reported as undetermined. */
  readonly isNoOp?: ((result: R) => boolean) | undefined;
  /** Whether to retry `apply` after an error that wrote nothing. */
  readonly retriesOn?: ((error: unknown) => boolean) | undefined;
  /** The client that commits the remaining queued writes during a graceful close. */
  readonly draining?: WriteQueueClient | undefined;
  readonly transaction?: TransactionOptions | undefined;
}

interface WriteNode<W, R> {
  readonly sequence: number;
  readonly keys: readonly string[];
  readonly write: W;
  readonly result: PromiseWithResolvers<R>;
  /** The next write for each of this write's keys. */
  readonly successors: Set<WriteNode<W, R>>;
  /** The number of unfinished predecessors. */
  blockers: number;
  failure?: BatchFailure | undefined;
}

/**
 * A retryable failure of a batch, such as a timeout. Successors up to `lastSequence` were queued during that
 * attempt, so they fail with the same error.
 */
interface BatchFailure {
  readonly error: TikvError;
  readonly lastSequence: number;
}

/** Orders and merges writes that share a key. Writes without a common key run concurrently. */
export class WriteQueue<W, R> {
  readonly #client: WriteQueueClient;
  readonly #options: WriteQueueOptions<W, R>;
  /** The last unfinished write of each key. */
  readonly #tails = new Map<string, WriteNode<W, R>>();
  #sequence = 0;

  constructor(client: WriteQueueClient, options: WriteQueueOptions<W, R>) {
    this.#client = client;
    this.#options = options;
  }

  /**
   * Commits a write after all earlier writes that share one of its keys. An undetermined commit is resolved: the write
   * is applied exactly once, or rejects with `undetermined` if the cluster cannot report the outcome.
   */
  submit(keys: readonly string[], write: W): Promise<R> {
    if (this.#client.isClosed === true) {
      return Promise.reject(new TikvError("closed", "The client is closed"));
    }
    const pending: WriteNode<W, R> = {
      sequence: ++this.#sequence,
      keys,
      write,
      result: Promise.withResolvers(),
      successors: new Set(),
      blockers: 0,
    };
    for (const key of keys) {
      const tail = this.#tails.get(key);
      this.#tails.set(key, pending);
      if (tail === undefined || tail === pending || tail.successors.has(pending)) continue;
      tail.successors.add(pending);
      pending.blockers++;
    }
    if (pending.blockers === 0) void this.#run(pending);
    return pending.result.promise;
  }

  keys(): Iterable<string> {
    return this.#tails.keys();
  }

  has(key: string): boolean {
    return this.#tails.has(key);
  }

  /** Resolves when the writes submitted so far for these keys (default: all) have finished. Never rejects. */
  async settled(keys: Iterable<string> = this.keys()): Promise<void> {
    await Promise.allSettled(Array.from(keys, (key) => this.#tails.get(key)?.result.promise));
  }

  async #run(first: WriteNode<W, R>): Promise<void> {
    const batch = first.failure === undefined ? this.#collectBatch(first) : [first];
    const failure = await this.#settle(batch, first.failure);
    const members = new Set(batch);
    for (const pending of batch) {
      for (const key of pending.keys) if (this.#tails.get(key) === pending) this.#tails.delete(key);
    }
    const ready: WriteNode<W, R>[] = [];
    for (const next of batch.flatMap(({ successors }) => [...successors])) {
      if (members.has(next)) continue;
      if (failure !== undefined && next.sequence <= failure.lastSequence) next.failure = failure;
      if (--next.blockers === 0) ready.push(next);
    }
    for (const next of ready) void this.#run(next);
  }

  /** Collects a batch. A write is added only if all its unfinished predecessors are in the batch. */
  #collectBatch(first: WriteNode<W, R>): WriteNode<W, R>[] {
    const { sizeOf = () => 0 } = this.#options;
    const batch = [first];
    const blockerCounts = new Map<WriteNode<W, R>, number>();
    let bytes = sizeOf(first.write);
    for (const member of batch) {
      for (const next of member.successors) {
        const remainingBlockers = (blockerCounts.get(next) ?? next.blockers) - 1;
        blockerCounts.set(next, remainingBlockers);
        if (remainingBlockers > 0 || batch.length >= MAX_BATCH_WRITES || bytes >= MAX_BATCH_BYTES) continue;
        batch.push(next);
        bytes += sizeOf(next.write);
      }
    }
    return batch.sort((a, b) => a.sequence - b.sequence);
  }

  async #settle(
    batch: readonly WriteNode<W, R>[],
    failure?: BatchFailure,
  ): Promise<BatchFailure | undefined> {
    if (failure !== undefined) {
      for (const { result } of batch) result.reject(cloneError(failure.error));
      return failure;
    }
    const lastSequence = this.#sequence;
    try {
      await this.#commit(batch);
    } catch (error) {
      if (TikvError.is(error) && error.retry === "call") {
        for (const [i, { result }] of batch.entries()) result.reject(i === 0 ? error : cloneError(error));
        return { error, lastSequence };
      }
      if (batch.length > 1) {
        const half = batch.length >> 1;
        return await this.#settle(batch.slice(half), await this.#settle(batch.slice(0, half)));
      }
      batch[0]?.result.reject(error);
    }
    return undefined;
  }

  /** Throws only if nothing was written. */
  async #commit(batch: readonly WriteNode<W, R>[]): Promise<void> {
    const { apply, isNoOp, retriesOn, draining = this.#client } = this.#options;
    // Callers lock the keys that they depend on, so serializable isolation would only add cost, even if it is
    // the client's default.
    const transaction = { isolation: "snapshot", ...this.#options.transaction } as const;
    const writes = batch.map(({ write }) => write);
    let results: readonly R[] = [];
    let undetermined: UndeterminedError | undefined;
    for (let attempt = 1;; attempt++) {
      try {
        const client = this.#client.isClosed === true ? draining : this.#client;
        await client.transaction(async (txn) => void (results = await apply(txn, writes)), transaction);
      } catch (error) {
        if (attempt < MAX_ATTEMPTS && retriesOn?.(error) === true) continue;
        if (!TikvError.is(error) || error.kind !== "undetermined") throw error;
        const state = await queryOutcome(error);
        if (state === "rolled-back") {
          if (attempt < MAX_ATTEMPTS) continue;
          throw notAppliedError(`${attempt} commits in a row got no response and were rolled back`);
        }
        if (state === "unknown") undetermined = error;
      }
      break;
    }
    for (const [i, { result }] of batch.entries()) {
      const value = results[i] as R;
      if (undetermined === undefined) result.resolve(value);
      else if (i >= results.length || isNoOp?.(value) !== true) result.reject(undetermined);
      else {result.reject(
          notAppliedError("its result depends on a concurrent write whose outcome is unknown"),
        );}
    }
  }
}

/** Queries the outcome of an undetermined commit. Never rejects. */
export async function queryOutcome(error: UndeterminedError): Promise<WriteOutcome["state"]> {
  try {
    return (await error.resolve()).state;
  } catch {
    // Do not rethrow: the caller would take a failed status check to mean that nothing was written.
    return "unknown";
  }
}

function notAppliedError(reason: string): TikvError {
  return new TikvError("connection", `The write was not applied: ${reason}`);
}

const MAX_BATCH_WRITES = 1_000;
const MAX_BATCH_BYTES = 1024 * 1024;
const MAX_ATTEMPTS = 5;
