// SPDX-License-Identifier: Apache-2.0

import { equalBytes } from "../bytes/compare.ts";
import { copyBytes } from "../bytes/concat.ts";
import { KeyMap, KeySet } from "../bytes/key_map.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { KeyIn, ValueIn, ValueOut } from "../codec/coding.ts";
import type { Changed } from "../codec/counter.ts";
import { KeyExistsError, kindOf, TikvError } from "../errors.ts";
import { checkCallOptions, namesOf } from "../config/checks.ts";
import type { Transaction, UpdateOptions } from "../txn/transaction/api.ts";
import { maxKeyBytesOf, runComposed } from "../txn/transaction/composed_call.ts";
import { hasEntry, type IndexEntry, type Layout } from "./layout.ts";
import { BoundReader } from "./reader.ts";
import type { EntryWriter } from "./types.ts";

/** One write of an entry, in bytes. */
interface EntryWrite {
  readonly own: Uint8Array;
  /** Undefined to remove it. */
  readonly next: Uint8Array | undefined;
  /** Whether to go on, when it is known what is there. */
  readonly accepts?: ((current: Uint8Array | undefined) => boolean) | undefined;
  /** The transaction has already read the record, so there is no request to share with the unique checks. */
  readonly isRead?: boolean;
  readonly options: UpdateOptions | undefined;
}

