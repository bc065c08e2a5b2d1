// SPDX-License-Identifier: Apache-2.0
// Flushes the writes of a large transaction to TiKV before it commits. At most one flush is in flight; new
// writes are buffered for the next.

import { AssertionLevel } from "../../../gen/kvrpcpb_pb.ts";
import { microtask } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Operation } from "../../async/operation/operation.ts";
import { TimeSlicer } from "../../async/time/time_slice.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import type { Timestamp } from "../../types.ts";
import { startInBackground } from "../background.ts";
import type { BufferView, WriteBuffer } from "../buffer/buffer.ts";
import type { CommitMutation } from "../commit/commit_state.ts";
import { Heartbeat } from "../heartbeat.ts";
import type { TxnContext } from "../context.ts";
import type { TxnSession } from "../session.ts";
import { FlushedRanges, flushWrites, iterateMutations } from "./flush.ts";
import { readFlushed } from "./flushed.ts";
import type { PipelinedSettings } from "./options.ts";
import {
  broadcast,
  type BroadcastStatus,
  resolveFlushed,
  rollBackPrimary,
  scheduleBroadcast,
} from "./resolve.ts";

export interface PipelineDependencies {
  readonly txn: TxnContext<TxnSession>;
  readonly settings: PipelinedSettings;
  /** The transaction's write buffer, which each flush empties. */
  readonly buffer: WriteBuffer;
  readonly noWait: boolean;
  readonly assertionLevel: AssertionLevel;
  /** Called before each flush with its writes. A rejection fails the transaction. */
  readonly beforeFlush?: (writes: BufferView, operation: Operation) => Promise<void> | undefined;
  /** Called when the first flush starts; from then on the transaction has locks to clean up. */
  readonly onStart: () => void;
  /** Called when a flush ends and frees its memory. */
  readonly onMemoryChange: () => void;
}

interface RunningFlush {
  readonly writes: WriteBuffer;
  /** Never rejects. */
  readonly done: Promise<void>;
}

/** The flush state of one pipelined transaction. */
export class Pipeline {
  readonly txn: TxnContext<TxnSession>;
  /** Makes the caller's write loop yield to the event loop. */
  readonly timeSlicer: TimeSlicer;
  readonly #deps: PipelineDependencies;
  readonly #heartbeat: Heartbeat;
  /** Aborted when the transaction ends. */
  readonly #abortController = new AbortController();
  #flushing: RunningFlush | undefined;
  #generation = 0n;
  #primary: CommitMutation | undefined;
  readonly #ranges = new FlushedRanges();
  #failure: { readonly error: unknown } | undefined;
  /** A microtask that starts a flush is queued. */
  #isScheduled = false;
  #keyCount = 0;
  #sizeBytes = 0;
  #averageFlushMs: number | undefined;

