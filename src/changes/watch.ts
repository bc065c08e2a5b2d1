// SPDX-License-Identifier: Apache-2.0
// The latest state of some keys, now and after each change.

import { compareBytes, equalBytes } from "../bytes/compare.ts";
import { withJson } from "../bytes/json_form.ts";
import { KeyMap, type ReadonlyKeyMap } from "../bytes/key_map.ts";
import { isPrefixInput, keyAfter, type KeyRange, type PrefixInput, toRange } from "../bytes/key_range.ts";
import { toOwnBytes } from "../bytes/ownership.ts";
import { type KeyInput, nameOf } from "../bytes/utf8.ts";
import type { Codec } from "../codec/codec.ts";
import { type ByteKeys, type ByteValues, ROOT_CODING, subCoding, type ValueOut } from "../codec/coding.ts";
import { TikvError } from "../errors.ts";
import { checkMethods, checkNames, checkSignal, namesOf } from "../config/checks.ts";
import { eitherOf } from "../plan/session.ts";
import type { Timestamp } from "../types.ts";
import type { Snapshot } from "../txn/snapshot/snapshot.ts";
import { LazyIterator, type ScopeGuard, type Source } from "./lazy_iterator.ts";
import type { ChangeReader, FeedStart } from "./reader.ts";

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

/** What states are read with. */
export interface WatchContext {
  readonly load: () => Promise<FeedStart>;
  readonly guard: ScopeGuard;
  readonly snapshot: (
    options: { readonly ts: Timestamp | undefined; readonly signal?: AbortSignal | undefined },
  ) => Promise<Snapshot>;
}

/** Checks the arguments of `client.watch()`, and begins with the first state that is asked for. */
export function createWatch<V extends Codec<unknown> = ByteValues>(
  context: WatchContext,
  target: Iterable<KeyInput> | PrefixInput,
  options: WatchOptions<V> = {},
): AsyncIterable<WatchedState<ValueOut<V>>> {
  checkNames("the options of the watch", options, NAMES);
  checkSignal(options.signal);
  checkMethods("value", options.value, ["encode", "decode"]);
  const watched = watchedOf(target);
  const { value, signal } = options;
  const coding = subCoding<ByteKeys, V>(ROOT_CODING, "", { value });
  const decode = (bytes: Uint8Array, key: Uint8Array): ValueOut<V> => coding.decodeValue(bytes, key);
  return {
    [Symbol.asyncIterator]: () =>
      new LazyIterator<WatchedState<ValueOut<V>>, WatchedState<ValueOut<V>>>(
        context.guard,
        async (leaving) => {
          const { startReader } = await context.load();
          const reader = await startReader(watched.ranges, { signal, canPoll: true }, leaving);
          return new Watch({ reader, watched, decode, context, signal });
        },
        (state) => state,
      ),
  };
}

interface Watched {
  readonly ranges: readonly KeyRange[];
  /** Undefined: everything in the range. */
  readonly keys: readonly Uint8Array[] | undefined;
}

function watchedOf(target: Iterable<KeyInput> | PrefixInput): Watched {
  if (typeof target === "string" || ArrayBuffer.isView(target)) {
    throw new TypeError("watch() got a single key: expected an array of keys, or { prefix }");
  }
  if (typeof target !== "object" || target === null) {
    throw new TypeError(`watch() got ${nameOf(target)}: expected an array of keys, or { prefix }`);
  }
  if (!(Symbol.iterator in target)) {
    if (!isPrefixInput(target)) {
      throw new TypeError("watch() got a range: expected an array of keys, or { prefix }");
    }
    return { ranges: [toRange(target)], keys: undefined };
  }
  const sorted = [...target].map(toOwnBytes).sort(compareBytes);
  const keys = sorted.filter((key, index) => index === 0 || !equalBytes(key, sorted[index - 1] ?? key));
  if (keys.length === 0) throw new RangeError("watch() needs at least one key");
  return { ranges: keys.map((key) => ({ start: key, end: keyAfter(key) })), keys };
}

interface WatchParts<V> {
  readonly reader: ChangeReader;
  readonly watched: Watched;
  readonly decode: (bytes: Uint8Array, key: Uint8Array) => V;
  readonly context: WatchContext;
  readonly signal: AbortSignal | undefined;
}

class Watch<V> implements Source<WatchedState<V>> {
  readonly #options: WatchParts<V>;
  readonly #entries = new KeyMap<V>();
  readonly #leaving = new AbortController();
  /** The encoded values, which a poll compares. */
  readonly #stored = new KeyMap<Uint8Array>();
  #changed = new KeyMap<true>();
  /** Of the last snapshot that was read; it includes all events up to here. */
  #readTs: Timestamp | undefined;

  constructor(options: WatchParts<V>) {
    this.#options = options;
  }

  async next(): Promise<WatchedState<V>> {
    const { reader } = this.#options;
    if (this.#readTs === undefined) return this.#state(await this.#read(reader.startTs));
    for (;;) {
      const event = await reader.nextOrStall();
      if (event === undefined) {
        await this.#poll();
        if (this.#changed.size > 0) return this.#state(this.#readTs);
      } else if (event.ts > this.#readTs) {
        for (const { key, value } of event.rows) this.#apply(key, value);
        // Only the latest counts: whoever was away for a while does not have to see the rest.
        if (event.kind === "resolved" && this.#changed.size > 0 && !reader.hasMore) {
          return this.#state(event.ts as Timestamp);
        }
      }
    }
  }

  close(): Promise<void> {
    this.#leaving.abort();
    return this.#options.reader.close();
  }

  async #poll(): Promise<void> {
    try {
      await this.#read(undefined);
    } catch (error) {
      if (!TikvError.is(error) || error.retry === "never") throw error;
      this.#options.reader.warn("watch() failed to poll its keys and will retry", error);
    }
  }

  /** Replaces the state by a snapshot, or leaves it alone if reading fails. */
  async #read(ts: Timestamp | undefined): Promise<Timestamp> {
    const { reader, watched: { keys, ranges }, context, signal } = this.#options;
    const snapshot = await context.snapshot({ ts, signal: eitherOf(signal, this.#leaving.signal) });
    const found = new KeyMap<Uint8Array>();
    const permit = await reader.admitRead(ts === undefined ? "poll" : "first", this.#leaving.signal);
    try {
      if (keys !== undefined) {
        for (const [key, value] of await snapshot.batchGet(keys)) found.set(key, value);
      } else {
        for (const range of ranges) {
          for await (const { key, value } of snapshot.scan(range)) found.set(key, value);
        }
      }
    } finally {
      permit.release();
    }
    for (const key of [...this.#stored.keys()]) if (!found.has(key)) this.#apply(key, undefined);
    for (const [key, value] of found) {
      const before = this.#stored.get(key);
      if (before === undefined || !equalBytes(before, value)) this.#apply(key, value);
    }
    return this.#readTs = snapshot.ts;
  }

  #apply(key: Uint8Array, value: Uint8Array | undefined): void {
    this.#changed.set(key.slice(), true);
    if (value === undefined) {
      this.#entries.delete(key);
      this.#stored.delete(key);
    } else {
      this.#stored.set(key.slice(), value.slice());
      this.#entries.set(key, this.#options.decode(value, key));
    }
  }

  #state(ts: Timestamp): WatchedState<V> {
    const changed = [...this.#changed.keys()].sort(compareBytes);
    this.#changed = new KeyMap();
    return withJson({ ts, entries: this.#entries, changed });
  }
}

const NAMES = namesOf<WatchOptions>({ value: true, signal: true });
