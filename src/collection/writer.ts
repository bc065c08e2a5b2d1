// SPDX-License-Identifier: Apache-2.0

import { equalBytes } from "../bytes/compare.ts";
import { concatBytes, copyBytes } from "../bytes/concat.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { KeyIn, ValueIn, ValueOut } from "../codec/coding.ts";
import type { Changed } from "../codec/counter.ts";
import { KeyExistsError, TikvError } from "../errors.ts";
import { checkCallOptions, optionNames } from "../config/checks.ts";
import type { Transaction, UpdateOptions } from "../txn/transaction/api.ts";
import { getViewInternals, runComposite } from "../txn/transaction/composite_call.ts";
import { IndexUpdate, type RecordWrite } from "./index_update.ts";
import type { Layout } from "./layout.ts";
import { BoundReader } from "./reader.ts";
import type { EntryWriter } from "./types.ts";

interface ConditionalWrite extends RecordWrite {
  /** Called with the stored value. Returning false skips the write. */
  readonly precondition?: ((current: Uint8Array | undefined) => boolean) | undefined;
  /** Whether the record has already been read, so that index reads cannot be batched with it. */
  readonly isRecordLoaded?: boolean;
}

/** A collection bound to a transaction. */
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
      await this.#write({ id: coding.encodeKey(key), newValue: coding.encodeValue(value), options });
    });
  }

  insert(key: KeyIn<K>, value: ValueIn<V>, options?: UpdateOptions): Promise<void> {
    return this.#call("insert", async () => {
      const { coding, name } = this.#layout;
      const id = coding.encodeKey(key);
      const precondition = (current: Uint8Array | undefined): boolean => {
        if (current === undefined) return true;
        const message = `Key already exists in collection "${name}"`;
        throw new KeyExistsError(message, { key: this.#layout.keyOf(id) });
      };
      await this.#write({ id, newValue: coding.encodeValue(value), precondition, options });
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
      await this.#write({ id: this.#layout.coding.encodeKey(key), newValue: undefined, options });
    });
  }

  /**
   * Registers the method as one pending call, so that commit detects a missing `await` even while none of its
   * nested calls is in flight.
   */
  #call<T>(method: string, work: () => Promise<T>): Promise<T> {
    return runComposite(this.#txn, { name: `collection.${method}`, nested: NESTED_CALLS }, work);
  }

  async #update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options: UpdateOptions | undefined,
  ): Promise<ValueOut<V> | undefined> {
    const { coding } = this.#layout;
    const id = coding.encodeKey(key);
    for (let attempts = 0; attempts < MAX_UPDATE_ATTEMPTS; attempts++) {
      // Reads without writing. A pessimistic lock, or else a write conflict at commit, excludes other
      // writers.
      const current = await this.#txn.update(this.#layout.keyOf(id), () => undefined, options);
      // Decodes a copy, because the callback may modify the bytes and `current` is compared later.
      const decode = (): ValueOut<V> | undefined => current && coding.decodeValue(copyBytes(current), id);
      const value = await change(decode());
      if (value === undefined) return decode();
      const newValue = coding.encodeValue(value);
      let hasChanged = false;
      const precondition = (latest: Uint8Array | undefined): boolean => {
        hasChanged = latest === undefined || current === undefined
          ? latest !== current
          : !equalBytes(latest, current);
        return !hasChanged;
      };
      await this.#write({ id, newValue, precondition, isRecordLoaded: true, options });
      if (!hasChanged) return coding.decodeValue(newValue, id);
    }
    throw new TikvError(
      "misuse",
      `The record changed during each of ${MAX_UPDATE_ATTEMPTS} runs of the update callback, which must not write it`,
    );
  }

  async #write(write: ConditionalWrite): Promise<void> {
    const { id, newValue, precondition, isRecordLoaded = false, options } = write;
    const [txn, layout] = [this.#txn, this.#layout];
    const key = layout.keyOf(id);
    const { specs, versioning, isScalar } = layout;
    if (specs.length === 0 && precondition === undefined && versioning === undefined) {
      checkCallOptions(options, UPDATE_OPTION_NAMES);
      if (newValue === undefined) txn.delete(key);
      else txn.put(key, newValue);
      if (isScalar) return;
      // Write without reading. The commit checks the stored schema versions in batches.
      const { core, prefix } = getViewInternals(txn);
      return core.guard(concatBytes(prefix, key), (stored) => layout.assertNotNewer(stored, id));
    }
    const indexUpdate = new IndexUpdate(txn, layout, write);
    if (!isRecordLoaded) await indexUpdate.prefetch();
    for (;;) {
      let isDone = true;
      // The callback is synchronous, so concurrent calls of this transaction cannot interleave with it.
      await txn.update(key, (current) => {
        if (precondition?.(current) === false) return undefined;
        if (current !== undefined) layout.assertNotNewer(current, id);
        const changes = indexUpdate.plan(current);
        isDone = changes !== undefined;
        if (changes === undefined) return undefined;
        const savepoint = txn.savepoint();
        try {
          indexUpdate.apply(changes);
          if (newValue === undefined) txn.delete(key);
          else txn.put(key, newValue);
        } catch (error) {
          txn.rollbackTo(savepoint);
          throw error;
        }
        return undefined;
      }, options);
      if (isDone) return;
      await indexUpdate.load();
    }
  }
}

const UPDATE_OPTION_NAMES: ReadonlySet<string> = optionNames<UpdateOptions>({
  signal: true,
  timeoutMs: true,
  waitMs: true,
});
const NESTED_CALLS = ["txn.update", "txn.batchGet", "txn.batchGetForUpdate"] as const;
// Bounds the retries of an update callback that writes its own record.
const MAX_UPDATE_ATTEMPTS = 1_000;
