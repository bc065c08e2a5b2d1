// SPDX-License-Identifier: Apache-2.0
// Implements `client.watch()`: the latest state of some keys, initially and after each change.
//
// A committed row is only a hint until it is resolved, because other rows of its transaction, or earlier
// commits, may still be in flight. A hint therefore triggers a snapshot read of all keys. Large watches rely
// on resolved events instead.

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
import { anySignal } from "../observe/lifecycle.ts";
import type { Timestamp } from "../types.ts";
import type { Snapshot } from "../txn/snapshot/snapshot.ts";
import type { SnapshotReason } from "./feed_hub.ts";
import { type ItemSource, LazyIterator, type ScopeGuard } from "./lazy_iterator.ts";
import type { ChangeReader, FeedOpener } from "./reader.ts";
import type { RowChange } from "./row_matcher.ts";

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
          const { startReader } = await context.load();
          let watch: Watch<ValueOut<V>> | undefined = undefined;
          // `watch` is assigned before the first row arrives, which happens in a later event loop task.
          const onCommit = (row: RowChange): void => watch?.onCommit(row);
          const reader = await startReader(
            watchTarget.ranges,
            { signal, canPoll: true, onCommit },
            startSignal,
          );
          return watch = new Watch({ reader, watchTarget, decode, context, signal });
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
  readonly reader: ChangeReader;
  readonly watchTarget: WatchTarget;
  readonly decode: (bytes: Uint8Array, key: Uint8Array) => V;
  readonly context: WatchContext;
  readonly signal: AbortSignal | undefined;
}

class Watch<V> implements ItemSource<WatchedState<V>> {
  readonly #options: WatchDependencies<V>;
  readonly #entries = new KeyMap<V>();
  readonly #abortController = new AbortController();
  /** The undecoded values, for comparison with the next snapshot. */
  readonly #encodedValues = new KeyMap<Uint8Array>();
  #changedKeys = new KeyMap<true>();
  #storedBytes = 0;
  /** The commitTs of each key's latest unresolved commit that the state does not include yet. */
  readonly #hints = new KeyMap<bigint>();
  #needsRead = false;
  /** The timestamp of the last snapshot or resolved event; the state includes all commits up to it. */
  #ts: Timestamp | undefined;

  constructor(options: WatchDependencies<V>) {
    this.#options = options;
  }

  async next(): Promise<WatchedState<V>> {
    const { reader } = this.#options;
    if (this.#ts === undefined) return this.#state(await this.#read("initial"));
    for (;;) {
      // Drain buffered events before a snapshot read: that frees the buffer and advances the GC barrier.
      const event = this.#needsRead && !reader.hasMore ? undefined : await reader.nextOrStall();
      if (event === undefined) await this.#poll();
      else if (event.ts > this.#ts) {
        for (const { key, value } of event.rows) this.#apply(key, value);
        if (event.kind !== "resolved") continue;
        this.#advance(event.ts as Timestamp);
      }
      // Return only the latest state: a slow consumer skips intermediate ones.
      const isLatest = event === undefined || (!reader.hasMore && !this.#needsRead);
      if (isLatest && this.#changedKeys.size > 0) return this.#state(this.#ts);
    }
  }

  /** Records a row that is committed but not yet resolved. */
  onCommit({ key, commitTs }: RowChange): void {
    const isLarge = this.#encodedValues.size > MAX_HINTED_ENTRIES || this.#storedBytes > MAX_HINTED_BYTES;
    if (isLarge || commitTs <= (this.#ts ?? 0n)) return;
    const isNewest = commitTs > (this.#hints.get(key) ?? 0n);
    if (isNewest && this.#hints.size < MAX_HINTED_ENTRIES) this.#hints.set(key.slice(), commitTs);
    this.#needsRead = true;
    this.#options.reader.interrupt();
  }

  close(): Promise<void> {
    this.#abortController.abort();
    return this.#options.reader.close();
  }

  async #poll(): Promise<void> {
    const kind = this.#needsRead ? "commit" : "poll";
    this.#needsRead = false;
    try {
      await this.#read(kind);
    } catch (error) {
      if (!TikvError.is(error) || error.retry === "never") throw error;
      this.#options.reader.warn("watch() failed to poll its keys and will retry", error);
    }
  }

  /** Replaces the state with a snapshot. The state is unchanged if the read fails. */
  async #read(kind: SnapshotReason): Promise<Timestamp> {
    const { reader, watchTarget: { keys, ranges }, context, signal } = this.#options;
    const ts = kind === "initial" ? reader.startTs : undefined;
    const snapshot = await context.snapshot({ ts, signal: anySignal(signal, this.#abortController.signal) });
    const values = new KeyMap<Uint8Array>();
    const permit = await reader.acquireReadPermit(kind, this.#abortController.signal);
    try {
      if (keys !== undefined) {
        for (const [key, value] of await snapshot.batchGet(keys)) values.set(key, value);
      } else {
        for (const range of ranges) {
          for await (const { key, value } of snapshot.scan(range)) values.set(key, value);
        }
      }
    } finally {
      permit.release();
    }
    for (const key of [...this.#encodedValues.keys()]) if (!values.has(key)) this.#apply(key, undefined);
    for (const [key, value] of values) {
      const previous = this.#encodedValues.get(key);
      if (previous === undefined || !equalBytes(previous, value)) this.#apply(key, value);
    }
    return this.#advance(snapshot.ts);
  }

  #advance(ts: Timestamp): Timestamp {
    for (const [key, commitTs] of [...this.#hints]) {
      if (commitTs > ts) continue;
      this.#hints.delete(key);
      // Mark the key as changed here, because a snapshot diff cannot detect a write of the same value.
      this.#changedKeys.set(key, true);
    }
    this.#needsRead &&= this.#hints.size > 0;
    return this.#ts = ts;
  }

  #apply(key: Uint8Array, value: Uint8Array | undefined): void {
    this.#changedKeys.set(key.slice(), true);
    this.#storedBytes += (value?.length ?? 0) - (this.#encodedValues.get(key)?.length ?? 0);
    if (value === undefined) {
      this.#entries.delete(key);
      this.#encodedValues.delete(key);
    } else {
      this.#encodedValues.set(key.slice(), value.slice());
      this.#entries.set(key, this.#options.decode(value, key));
    }
  }

  #state(ts: Timestamp): WatchedState<V> {
    const changed = [...this.#changedKeys.keys()].sort(compareBytes);
    this.#changedKeys = new KeyMap();
    return attachToJson({ ts, entries: this.#entries, changed });
  }
}

/** Above either limit, a hint does not trigger a snapshot read. */
const MAX_HINTED_ENTRIES = 1_000;
const MAX_HINTED_BYTES = 1024 * 1024;
const OPTION_NAMES = optionNames<WatchOptions>({ value: true, signal: true });