  constructor(deps: PipelineDependencies) {
    this.txn = deps.txn;
    this.timeSlicer = new TimeSlicer(deps.txn.session.settings.environment.clock);
    this.#deps = deps;
    this.#heartbeat = new Heartbeat(deps.txn, {
      maxAgeMs: MAX_PIPELINED_TXN_TTL_MS,
      onRenewed: (minCommitTs) => scheduleBroadcast(deps.txn, { minCommitTs }),
    });
  }

  /** Until the first flush, the transaction can commit like an ordinary one. */
  get hasFlushed(): boolean {
    return this.#generation > 0n;
  }

  /** Whether there are any writes, buffered or flushed. */
  get hasWritten(): boolean {
    return this.hasFlushed || this.#deps.buffer.writeCount > 0;
  }

  get generation(): bigint {
    return this.#generation;
  }

  /** The number of flushes finished. Their writes are in TiKV and no longer in `writes`. */
  get flushedGeneration(): bigint {
    return this.#flushing === undefined ? this.#generation : this.#generation - 1n;
  }

  /** The buffers whose flush has not completed yet, newest first. */
  get writes(): readonly BufferView[] {
    const { buffer } = this.#deps;
    return this.#flushing === undefined ? [buffer] : [buffer, this.#flushing.writes];
  }

  /** The number of keys flushed; a rewritten key counts again. */
  get keyCount(): number {
    return this.#keyCount;
  }

  /** The size of the flushed keys and values. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Memory usage of the buffer being flushed. */
  get memoryBytes(): number {
    return this.#flushing?.writes.memoryBytes ?? 0;
  }

  /** Whether the buffer has reached `flushBytes`. */
  get needsFlush(): boolean {
    const { buffer, settings } = this.#deps;
    return buffer.writeCount > 0 && buffer.memoryBytes >= settings.flushBytes;
  }

  /** Throws if a flush or the heartbeat has failed, after which the transaction cannot commit. */
  assertAlive(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.#heartbeat.abortError !== undefined) throw this.#heartbeat.abortError;
  }

  /**
   * Must be called after each write. Starts a flush if one is due and none is in flight. It starts in a
   * microtask, so that synchronous writes can still be rolled back to a savepoint.
   */
  onWrite(): void {
    if (this.#isScheduled || this.#flushing !== undefined || !this.needsFlush) return;
    this.#isScheduled = true;
    microtask(() => {
      this.#isScheduled = false;
      if (this.#flushing === undefined && this.needsFlush && this.#isActive) this.#start();
    });
  }

  get #isActive(): boolean {
    return this.#failure === undefined && this.#heartbeat.abortError === undefined &&
      !this.#abortController.signal.aborted;
  }

  /** Waits until the buffer is below `flushBytes`. */
  async throttle(operation: Operation): Promise<void> {
    while (this.needsFlush) await this.#startOrAwaitFlush(operation);
  }

  /** Waits until all writes are flushed. */
  async flushAll(operation: Operation): Promise<void> {
    const { buffer } = this.#deps;
    this.assertAlive();
    while (this.#flushing !== undefined || buffer.writeCount > 0) await this.#startOrAwaitFlush(operation);
  }

  /** Reads keys from the in-flight and finished flushes. A delete is an empty value. */
  async read(keys: readonly Uint8Array[], operation: Operation): Promise<KeyMap<Uint8Array>> {
    this.assertAlive();
    const values = new KeyMap<Uint8Array>();
    if (!this.hasFlushed) return values;
    const flushedKeys: Uint8Array[] = [];
    for (const key of keys) {
      const pendingWrite = this.#flushing?.writes.get(key);
      if (pendingWrite?.kind === "value") values.set(key, pendingWrite.value);
      else if (pendingWrite?.kind === "tombstone") values.set(key, EMPTY);
      else if (this.#ranges.mayContain(key)) flushedKeys.push(key);
    }
    for (const [key, value] of await readFlushed(this.txn, flushedKeys, operation)) values.set(key, value);
    return values;
  }

  /** Flushes the remaining writes and returns the primary's mutation; undefined if no key is locked. */
  async finish(operation: Operation): Promise<CommitMutation | undefined> {
    await this.flushAll(operation);
    return this.#primary;
  }

  /** Stops the heartbeat and cancels the in-flight flush. */
  stop(): void {
    this.#heartbeat.close();
    this.#abortController.abort(END_REASON);
  }

  /** Commits the secondaries in the background, once the primary is committed. */
  commitSecondaries(commitTs: Timestamp): void {
    this.#resolve("commit", { commitTs });
  }

  /** Rolls back in the background. Must not be called if the transaction may have committed. */
  rollBack(): void {
    this.stop();
    if (this.hasFlushed) this.#resolve("clean-up", { rolledBack: true });
  }

  /** Starts the next flush, or waits for the one in flight. */
  async #startOrAwaitFlush(operation: Operation): Promise<void> {
    this.assertAlive();
    if (this.#flushing === undefined) return this.#start();
    await operation.deadline.race(this.#flushing.done, "flush the writes");
    this.assertAlive();
  }

  #start(): void {
    const { buffer, onStart } = this.#deps;
    const writes = buffer.drain();
    this.#keyCount += writes.keyCount;
    this.#sizeBytes += writes.sizeBytes;
    if (++this.#generation === 1n) onStart();
    this.#flushing = { writes, done: this.#flush(writes, this.#generation) };
  }

  /** Never rejects: `assertAlive()` throws the failure in the transaction's next call. */
  async #flush(writes: WriteBuffer, generation: bigint): Promise<void> {
    const { txn } = this;
    const { environment, observe: observer } = txn.session.settings;
    const { clock } = environment;
    const { settings, noWait, assertionLevel } = this.#deps;
    try {
      const deadline = Deadline.never(clock).withSignal(this.#abortController.signal);
      const budgetMs = BACKOFF_BUDGET_MS;
      // As new work, a flush would wait for as long as the store is overloaded.
      const { work } = txn.session;
      const operation = new Operation("txn.flush", { deadline, environment, observer, budgetMs, work });
      const pendingCheck = this.#deps.beforeFlush?.(writes, operation);
      if (pendingCheck !== undefined) await pendingCheck;
      const throttleStartedAt = clock.now();
      await this.#throttle(operation);
      const startedAt = clock.now();
      const primary = this.#choosePrimary(writes);
      if (primary !== undefined) {
        await flushWrites({
          txn,
          generation,
          primary: primary.key,
          mutations: iterateMutations(writes, assertionLevel !== AssertionLevel.Off),
          concurrency: settings.flushConcurrency ?? txn.session.routing.concurrency,
          noWait,
          assertionLevel,
          ranges: this.#ranges,
          readFlushed: (keys, child) => readFlushed(txn, keys, child),
          isPrimaryFlushed: this.#heartbeat.isRunning || this.#heartbeat.abortError !== undefined,
          // Do not restart the heartbeat if the primary lock was lost: others may have seen it rolled back.
          onPrimaryLocked: () => this.#heartbeat.abortError ?? this.#heartbeat.start(primary.key),
        }, operation);
      }
      const durationMs = clock.now() - startedAt;
      const size = { keys: writes.writeCount, sizeBytes: writes.sizeBytes };
      const { startTs } = txn;
      observer({ type: "flush", startTs, ...size, durationMs, pausedMs: startedAt - throttleStartedAt });
      this.#averageFlushMs = this.#averageFlushMs === undefined
        ? durationMs
        : this.#averageFlushMs + (durationMs - this.#averageFlushMs) * EWMA_WEIGHT;
    } catch (error) {
      this.#failure ??= { error };
      // The transaction cannot commit, so let its locks expire.
      this.#heartbeat.close();
    } finally {
      this.#flushing = undefined;
      this.#deps.onMemoryChange();
      // The buffer may have filled during the flush.
      this.onWrite();
    }
  }

  /**
   * Returns the primary, choosing the first mutation that writes a lock. CheckNotExists writes none, so it
   * serves only as a placeholder for this flush. Undefined if there are no mutations.
   */
  #choosePrimary(writes: WriteBuffer): CommitMutation | undefined {
    if (this.#primary !== undefined) return this.#primary;
    let primary: CommitMutation | undefined;
    for (const mutation of iterateMutations(writes, false)) {
      primary ??= mutation;
      if (mutation.op === "check-not-exists") continue;
      // Copy the key, so that it does not retain the flushed buffer.
      return this.#primary = { ...mutation, key: mutation.key.slice(), value: undefined };
    }
    return primary;
  }

  /** Sleeps to maintain `writeThrottleRatio`. */
  async #throttle({ deadline }: Operation): Promise<void> {
    const { writeThrottleRatio: ratio } = this.#deps.settings;
    if (ratio === 0 || this.#averageFlushMs === undefined) return;
    await deadline.sleep(this.#averageFlushMs * ratio / (1 - ratio), "flush the writes");
  }

  #resolve(kind: "commit" | "clean-up", status: BroadcastStatus): void {
    const { txn } = this;
    const { commitTs = 0n } = status;
    const primary = this.#primary;
    const concurrency = this.#deps.settings.resolveConcurrency;
    void startInBackground(txn, { kind, budgetMs: RESOLVE_TIMEOUT_MS }, async (operation) => {
      await this.#flushing?.done;
      if (primary === undefined) return;
      if (kind === "clean-up") await rollBackPrimary(txn, primary.key, operation);
      // Run concurrently, so that an unreachable store does not delay lock resolution.
      await Promise.all([
        broadcast(txn, status, operation),
        resolveFlushed({ txn, ranges: this.#ranges.merged(), commitTs, concurrency }, operation),
      ]);
      scheduleBroadcast(txn, { ...status, isCompleted: true }, COMPLETION_DELAY_MS);
    });
  }
}

const END_REASON = new DOMException("The transaction has ended", "AbortError");
/** client-go's `MaxPipelinedTxnTTL`. */
const MAX_PIPELINED_TXN_TTL_MS = 24 * 3_600_000;
/** The backoff budget of a flush: three times client-go's, to outlast a store restart. */
const BACKOFF_BUDGET_MS = 60_000;
/** The timeout for resolving all regions. Other transactions resolve any remaining locks. */
const RESOLVE_TIMEOUT_MS = 600_000;
/**
 * The delay before the completion broadcast, which evicts the status from the stores' caches. In-flight
 * requests may still need it (client-go's `pipelined_flush.go`).
 */
const COMPLETION_DELAY_MS = 5_000;
/** The weight of the latest flush in the moving average of flush durations. */
const EWMA_WEIGHT = 2 / 11;
