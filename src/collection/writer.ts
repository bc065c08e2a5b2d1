// SPDX-License-Identifier: Apache-2.0

import { concatBytes, copyBytes } from "../bytes/concat.ts";
import { KeySet } from "../bytes/key_map.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { KeyIn, ValueIn, ValueOut } from "../codec/coding.ts";
import type { Changed } from "../codec/counter.ts";
import { KeyExistsError, TikvError, WriteConflictError } from "../errors.ts";
import { checkCallOptions, optionNames } from "../config/checks.ts";
import type { Transaction, UpdateOptions } from "../txn/transaction/api.ts";
import { getViewInternals, runComposite } from "../txn/transaction/composite_call.ts";
import type { Timestamp } from "../types.ts";
import { type IndexUpdate, updateIndexes } from "./index_update.ts";
import type { Layout } from "./layout.ts";
import { BoundReader } from "./reader.ts";
import { StoredRecord } from "./stored_record.ts";
import type { EntryWriter } from "./types.ts";
import { isSameValue, WritePlan } from "./write_plan.ts";

interface RecordWrite<V> {
  readonly id: Uint8Array;
  /** Absent for a delete. */
  readonly input?: { readonly value: ValueIn<V> };
  /** Called with the stored value. Returning false skips the write. */
  readonly precondition?: (current: Uint8Array | undefined) => boolean;
  /** Whether the record has already been read, so that index reads cannot be batched with it. */
  readonly isRecordLoaded?: boolean;
  readonly options: UpdateOptions | undefined;
}

