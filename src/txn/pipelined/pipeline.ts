// SPDX-License-Identifier: Apache-2.0
// The writes of a large transaction on their way to the stores while it still runs. At most one flush is
// under way; what is written meanwhile is collected for the next one.

import { AssertionLevel } from "../../../gen/kvrpcpb_pb.ts";
import { microtask } from "../../async/clock.ts";
import { Deadline } from "../../async/deadline.ts";
import { Operation } from "../../async/operation.ts";
import { Pace } from "../../async/pace.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import type { Timestamp } from "../../types.ts";
import { startInBackground } from "../background.ts";
import type { BufferView, WriteBuffer } from "../buffer/buffer.ts";
import type { CommitMutation } from "../commit/mutation.ts";
import { Heartbeat } from "../heartbeat.ts";
import type { TxnIdentity } from "../identity.ts";
import { broadcast, broadcastLater, type TxnNews } from "./broadcast.ts";
import { flushWrites } from "./flush.ts";
import { FlushedRanges } from "./flushed_ranges.ts";
import { readFlushed } from "./flushed.ts";
import { mutationsOf } from "./mutations.ts";
import type { PipelinedSettings } from "./options.ts";
import { resolveFlushed, rollBackPrimary } from "./resolve.ts";

/** What a pipeline is made of. */
export interface PipelineParts {
  readonly txn: TxnIdentity;
  readonly settings: PipelinedSettings;
  /** Where the transaction writes to; each flush empties it. */
  readonly buffer: WriteBuffer;
  readonly failsOnLock: boolean;
  readonly assertionLevel: AssertionLevel;
  /** Called as writes leave the buffer. A rejection fails the transaction. */
  readonly beforeFlush?: (writes: BufferView, operation: Operation) => Promise<void> | undefined;
  /** Called after the first flush has begun: from then on there is something to look after. */
  readonly onStart: () => void;
  /** The memory of the writes has changed by the end of a flush. */
  readonly onMemoryChange: () => void;
}

interface RunningFlush {
  readonly writes: WriteBuffer;
  /** Never rejects. */
  readonly done: Promise<void>;
}

/** What a transaction has flushed, and what it is flushing. */
export class Pipeline {
  readonly txn: TxnIdentity;
  /** Of the caller's loop that writes. */
  readonly pace: Pace;
  readonly #parts: PipelineParts;
  readonly #heartbeat: Heartbeat;
  /** Aborted when the transaction is over. */
  readonly #over = new AbortController();
  #flushing: RunningFlush | undefined;
  #generation = 0n;
  #primary: CommitMutation | undefined;
  readonly #ranges = new FlushedRanges();
  #failure: { readonly error: unknown } | undefined;
  /** A flush begins as soon as what runs has had its turn. */
  #isCalled = false;
  #keyCount = 0;
  #sizeBytes = 0;
  #usualMs: number | undefined;

