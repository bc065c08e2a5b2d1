// SPDX-License-Identifier: Apache-2.0
// Implements `client.watch()`: the latest state of some keys, initially and after each change.
//
// A committed row is only a hint until it is resolved, because other rows of its transaction, or earlier
// commits, may still be in flight. A hint therefore triggers a snapshot read of all keys. A large watch waits for
// the resolved timestamp instead, and reads only the hinted keys at that timestamp. A watch reads only while its
// consumer waits, and keeps no values but those of its state.

import { Sleeper } from "../async/time/sleeper.ts";
import type { Clock } from "../async/time/clock.ts";
import { compareBytes, equalBytes } from "../bytes/compare.ts";
import { attachToJson } from "../bytes/json_form.ts";
import { KeyMap, type ReadonlyKeyMap } from "../bytes/key_map.ts";
import { isPrefixInput, keyAfter, type KeyRange, type PrefixInput, toRange } from "../bytes/key_range.ts";
import { toBytesCopy } from "../bytes/ownership.ts";
import { describeType, type KeyInput } from "../bytes/utf8.ts";
import type { Codec } from "../codec/codec.ts";
import { type ByteKeys, type ByteValues, ROOT_CODEC, subCodec, type ValueOut } from "../codec/coding.ts";
import { TikvError } from "../errors.ts";
import { checkMethods, checkNames, checkSignal, optionNames } from "../config/checks.ts";
import type { Timestamp } from "../types.ts";
import type { Snapshot } from "../txn/snapshot/snapshot.ts";
import type { SnapshotReason } from "./feed_hub.ts";
import { type ItemSource, LazyIterator, type ScopeGuard } from "./lazy_iterator.ts";
import type { FeedOpener } from "./reader.ts";
import type { RowChange } from "./row_matcher.ts";
import type { Subscription, SubscriptionListener } from "./subscription.ts";

/** Options of `client.watch()`. */
export interface WatchOptions<V extends Codec<unknown> = ByteValues> {
  /** Codec of the values. */
  readonly value?: V | undefined;
  /** Cancels the watch, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** The values of the watched keys at one timestamp. */
export interface WatchedState<V = Uint8Array> {
  /** The timestamp of this state. */
  readonly ts: Timestamp;
  /** The existing entries. The same map is updated in place for the next state. */
  readonly entries: ReadonlyKeyMap<V>;
  /** The keys changed since the previous state, in order; in the first state, all existing keys. */
  readonly changed: readonly Uint8Array[];
}

export interface WatchContext {
  readonly load: () => Promise<FeedOpener>;
  readonly guard: ScopeGuard;
  readonly clock: Clock;
  readonly snapshot: (
    options: { readonly ts: Timestamp | undefined; readonly signal?: AbortSignal | undefined },
  ) => Promise<Snapshot>;
}

/** Checks the arguments of `client.watch()`. The watch starts on the first read. */
export function createWatch<V extends Codec<unknown> = ByteValues>(
  context: WatchContext,
  target: Iterable<KeyInput> | PrefixInput,
  options: WatchOptions<V> = {},
): AsyncIterable<WatchedState<ValueOut<V>>> {
  checkNames("the options of the watch", options, OPTION_NAMES);
  checkSignal(options.signal);
  checkMethods("value", options.value, ["encode", "decode"]);
  const watchTarget = toWatchTarget(target);
  const { value, signal } = options;
  const codec = subCodec<ByteKeys, V>(ROOT_CODEC, "", { value });
  const decode = (bytes: Uint8Array, key: Uint8Array): ValueOut<V> => codec.decodeValue(bytes, key);
  return {
    [Symbol.asyncIterator]: () =>
      new LazyIterator<WatchedState<ValueOut<V>>, WatchedState<ValueOut<V>>>(
        context.guard,
        async (startSignal) => {
          const watch = new Watch({ watchTarget, decode, context });
          await watch.start(signal, startSignal);
          return watch;
        },
        (state) => state,
      ),
  };
}

interface WatchTarget {
  readonly ranges: readonly KeyRange[];
  /** Undefined for a prefix watch. */
  readonly keys: readonly Uint8Array[] | undefined;
}

function toWatchTarget(target: Iterable<KeyInput> | PrefixInput): WatchTarget {
  if (typeof target === "string" || ArrayBuffer.isView(target)) {
    throw new TypeError("watch() got a single key: expected an array of keys, or { prefix }");
  }
  if (typeof target !== "object" || target === null) {
    throw new TypeError(`watch() got ${describeType(target)}: expected an array of keys, or { prefix }`);
  }
  if (!(Symbol.iterator in target)) {
    if (!isPrefixInput(target)) {
      throw new TypeError("watch() got a range: expected an array of keys, or { prefix }");
    }
    return { ranges: [toRange(target)], keys: undefined };
  }
  const sortedKeys = [...target].map(toBytesCopy).sort(compareBytes);
  const keys = sortedKeys.filter((key, index) =>
    index === 0 || !equalBytes(key, sortedKeys[index - 1] ?? key)
  );
  if (keys.length === 0) throw new RangeError("watch() needs at least one key");
  return { ranges: keys.map((key) => ({ start: key, end: keyAfter(key) })), keys };
}

interface WatchDependencies<V> {
  readonly watchTarget: WatchTarget;
  readonly decode: (bytes: Uint8Array, key: Uint8Array) => V;
  readonly context: WatchContext;
}

/** The commit timestamps of one key that the state does not include yet. */
interface Hint {
  firstTs: bigint;
  lastTs: bigint;
}

/** A read of all keys at a new timestamp, or of the hinted keys at the resolved timestamp. */
type WatchRead = SnapshotReason | "hinted";

class Watch<V> implements ItemSource<WatchedState<V>>, SubscriptionListener {
  readonly #options: WatchDependencies<V>;
  readonly #entries = new KeyMap<V>();
  /** Aborted with the error that ended the watch. */
  readonly #abortController = new AbortController();
  readonly #sleeper: Sleeper;
  /** The undecoded values, for comparison with the next snapshot. */
  readonly #encodedValues = new KeyMap<Uint8Array>();
  readonly #hints = new KeyMap<Hint>();
  #subscription: Subscription | undefined;
  #changedKeys = new KeyMap<true>();
  #storedBytes = 0;
  /** False before the first read, and after more hints than are worth keeping. */
  #isListening = false;
  /** Whether a commit calls for a read of all keys. */
  #needsRead = false;
  /** Whether `#hints` may lack a commit. */
  #hasGap = false;
  /** The timestamp of the state. */
  #ts: Timestamp | undefined;