/** A collection bound to a transaction. */
export class BoundWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>> extends BoundReader<K, V>
  implements EntryWriter<K, V> {
  readonly #txn: Transaction;
  readonly #layout: Layout<K, V>;

  constructor(txn: Transaction, layout: Layout<K, V>) {
    super(
      txn,
      layout,
      txn.mode === "pessimistic" ? (record) => recordRead(txn, readKey(layout, record)) : undefined,
    );
    this.#txn = txn;
    this.#layout = layout;
  }

  put(key: KeyIn<K>, value: ValueIn<V>, options?: UpdateOptions): Promise<void> {
    return this.#call("put", async () => {
      await this.#write({ id: this.#layout.coding.encodeKey(key), input: { value }, options });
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
      await this.#write({ id, input: { value }, precondition, options });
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
      await this.#write({ id: this.#layout.coding.encodeKey(key), options });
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
      const precondition = (latest: Uint8Array | undefined): boolean => isSameValue(latest, current);
      const written = await this.#write({
        id,
        input: { value },
        precondition,
        isRecordLoaded: true,
        options,
      });
      if (written !== undefined) return coding.decodeValue(written, id);
    }
    throw new TikvError(
      "misuse",
      `The record changed during each of ${MAX_UPDATE_ATTEMPTS} runs of the update callback, which must not write it`,
    );
  }

  /** Returns the encoded value if it was written. */
  async #write(
    { id, input, precondition, isRecordLoaded, options }: RecordWrite<V>,
  ): Promise<Uint8Array | undefined> {
    checkCallOptions(options, UPDATE_OPTION_NAMES);
    const [txn, layout] = [this.#txn, this.#layout];
    const { coding, specs, versioning, isScalar, isSchemaless } = layout;
    const [key, encoded] = [layout.keyOf(id), input && coding.encodeValue(input.value)];
    const checkVersion = (stored: Uint8Array | undefined): void => coding.assertNotNewer(stored, id);
    if (specs.length === 0 && precondition === undefined && versioning === undefined) {
      if (encoded === undefined) txn.delete(key);
      else txn.put(key, encoded);
      // Write without reading. The commit checks the stored schema versions in batches.
      const { core, prefix } = getViewInternals(txn);
      if (!isScalar) core.guard(concatBytes(prefix, key), checkVersion);
      return encoded;
    }
    const plan = new WritePlan(txn, layout, options);
    const next = new StoredRecord(layout, id, encoded);
    const inputEntries = input && !isSchemaless ? layout.deriveEntries(id, input.value).entries : [];
    const aliases = [...next.candidates, ...inputEntries].filter(({ spec }) => spec.isUnique);
    const found: IndexUpdate["found"] = new Map();
    // A pessimistic lock succeeds even if the record has changed since this transaction read it. Like a plain
    // put(), a write that may depend on that read must conflict instead of losing an update.
    const mayDependOnRead = precondition === undefined &&
      (hasUnvalidatedRead(txn, layout.prefix) || hasUnvalidatedRead(txn, key));
    const seen = mayDependOnRead
      ? await txn.get(key, { signal: options?.signal, timeoutMs: options?.timeoutMs })
      : undefined;
    return await plan.run(() => {
      const old = plan.record(id);
      // Reads the new entries in the same BatchGet as the record.
      if (!plan.isComplete && !isRecordLoaded) {
        for (const entry of [...aliases, ...isSchemaless ? [] : next.derived.entries]) plan.get(entry.key);
      }
      if (!plan.isComplete || precondition?.(old.encoded) === false) return undefined;
      if (mayDependOnRead && !plan.isWritten(key) && !isSameValue(seen, old.encoded)) {
        throw this.#conflictOn(key);
      }
      if (!old.isDecodable || specs.length === 0) checkVersion(old.encoded);
      updateIndexes(plan, { old, next, aliases, found });
      plan.set(key, encoded);
      return encoded;
    });
  }

  #conflictOn(key: Uint8Array): WriteConflictError {
    const message =
      `Write conflict in collection "${this.#layout.name}": the record changed after this transaction read the collection`;
    return new WriteConflictError(message, {
      key: concatBytes(getViewInternals(this.#txn).prefix, key),
      startTs: this.#txn.startTs,
      conflictTs: 0n as Timestamp,
      conflictCommitTs: 0n as Timestamp,
      reason: "pessimistic-retry",
    });
  }
}

/** Returns the key of the record that was read, or the collection's prefix if it could be any. */
function readKey<K extends KeyCodec<unknown>>(
  layout: Layout<K, Codec<unknown>>,
  record: { readonly key: KeyIn<K> } | undefined,
): Uint8Array {
  try {
    return record === undefined ? layout.prefix : layout.keyOf(layout.coding.encodeKey(record.key));
  } catch {
    // The read itself rejects the key.
    return layout.prefix;
  }
}

function recordRead(txn: Transaction, prefix: Uint8Array): void {
  const { core, prefix: viewPrefix } = getViewInternals(txn);
  const prefixes = READ_COLLECTIONS.get(core) ?? new KeySet();
  prefixes.add(concatBytes(viewPrefix, prefix));
  READ_COLLECTIONS.set(core, prefixes);
}

/** A serializable commit validates its reads, and a `current` statement runs again if a key has changed. */
function hasUnvalidatedRead(txn: Transaction, prefix: Uint8Array): boolean {
  const { core, core: { reads }, prefix: viewPrefix } = getViewInternals(txn);
  return reads.readSet === undefined && reads.statement === undefined &&
    READ_COLLECTIONS.get(core)?.has(concatBytes(viewPrefix, prefix)) === true;
}

/** The records, and the prefixes of the collections, that each pessimistic transaction has read without a lock. */
const READ_COLLECTIONS = new WeakMap<object, KeySet>();
const UPDATE_OPTION_NAMES: ReadonlySet<string> = optionNames<UpdateOptions>({
  signal: true,
  timeoutMs: true,
  waitMs: true,
});
const NESTED_CALLS = ["txn.get", "txn.update", "txn.batchGet", "txn.batchGetForUpdate"] as const;
// Bounds the retries of an update callback that writes its own record.
const MAX_UPDATE_ATTEMPTS = 1_000;