  constructor(parts: PipelineParts) {
    this.txn = parts.txn;
    this.pace = new Pace(parts.txn.session.settings.environment.clock);
    this.#parts = parts;
    this.#heartbeat = new Heartbeat(parts.txn, {
      maxAgeMs: MAX_AGE_MS,
      onAlive: (minCommitTs) => broadcastLater(parts.txn, { minCommitTs }),
    });
  }

  /** Whether anything has left the buffer. Until then it is a transaction like any other. */
  get hasFlushed(): boolean {
    return this.#generation > 0n;
  }

  /** Whether there is any write, wherever it is. */
  get hasWritten(): boolean {
    return this.hasFlushed || this.#parts.buffer.writeCount > 0;
  }

  /** How many flushes have begun: while it stays the same, nothing leaves the buffer. */
  get generation(): bigint {
    return this.#generation;
  }

  /** How many flushes have ended. What they have written is in the stores, and not in `writes` any more. */
  get arrived(): bigint {
    return this.#flushing === undefined ? this.#generation : this.#generation - 1n;
  }

  /** What is not in the stores yet, newest first. */
  get writes(): readonly BufferView[] {
    const { buffer } = this.#parts;
    return this.#flushing === undefined ? [buffer] : [buffer, this.#flushing.writes];
  }

  /** Keys that have left the buffer; one that was written again counts again. */
  get keyCount(): number {
    return this.#keyCount;
  }

  /** Bytes of those keys and their values. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Bytes of memory of what is on its way. */
  get memoryBytes(): number {
    return this.#flushing?.writes.memoryBytes ?? 0;
  }

  /** Whether the buffer has enough for a flush. */
  get isDue(): boolean {
    const { buffer, settings } = this.#parts;
    return buffer.writeCount > 0 && buffer.memoryBytes >= settings.flushBytes;
  }

  /** Throws what has gone wrong since: nothing that is done from then on could be committed. */
  assertAlive(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.#heartbeat.lost !== undefined) throw this.#heartbeat.lost;
  }

  /**
   * Has to be called after each write: begins a flush when there is enough for one, and none is on its way. Not
   * at once: what is written without a wait can still be taken back, up to a savepoint before it.
   */
  onWrite(): void {
    if (this.#isCalled || this.#flushing !== undefined || !this.isDue) return;
    this.#isCalled = true;
    microtask(() => {
      this.#isCalled = false;
      if (this.#flushing === undefined && this.isDue && this.#isGoingOn) this.#start();
    });
  }

  get #isGoingOn(): boolean {
    return this.#failure === undefined && this.#heartbeat.lost === undefined && !this.#over.signal.aborted;
  }

  /** Waits until there is room for the next writes. */
  async makeRoom(operation: Operation): Promise<void> {
    while (this.isDue) await this.#advance(operation);
  }

  /** Waits until every write is in the stores. */
  async flushAll(operation: Operation): Promise<void> {
    const { buffer } = this.#parts;
    this.assertAlive();
    while (this.#flushing !== undefined || buffer.writeCount > 0) await this.#advance(operation);
  }

  /** What was written of keys and is not in the buffer any more: empty for a delete. */
  async read(keys: readonly Uint8Array[], operation: Operation): Promise<KeyMap<Uint8Array>> {
    this.assertAlive();
    const found = new KeyMap<Uint8Array>();
    if (!this.hasFlushed) return found;
    const rest: Uint8Array[] = [];
    for (const key of keys) {
      const pending = this.#flushing?.writes.get(key);
      if (pending?.kind === "value") found.set(key, pending.value);
      else if (pending?.kind === "tombstone") found.set(key, EMPTY);
      else if (this.#ranges.mayHave(key)) rest.push(key);
    }
    for (const [key, value] of await readFlushed(this.txn, rest, operation)) found.set(key, value);
    return found;
  }

  /** Flushes what is left; returns what has to be committed for all, undefined when nothing has a lock. */
  async finish(operation: Operation): Promise<CommitMutation | undefined> {
    await this.flushAll(operation);
    return this.#primary;
  }

  /** Ends what runs. */
  stop(): void {
    this.#heartbeat.close();
    this.#over.abort(OVER);
  }

  /** After the commit of the primary: makes all other locks writes, in the background. */
  commitRest(commitTs: Timestamp): void {
    this.#resolve("commit", { commitTs });
  }

  /** Takes all locks away, in the background. Never when it may be committed. */
  undo(): void {
    this.stop();
    if (this.hasFlushed) this.#resolve("clean-up", { rolledBack: true });
  }

  /** Begins the next flush, or waits for the one that runs. */
  async #advance(operation: Operation): Promise<void> {
    this.assertAlive();
    if (this.#flushing === undefined) return this.#start();
    await operation.deadline.race(this.#flushing.done, "flush the writes");
    this.assertAlive();
  }

  #start(): void {
    const { buffer, onStart } = this.#parts;
    const writes = buffer.take();
    this.#keyCount += writes.keyCount;
    this.#sizeBytes += writes.sizeBytes;
    if (++this.#generation === 1n) onStart();
    this.#flushing = { writes, done: this.#flush(writes, this.#generation) };
  }

  /** Never rejects: what fails is told to whoever goes on with the transaction. */
  async #flush(writes: WriteBuffer, generation: bigint): Promise<void> {
    const { txn } = this;
    const { environment, observe: observer } = txn.session.settings;
    const { clock } = environment;
    const { settings, failsOnLock, assertionLevel } = this.#parts;
    try {
      const deadline = Deadline.never(clock).withSignal(this.#over.signal);
      const budgetMs = WAITS_MS;
      const operation = new Operation("txn.flush", { deadline, environment, observer, budgetMs });
      const checked = this.#parts.beforeFlush?.(writes, operation);
      if (checked !== undefined) await checked;
      const dueAt = clock.now();
      await this.#pause(operation);
      const beganAt = clock.now();
      const first = this.#choosePrimary(writes);
      if (first !== undefined) {
        await flushWrites({
          txn,
          generation,
          primary: first.key,
          mutations: mutationsOf(writes, assertionLevel !== AssertionLevel.Off),
          concurrency: settings.flushConcurrency ?? txn.session.routing.concurrency,
          failsOnLock,
          assertionLevel,
          ranges: this.#ranges,
          readEarlier: (keys, ofPart) => readFlushed(txn, keys, ofPart),
          isPrimaryFlushed: this.#heartbeat.isRunning || this.#heartbeat.lost !== undefined,
          // A primary that was lost is not kept alive again: others may have seen it gone.
          onPrimary: () => this.#heartbeat.lost ?? this.#heartbeat.start(first.key),
        }, operation);
      }
      const tookMs = clock.now() - beganAt;
      const size = { keys: writes.writeCount, sizeBytes: writes.sizeBytes };
      const { startTs } = txn;
      observer({ type: "flush", startTs, ...size, durationMs: tookMs, pausedMs: beganAt - dueAt });
      this.#usualMs = this.#usualMs === undefined
        ? tookMs
        : this.#usualMs + (tookMs - this.#usualMs) * NEWEST;
    } catch (error) {
      this.#failure ??= { error };
      // Nothing of it is of any use from now on: whoever waits for its locks need not.
      this.#heartbeat.close();
    } finally {
      this.#flushing = undefined;
      this.#parts.onMemoryChange();
      // What was written meanwhile may be enough for the next one.
      this.onWrite();
    }
  }

  /**
   * The primary, or the first of the mutations as long as none has a lock; undefined when there are none. What
   * is only checked leaves no lock, and so cannot stand for the others.
   */
  #choosePrimary(writes: WriteBuffer): CommitMutation | undefined {
    if (this.#primary !== undefined) return this.#primary;
    let first: CommitMutation | undefined;
    for (const mutation of mutationsOf(writes, false)) {
      first ??= mutation;
      if (mutation.op === "check-not-exists") continue;
      // Kept until the end: not as a part of the buffer that it comes from.
      return this.#primary = { ...mutation, key: mutation.key.slice(), value: undefined };
    }
    return first;
  }

  /** Leaves others the part of the time that they are to have. */
  async #pause({ deadline }: Operation): Promise<void> {
    const { writeThrottleRatio: ratio } = this.#parts.settings;
    if (ratio === 0 || this.#usualMs === undefined) return;
    await deadline.sleep(this.#usualMs * ratio / (1 - ratio), "flush the writes");
  }

  #resolve(kind: "commit" | "clean-up", news: TxnNews): void {
    const { txn } = this;
    const { commitTs = 0n } = news;
    const primary = this.#primary;
    const concurrency = this.#parts.settings.resolveConcurrency;
    void startInBackground(txn, { kind, budgetMs: RESOLVE_MS }, async (operation) => {
      await this.#flushing?.done;
      if (primary === undefined) return;
      if (kind === "clean-up") await rollBackPrimary(txn, primary.key, operation);
      // A store that does not hear of it keeps nobody waiting.
      await Promise.all([
        broadcast(txn, news, operation),
        resolveFlushed({ txn, ranges: this.#ranges.merged(), commitTs, concurrency }, operation),
      ]);
      broadcastLater(txn, { ...news, isCompleted: true }, FORGET_AFTER_MS);
    });
  }
}

const OVER = new DOMException("The transaction has ended", "AbortError");
/** client-go's `MaxPipelinedTxnTTL`. */
const MAX_AGE_MS = 24 * 3_600_000;
/** What a flush may wait for stores and locks: three times as long as in client-go, for a store that restarts. */
const WAITS_MS = 60_000;
/** Locks of very many regions; what is left is resolved by whoever meets it. */
const RESOLVE_MS = 600_000;
/** Requests that are on their way may still ask for it (client-go, `pipelined_flush.go`). */
const FORGET_AFTER_MS = 5_000;
/** How much the newest flush says about the usual one. */
const NEWEST = 2 / 11;