  constructor(options: WatchDependencies<V>) {
    this.#options = options;
    this.#sleeper = new Sleeper(options.context.clock);
  }

  async start(signal: AbortSignal | undefined, startSignal: AbortSignal): Promise<void> {
    const { context, watchTarget: { ranges } } = this.#options;
    const { subscribe } = await context.load();
    this.#subscription = await subscribe(ranges, { listener: this, signal }, startSignal);
  }

  async next(): Promise<WatchedState<V>> {
    const subscription = this.#subscription as Subscription;
    const isInitial = this.#ts === undefined;
    for (;;) {
      this.#abortController.signal.throwIfAborted();
      const read = this.#nextRead(subscription);
      if (read === undefined) await this.#sleeper.wait(Infinity);
      else await this.#read(read, subscription).catch((error) => this.#onReadError(error, subscription));
      if (this.#ts !== undefined && (isInitial || this.#changedKeys.size > 0)) return this.#state(this.#ts);
    }
  }

  onCommit({ key, commitTs }: RowChange): void {
    if (commitTs <= (this.#ts ?? 0n)) return;
    const hint = this.#hints.get(key);
    const keyCount = this.#options.watchTarget.keys?.length ?? this.#encodedValues.size;
    if (hint !== undefined) {
      if (commitTs < hint.firstTs) hint.firstTs = commitTs;
      if (commitTs > hint.lastTs) hint.lastTs = commitTs;
    } else if (this.#hints.size < keyCount + EXTRA_HINTS) {
      this.#hints.set(key, { firstTs: commitTs, lastTs: commitTs });
    } else {
      // Reading all keys is now cheaper, and until then further commits cost nothing.
      this.#subscription?.listenTo(undefined);
      this.#isListening = false;
    }
    const isLarge = this.#encodedValues.size > MAX_REREAD_ENTRIES || this.#storedBytes > MAX_REREAD_BYTES;
    if (isLarge && this.#isListening) return;
    this.#needsRead = true;
    this.#subscription?.readTurn.cancelPoll();
    this.#sleeper.wake();
  }

  onGap(): void {
    this.#hasGap = true;
    this.#sleeper.wake();
  }

  onResolved(): void {
    if (this.#hints.size > 0) this.#sleeper.wake();
  }

  onError(error: unknown): void {
    this.#abortController.abort(error);
    this.#sleeper.wake();
  }

  async close(): Promise<void> {
    this.onError(new TikvError("closed", "The watch was closed"));
    await this.#subscription?.close();
  }

  #nextRead({ resolvedTs }: Subscription): WatchRead | undefined {
    if (this.#ts === undefined) return "initial";
    if (this.#needsRead || !this.#isListening) return "commit";
    if (this.#hasGap) return "poll";
    return this.#keysHintedUpTo(resolvedTs).length > 0 ? "hinted" : undefined;
  }

  #keysHintedUpTo(ts: bigint): Uint8Array[] {
    return [...this.#hints].filter(([, { firstTs }]) => firstTs <= ts).map(([key]) => key);
  }

  async #read(read: WatchRead, subscription: Subscription): Promise<void> {
    const reason = read === "hinted" ? "commit" : read;
    const permit = await subscription.readTurn.acquire(reason, this.#abortController.signal);
    if (permit === undefined) return;
    const hasAllHints = this.#isListening && !this.#hasGap;
    const reading = read === "hinted" && hasAllHints
      ? this.#readHinted(subscription)
      : this.#readAll(subscription);
    await reading.finally(permit.release);
  }

  async #readHinted(subscription: Subscription): Promise<void> {
    const ts = subscription.resolvedTs as Timestamp;
    const keys = this.#keysHintedUpTo(ts);
    const snapshot = await this.#options.context.snapshot({ ts, signal: this.#abortController.signal });
    const values = await snapshot.batchGet(keys);
    for (const key of keys) this.#apply(key, values.get(key));
    this.#advance(ts);
  }

  /** Replaces the state with a new snapshot. The state is unchanged if the read fails. */
  async #readAll(subscription: Subscription): Promise<void> {
    const { watchTarget: { keys, ranges }, context } = this.#options;
    const { signal } = this.#abortController;
    const wasListening = this.#isListening;
    const hadGap = this.#hasGap || !wasListening;
    const minTs = hadGap ? subscription.maxCommitTs : 0n;
    if (!wasListening) {
      subscription.listenTo(keys === undefined ? { keys: [], ranges } : { keys, ranges: [] });
    }
    [this.#isListening, this.#needsRead, this.#hasGap] = [true, false, false];
    const values = new KeyMap<Uint8Array>();
    let snapshot: Snapshot;
    try {
      // The first read can save a request.
      const { startTs } = subscription;
      const ts = !wasListening && this.#ts === undefined && startTs !== undefined && startTs >= minTs
        ? startTs
        : undefined;
      snapshot = await context.snapshot({ ts: ts as Timestamp | undefined, signal });
      if (keys !== undefined) {
        for (const [key, value] of await snapshot.batchGet(keys)) values.set(key, value);
      } else {
        for (const range of ranges) {
          for await (const { key, value } of snapshot.scan(range)) values.set(key, value);
        }
      }
    } catch (error) {
      this.#hasGap ||= hadGap;
      throw error;
    }
    for (const key of [...this.#encodedValues.keys()]) if (!values.has(key)) this.#apply(key, undefined);
    for (const [key, value] of values) this.#apply(key, value);
    this.#hasGap ||= snapshot.ts < minTs;
    this.#advance(snapshot.ts);
  }

  async #onReadError(error: unknown, subscription: Subscription): Promise<void> {
    this.#abortController.signal.throwIfAborted();
    if (!TikvError.is(error)) throw error;
    // The feed's GC barrier does not wait for this watch.
    if (error.kind === "snapshot-too-old") this.#hasGap = true;
    else if (error.retry === "never" || this.#ts === undefined) throw error;
    subscription.warn("watch() failed to poll its keys and will retry", error);
    await this.#sleeper.wait(RETRY_MS);
  }

  #advance(ts: Timestamp): void {
    for (const [key, hint] of this.#hints) {
      if (hint.firstTs <= ts) hint.firstTs = ts + 1n;
      if (hint.lastTs > ts) continue;
      this.#hints.delete(key);
      // Mark the key as changed here, because a snapshot diff cannot detect a write of the same value.
      if (this.#ts !== undefined) this.#changedKeys.set(key.slice(), true);
    }
    this.#needsRead &&= this.#hints.size > 0;
    this.#ts = ts;
  }

  #apply(key: Uint8Array, value: Uint8Array | undefined): void {
    const previous = this.#encodedValues.get(key);
    if (previous === undefined ? value === undefined : value !== undefined && equalBytes(previous, value)) {
      return;
    }
    this.#changedKeys.set(key.slice(), true);
    this.#storedBytes += (value?.length ?? 0) - (previous?.length ?? 0);
    if (value === undefined) {
      this.#entries.delete(key);
      this.#encodedValues.delete(key);
    } else {
      this.#encodedValues.set(key.slice(), value.slice());
      this.#entries.set(key.slice(), this.#options.decode(value, key));
    }
  }

  #state(ts: Timestamp): WatchedState<V> {
    const changed = [...this.#changedKeys.keys()].sort(compareBytes);
    this.#changedKeys = new KeyMap();
    return attachToJson({ ts, entries: this.#entries, changed });
  }
}

/** Above either limit, a hint does not trigger a read of all keys. */
const MAX_REREAD_ENTRIES = 1_000;
const MAX_REREAD_BYTES = 1024 * 1024;
/** How many more hints than keys a watch keeps. */
const EXTRA_HINTS = 64;
const RETRY_MS = 1_000;
const OPTION_NAMES = optionNames<WatchOptions>({ value: true, signal: true });