/** The entries of a collection in a transaction. */
export class BoundWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>> extends BoundReader<K, V>
  implements EntryWriter<K, V> {
  readonly #txn: Transaction;
  readonly #layout: Layout<K, V>;

  constructor(txn: Transaction, layout: Layout<K, V>) {
    super(txn, layout);
    this.#txn = txn;
    this.#layout = layout;
  }

  put(key: KeyIn<K>, value: ValueIn<V>, options?: UpdateOptions): Promise<void> {
    return this.#call("put", async () => {
      const { coding } = this.#layout;
      await this.#write({ own: coding.encodeKey(key), next: coding.encodeValue(value), options });
    });
  }

  insert(key: KeyIn<K>, value: ValueIn<V>, options?: UpdateOptions): Promise<void> {
    return this.#call("insert", async () => {
      const { coding, name } = this.#layout;
      const own = coding.encodeKey(key);
      const accepts = (current: Uint8Array | undefined): boolean => {
        if (current === undefined) return true;
        const message = `Key already exists in collection "${name}"`;
        throw new KeyExistsError(message, { key: this.#layout.keyOf(own) });
      };
      await this.#write({ own, next: coding.encodeValue(value), accepts, options });
    });
  }

  update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options?: UpdateOptions,
  ): Promise<ValueOut<V> | undefined> {
    return this.#call("update", () => this.#update(key, change, options));
  }

  delete(key: KeyIn<K>, options?: UpdateOptions): Promise<void> {
    return this.#call("delete", async () => {
      await this.#write({ own: this.#layout.coding.encodeKey(key), next: undefined, options });
    });
  }

  /** The transaction knows of the whole of it: parts that are over do not mean that it is. */
  #call<T>(method: string, work: () => Promise<T>): Promise<T> {
    return runComposed(this.#txn, { name: `collection.${method}`, parts: PARTS }, work);
  }

  async #update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options: UpdateOptions | undefined,
  ): Promise<ValueOut<V> | undefined> {
    const { coding } = this.#layout;
    const own = coding.encodeKey(key);
    for (let rounds = 0; rounds < MOST_ROUNDS; rounds++) {
      // The lock, or the conflict at the commit, keeps others away from here on.
      const current = await this.#txn.update(this.#layout.keyOf(own), () => undefined, options);
      // A copy: the function may change the bytes in place, and these are compared with.
      const value = await change(current === undefined ? undefined : coding.decodeValue(copyBytes(current)));
      if (value === undefined) return current === undefined ? undefined : coding.decodeValue(current);
      const next = coding.encodeValue(value);
      let isLate = false;
      const accepts = (now: Uint8Array | undefined): boolean => {
        isLate = now === undefined || current === undefined ? now !== current : !equalBytes(now, current);
        return !isLate;
      };
      await this.#write({ own, next, accepts, isRead: true, options });
      if (!isLate) return coding.decodeValue(next);
    }
    throw new TikvError(
      "misuse",
      `The record changed during each of ${MOST_ROUNDS} runs of the update callback, which must not write it`,
    );
  }

  async #write({ own, next, accepts, isRead = false, options }: EntryWrite): Promise<void> {
    const txn = this.#txn;
    const key = this.#layout.keyOf(own);
    if (this.#layout.rules.length === 0 && accepts === undefined) {
      checkCallOptions(options, UPDATE_NAMES);
      return next === undefined ? txn.delete(key) : txn.put(key, next);
    }
    const maxKeyBytes = maxKeyBytesOf(txn);
    const wanted = this.#layout.index(own, next, maxKeyBytes);
    const unique = isRead ? [] : wanted.entries.filter(({ rule }) => rule.isUnique);
    // With the entry itself: what is read here is not asked for again.
    const owners = unique.length === 0
      ? new KeyMap<Uint8Array>()
      : await this.#ownersOf([key], unique, options);
    const known = new KeySet(unique.map((entry) => entry.key));
    for (;;) {
      let unknown: readonly IndexEntry[] = [];
      // All of it in one go: nobody else of this transaction comes in between.
      await txn.update(key, (current) => {
        if (accepts?.(current) === false) return undefined;
        const old = this.#layout.index(own, current, maxKeyBytes);
        // A record that an index could not hold before may stay out of it; any other must fit.
        for (const { rule, error } of wanted.failures) {
          if (rule === undefined || !old.failures.some((failure) => failure.rule === rule)) throw error;
        }
        const left = old.entries.filter((entry) => !hasEntry(wanted.entries, entry));
        const added = wanted.entries.filter((entry) => !hasEntry(old.entries, entry));
        unknown = [...left, ...added].filter((entry) => entry.rule.isUnique && !known.has(entry.key));
        if (unknown.length > 0) return undefined;
        const before = txn.savepoint();
        try {
          for (const entry of left) {
            // What was written without the collection may have left its value to somebody else.
            const owner = owners.get(entry.key);
            if (owner === undefined || equalBytes(owner, own)) txn.delete(entry.key);
          }
          for (const entry of added) {
            const owner = owners.get(entry.key);
            if (owner !== undefined && !equalBytes(owner, own)) {
              throw this.#layout.taken(entry.rule, entry.key);
            }
            this.#add(entry, owners);
          }
          if (next === undefined) txn.delete(key);
          else txn.put(key, next);
        } catch (error) {
          txn.rollbackTo(before);
          throw error;
        }
        return undefined;
      }, options);
      if (unknown.length === 0) return;
      for (const [index, owner] of await this.#ownersOf([], unknown, options)) owners.set(index, owner);
      for (const entry of unknown) known.add(entry.key);
    }
  }

  /**
   * Who has what must be unique, by the keys of the index. Nobody else gets it before this transaction is
   * committed.
   */
  async #ownersOf(
    others: readonly Uint8Array[],
    entries: readonly IndexEntry[],
    options: UpdateOptions | undefined,
  ): Promise<KeyMap<Uint8Array>> {
    const keys = [...others, ...entries.map((entry) => entry.key)];
    const { waitMs: _, ...call } = options ?? {};
    const found = this.#txn.mode === "pessimistic"
      ? await this.#txn.batchGetForUpdate(keys, options)
      : await this.#txn.batchGet(keys, call);
    const owners = new KeyMap<Uint8Array>();
    for (const { rule, key } of entries) {
      const value = found.get(key);
      if (value !== undefined) owners.set(key, this.#layout.ownerOf(rule, [], value));
    }
    return owners;
  }

  #add({ rule, key, value }: IndexEntry, owners: KeyMap<Uint8Array>): void {
    // One that is there although the value before has not had it was left by who wrote without the collection.
    if (!rule.isUnique || owners.has(key)) return this.#txn.put(key, value);
    try {
      this.#txn.insert(key, value);
    } catch (error) {
      // Another call of this transaction was faster.
      throw kindOf(error) === "key-exists" ? this.#layout.taken(rule, key) : error;
    }
  }
}

const UPDATE_NAMES: ReadonlySet<string> = namesOf<UpdateOptions>({
  signal: true,
  timeoutMs: true,
  waitMs: true,
});
const PARTS = ["txn.update", "txn.batchGet", "txn.batchGetForUpdate"] as const;
// A function that writes its own entry would go on for ever.
const MOST_ROUNDS = 1_000;
