// SPDX-License-Identifier: Apache-2.0

import { isPromise } from "../../async/runtime.ts";
import { KeyMap, type ReadonlyKeyMap } from "../../bytes/key_map.ts";
import { NO_PRETENURE, nonPretenuredArray } from "../../bytes/pretenure.ts";
import { describeType, type KeyInput } from "../../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../../codec/codec.ts";
import {
  type ByteKeys,
  type ByteValues,
  checkIterable,
  type EntryCodec,
  type KeyIn,
  type KeyOut,
  ROOT_CODEC,
  subCodec,
  type ValueIn,
  type ValueOut,
  type ViewCodecs,
  type ViewRange,
} from "../../codec/coding.ts";
import { checkBoolean, checkCallOptions, checkNames, checkNumber, optionNames } from "../../config/checks.ts";
import { addToCounter, type Changed, type CountOf, resolveDelta } from "../../codec/counter.ts";
import { isVersioned } from "../../codec/schema_codec.ts";
import { checkScanOptions, remainingRange } from "../../plan/scan_options.ts";
import { TypedReader } from "../../plan/typed_reader.ts";
import { scanTransaction } from "./scan.ts";
import { lockKeys, lockKeysSkipLocked, type LockRequest } from "./locks.ts";
import { assertKey, deleteKey, insertKey, putKey, updateKey } from "./writes.ts";
import { assertKeySize, maxKeyLength } from "../../plan/size_limits.ts";
import { TikvError } from "../../errors.ts";
import type { CallOptions, Entry, Timestamp, TransactionIsolation } from "../../types.ts";
import { checkCommitWait } from "./options.ts";
import type { Reader } from "../snapshot/reader.ts";
import type { TransactionStateName } from "./state.ts";
import { runStatement } from "./statement.ts";
import type {
  InsertOptions,
  LockOptions,
  ReadLockOptions,
  Savepoint,
  ScanForUpdateOptions,
  StatementOptions,
  Transaction,
  UpdateOptions,
} from "./api.ts";
import type { TransactionCore } from "./core.ts";
import type { CommitResult } from "./data.ts";
import { StatementReader, TransactionSource } from "./reader.ts";
import {
  type CompositeCall,
  type CompositeCallHost,
  GET_INTERNALS,
  MAX_KEY_BYTES,
  RUN_COMPOSITE,
  type ViewInternals,
} from "./composite_call.ts";

/**
 * Creates the root view of a transaction. Every view references `handle`, so `handle` is garbage-collected
 * only once no view can commit or roll back.
 */
export function createTransactionView(core: TransactionCore, handle: object = {}): Transaction {
  return new TransactionView<ByteKeys, ByteValues>(core, {
    codec: ROOT_CODEC,
    handle,
    isUnvalidated: false,
  });
}

/**
 * Writes an empty value, for tools that must reproduce what other clients stored. Not for pipelined
 * transactions, which read a flushed empty value as a delete.
 */
export function putEmpty(txn: Transaction, key: Uint8Array): void {
  TransactionView.putEmpty(txn as TransactionView<ByteKeys, ByteValues>, key);
}

/** A transaction with a key prefix and codecs. Its methods are documented in `api.ts`. */
class TransactionView<K extends KeyCodec<unknown>, V extends Codec<unknown>> extends TypedReader<K, V>
  implements Transaction<K, V>, CompositeCallHost {
  readonly #core: TransactionCore;
  readonly #codec: EntryCodec<K, V>;
  /** Shared by all views; see `createTransactionView()`. */
  readonly #handle: object;
  readonly #isUnvalidated: boolean;

  constructor(
    core: TransactionCore,
    { codec, handle, isUnvalidated }: {
      readonly codec: EntryCodec<K, V>;
      readonly handle: object;
      readonly isUnvalidated: boolean;
    },
  ) {
    super(new TransactionSource(core, { writes: core.buffer, isUnvalidated }), codec);
    this.#core = core;
    this.#codec = codec;
    this.#handle = handle;
    this.#isUnvalidated = isUnvalidated;
  }

  static putEmpty(view: TransactionView<ByteKeys, ByteValues>, key: Uint8Array): void {
    view.#core.assertActive("put");
    view.#core.buffer.putEmpty(view.#encodeKey(key));
  }

  get startTs(): Timestamp {
    return this.#core.txn.startTs;
  }

  get readTs(): Timestamp {
    return this.#core.reads.ts;
  }

  get mode(): "optimistic" | "pessimistic" {
    return this.#core.settings.isPessimistic ? "pessimistic" : "optimistic";
  }

  get isolation(): TransactionIsolation {
    return this.#core.settings.isSerializable ? "serializable" : "snapshot";
  }

  get state(): TransactionStateName {
    return this.#core.state.name;
  }

  get commitTs(): Timestamp | undefined {
    const { state } = this.#core;
    return state.name === "committed" ? state.commitTs : undefined;
  }

  get isReadOnly(): boolean {
    return this.#core.isReadOnly;
  }

  get memoryBytes(): number {
    return this.#core.memoryBytes;
  }

  get sizeBytes(): number {
    return this.#core.sizeBytes;
  }

  get keyCount(): number {
    return this.#core.keyCount;
  }

  put(key: KeyIn<K>, value: ValueIn<V>, options?: undefined): void {
    // In untyped code, a raw option such as `ttlSeconds` would otherwise be silently ignored.
    if (options !== undefined) throw optionsError(options);
    putKey(this.#core, this.#borrowKey(key), this.#codec.borrowValue(value));
    this.#guardVersion(key);
  }

  insert(key: KeyIn<K>, value: ValueIn<V>, options: InsertOptions = {}): void {
    checkNames("the options of the insert", options, INSERT_OPTION_NAMES);
    const isLazy = checkBoolean("lazy", options.lazy ?? false);
    insertKey(this.#core, { key: this.#encodeKey(key), value: this.#codec.borrowValue(value), isLazy });
  }

  delete(key: KeyIn<K>): void {
    deleteKey(this.#core, this.#borrowKey(key));
    this.#guardVersion(key);
  }

  assertExists(key: KeyIn<K>): void {
    assertKey(this.#core, this.#encodeAssertedKey(key), "exists");
  }

  assertNotExists(key: KeyIn<K>): void {
    assertKey(this.#core, this.#encodeAssertedKey(key), "not-exists");
  }

  lock(keys: Iterable<KeyIn<K>>, options: LockOptions = {}): Promise<void> {
    const name = "txn.lock";
    return this.#core.call({ name }, async () => {
      checkCallOptions(options, LOCK_OPTION_NAMES);
      const isShared = checkBoolean("shared", options.shared ?? false);
      const encoded = nonPretenuredArray<Uint8Array>();
      for (const key of checkIterable(keys, "keys")) encoded.push(this.#encodeKeyPooled(key));
      await this.#lock(name, { keys: encoded, isShared, resultKind: "nothing", options });
    });
  }

  getForUpdate(key: KeyIn<K>, options: ReadLockOptions = {}): Promise<ValueOut<V> | undefined> {
    const name = "txn.getForUpdate";
    return this.#core.call({ name }, async () => {
      checkCallOptions(options, READ_LOCK_OPTION_NAMES);
      const encoded = this.#encodeKey(key);
      const locked = await this.#lock(name, { keys: [encoded], resultKind: "values", options });
      const value = locked.get(encoded)?.value;
      return value === undefined ? undefined : this.#codec.decodeValue(value, encoded);
    });
  }

  hasForUpdate(key: KeyIn<K>, options: ReadLockOptions = {}): Promise<boolean> {
    const name = "txn.hasForUpdate";
    return this.#core.call({ name }, async () => {
      checkCallOptions(options, READ_LOCK_OPTION_NAMES);
      const encoded = this.#encodeKey(key);
      const locked = await this.#lock(name, { keys: [encoded], resultKind: "existence", options });
      return locked.get(encoded)?.exists === true;
    });
  }

  batchGetForUpdate(
    keys: Iterable<KeyIn<K>>,
    options: ReadLockOptions = {},
  ): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>> {
    const name = "txn.batchGetForUpdate";
    return this.#core.call({ name }, async () => {
      checkCallOptions(options, READ_LOCK_OPTION_NAMES);
      const encoded = this.#encodeKeys(keys);
      const locked = await this.#lock(name, { keys: encoded, resultKind: "values", options });
      const results = new KeyMap<Uint8Array>();
      for (const key of encoded) {
        const value = locked.get(key)?.value;
        if (value !== undefined) results.set(key, value);
      }
      return await this.#decodeValues(results);
    });
  }

  scanForUpdate(
    range: ViewRange<K>,
    options: ScanForUpdateOptions<KeyIn<K>>,
  ): Promise<Entry<KeyOut<K>, ValueOut<V>>[]> {
    const name = "txn.scanForUpdate";
    return this.#core.call({ name }, async () => {
      checkCallOptions(options, LOCK_SCAN_OPTION_NAMES);
      if (options?.limit === undefined) {
        throw new TypeError('Missing option: scanForUpdate() requires "limit", the most keys to lock');
      }
      assertNotPipelined(this.#core, "lock keys");
      const { after, reverse, signal, timeoutMs, waitMs, skipLocked } = options;
      this.#checkSkipLocked(skipLocked);
      const limit = checkNumber("limit", options.limit, {
        min: 1,
        max: Number.MAX_SAFE_INTEGER,
        isWhole: true,
      });
      const call = { signal, timeoutMs };
      const checked = checkScanOptions({ ...call, after, reverse });
      const { remaining } = remainingRange(this.#codec, range, checked);
      const openPages = scanTransaction(
        this.#core,
        { ...checked, name, range: remaining, isKeysOnly: true },
        { writes: this.#core.buffer, isUnvalidated: this.#isUnvalidated },
      );
      const results: Entry<KeyOut<K>, ValueOut<V>>[] = [];
      for await (const page of openPages(Infinity, "ahead")) {
        for (let offset = 0; offset < page.length && results.length < limit;) {
          const keys = page.slice(offset, offset + limit - results.length).map(({ key }) => key);
          offset += keys.length;
          const lockOptions = { ...call, waitMs, skipLocked, onlyIfExists: true };
          const locked = await this.#lock(name, { keys, resultKind: "values", options: lockOptions });
          for (const key of keys) {
            const value = locked.get(key)?.value;
            if (value === undefined) continue;
            results.push({ key: this.#codec.decodeKey(key), value: this.#codec.decodeValue(value, key) });
          }
        }
        if (results.length >= limit) break;
      }
      return results;
    });
  }

  update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options?: UpdateOptions,
  ): Promise<ValueOut<V> | undefined> {
    return this.#update("txn.update", { key, change, options });
  }

  increment(key: KeyIn<K>, by?: CountOf<V>, options?: UpdateOptions): Promise<CountOf<V>> {
    const change = (value: ValueOut<V> | undefined): ValueIn<V> => {
      const step = resolveDelta(by, (value) => this.#codec.encodeValue(value));
      return addToCounter(value, step) as ValueIn<V>;
    };
    return this.#update("txn.increment", { key, change, options }) as Promise<CountOf<V>>;
  }

  savepoint(): Savepoint {
    this.#core.assertActive("create a savepoint");
    return this.#core.buffer.checkpoint();
  }

  rollbackTo(savepoint: Savepoint): void {
    this.#core.assertActive("roll back to a savepoint");
    this.#core.buffer.revert(savepoint);
  }

  statement<T>(
    body: (before: Reader<K, V>) => Promise<T> | T,
    options?: StatementOptions,
  ): Promise<T> {
    // Tracked like any call, so that it must finish before commit.
    const call = { name: "txn.statement", hasCallback: true };
    const [core, codec, isUnvalidated] = [this.#core, this.#codec, this.#isUnvalidated];
    return core.call(call, async () => {
      if (typeof body !== "function") throw new TypeError("Cannot run the statement: expected a function");
      assertNotPipelined(core, "run a statement");
      return await runStatement(
        core,
        (writes) => body(new StatementReader(new TransactionSource(core, { writes, isUnvalidated }), codec)),
        options,
      );
    });
  }

  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs: ViewCodecs<K2, V2> = {},
  ): Transaction<K2, V2> {
    const codec = subCodec<K2, V2>(this.#codec, prefix, codecs);
    return new TransactionView(this.#core, {
      codec,
      handle: this.#handle,
      isUnvalidated: this.#isUnvalidated,
    });
  }

  unvalidated(): Transaction<K, V> {
    return new TransactionView(this.#core, {
      codec: this.#codec,
      handle: this.#handle,
      isUnvalidated: true,
    });
  }

  async ready(options?: CallOptions): Promise<void> {
    checkCallOptions(options);
    const core = this.#core;
    core.assertActive("wait for buffer space");
    const { pipeline } = core;
    if (pipeline === undefined) return;
    // Yield to the event loop: a loop that only awaits resolved promises would starve the flushes.
    if (pipeline.timeSlicer.isExpired()) await pipeline.timeSlicer.next();
    if (!pipeline.needsFlush) return;
    const name = "txn.ready";
    await core.call({ name }, () => core.run(name, options, (operation) => pipeline.throttle(operation)));
  }

  commitAfter(ts: Timestamp, options: { readonly timeoutMs?: number | undefined } = {}): void {
    this.#core.assertActive("set when it commits");
    checkNames("the options of the commit", options, COMMIT_WAIT_OPTION_NAMES);
    this.#core.commitAfter(checkCommitWait({ untilTs: ts, timeoutMs: options.timeoutMs }), options.timeoutMs);
  }

  // Not async: returns the core's own promise, so a rejection handled there is not reported as unhandled
  // here.
  commit(options?: CallOptions): Promise<CommitResult> {
    try {
      checkCallOptions(options);
      // Check before the state changes, because a failed commit would roll the transaction back.
      this.#core.txn.session.running?.assertInScope();
    } catch (error) {
      return Promise.reject(error);
    }
    return this.#core.commit(options);
  }

  async rollback(options?: CallOptions): Promise<void> {
    checkCallOptions(options);
    await this.#core.rollback(options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#core.dispose();
  }

  #update(
    name: string,
    { key, change, options }: {
      readonly key: KeyIn<K>;
      readonly change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>;
      readonly options: UpdateOptions | undefined;
    },
  ): Promise<ValueOut<V> | undefined> {
    const [core, codec] = [this.#core, this.#codec];
    // The callback cannot be cancelled, so rollback must not wait for this call.
    return core.call({ name, hasCallback: true }, async () => {
      checkCallOptions(options, UPDATE_OPTION_NAMES);
      if (typeof change !== "function") {
        throw new TypeError(`Cannot use ${describeType(change)} as the update callback: expected a function`);
      }
      const encoded = this.#encodeKey(key);
      const { waitMs, ...call } = options ?? {};
      const read = async (): Promise<Uint8Array | undefined> => {
        if (core.settings.isPessimistic) {
          const locked = await this.#lock(name, {
            keys: [encoded],
            resultKind: "values",
            options: { ...call, waitMs },
          });
          return locked.get(encoded)?.value;
        }
        const validationMode = this.#isUnvalidated ? "nothing" : "values";
        const result = await core.run(
          name,
          call,
          (operation) =>
            core.reads.get(encoded, { operation, writes: core.buffer, validation: validationMode }),
        );
        return result?.value;
      };
      const encode = (value: Changed<V>): Uint8Array | undefined =>
        value === undefined ? undefined : codec.encodeValue(value);
      const value = await updateKey(core, {
        key: encoded,
        read,
        change: (current) => {
          const newValue = change(current === undefined ? undefined : codec.decodeValue(current, encoded));
          return isPromise(newValue) ? Promise.resolve(newValue).then(encode) : encode(newValue);
        },
      });
      return value === undefined ? undefined : codec.decodeValue(value, encoded);
    });
  }

  [MAX_KEY_BYTES](): number {
    return maxKeyLength(this.#core.txn.session.settings, "txn") - this.#codec.prefix.length;
  }

  [GET_INTERNALS](): ViewInternals {
    return { core: this.#core, prefix: this.#codec.prefix };
  }

  [RUN_COMPOSITE]<T>(call: CompositeCall, work: () => Promise<T>): Promise<T> {
    // Marked as a user call, so that rollback waits only for the nested calls.
    return this.#core.call({ ...call, hasCallback: true }, work);
  }

  #lock(
    name: string,
    { options, keys, resultKind, isShared = false }: {
      readonly options: ReadLockOptions & LockOptions;
      readonly keys: readonly Uint8Array[];
      readonly resultKind: LockRequest["resultKind"];
      readonly isShared?: boolean;
    },
  ): ReturnType<typeof lockKeys> {
    assertNotPipelined(this.#core, "lock keys");
    const { onlyIfExists = false, skipLocked, waitMs = Infinity, signal, timeoutMs } = options;
    const skipsLocked = this.#checkSkipLocked(skipLocked);
    if (skipsLocked && options.waitMs !== undefined) {
      throw new TypeError('Cannot use "waitMs" with "skipLocked": locked keys are not waited for');
    }
    const request: LockRequest = {
      ...NO_PRETENURE,
      keys,
      resultKind,
      isShared,
      waitMs: checkNumber("waitMs", waitMs, { min: 0, max: Infinity }),
      onlyIfExists: checkBoolean("onlyIfExists", onlyIfExists),
      isUnvalidated: this.#isUnvalidated,
    };
    const core = this.#core;
    return core.run(
      name,
      { signal, timeoutMs },
      (operation) =>
        core.measured(
          "lock",
          operation,
          () => (skipsLocked ? lockKeysSkipLocked : lockKeys)(core, request, operation),
        ),
    );
  }

  /** With a versioned codec, a blind write must not overwrite a value that has a newer schema version. */
  #guardVersion(key: KeyIn<K>): void {
    const codec = this.#codec;
    if (!isVersioned(codec.values)) return;
    this.#core.guard(
      codec.encodeKey(key),
      (storedValue, fullKey) => codec.assertNotNewer(storedValue, fullKey),
    );
  }

  #checkSkipLocked(skipLocked: boolean | undefined): boolean {
    const skipsLocked = checkBoolean("skipLocked", skipLocked ?? false);
    if (!skipsLocked || !this.#core.settings.isSerializable || this.#isUnvalidated) return skipsLocked;
    throw new TikvError(
      "misuse",
      'Cannot use "skipLocked" in a serializable transaction: it hides existing keys; call it on txn.unvalidated()',
    );
  }

  #encodeKey(key: KeyIn<K>): Uint8Array {
    return assertKeySize(this.#core.txn.session.settings, this.#codec.encodeKey(key), "txn");
  }

  /**
   * Applies the looser key size limit of reads. An assertion is sent only with a write or lock of its key,
   * and that call checks the stricter limit.
   */
  #encodeAssertedKey(key: KeyIn<K>): Uint8Array {
    return assertKeySize(this.#core.txn.session.settings, this.#codec.encodeKey(key));
  }

  /** For keys that the write buffer copies. */
  #borrowKey(key: KeyIn<K>): Uint8Array {
    return assertKeySize(this.#core.txn.session.settings, this.#codec.borrowKey(key), "txn");
  }

  /** Encodes into a short-lived buffer, for keys that a lock call copies. */
  #encodeKeyPooled(key: KeyIn<K>): Uint8Array {
    return assertKeySize(this.#core.txn.session.settings, this.#codec.encodeKeyPooled(key), "txn");
  }

  #decodeValues(results: KeyMap<Uint8Array>): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>> {
    const { clock } = this.#core.txn.session.settings.environment;
    return this.#codec.decodeMap(results, (value, key) => this.#codec.decodeValue(value, key), clock);
  }

  #encodeKeys(keys: Iterable<KeyIn<K>>): Uint8Array[] {
    return Array.from(checkIterable(keys, "keys"), (key) => this.#encodeKey(key));
  }
}

function optionsError(options: unknown): TypeError {
  return new TypeError(
    `Cannot use ${describeType(options)} as options of txn.put(): ` +
      "it takes none, and only raw data has a native TTL",
  );
}

/**
 * Rejects features that pipelined transactions lack, because flushed writes cannot be undone individually.
 */
function assertNotPipelined({ pipeline }: TransactionCore, action: string): void {
  if (pipeline === undefined) return;
  throw new TikvError("misuse", `Cannot ${action}: the transaction was begun with "pipelined"`);
}

const COMMIT_WAIT_OPTION_NAMES = optionNames<NonNullable<Parameters<Transaction["commitAfter"]>[1]>>({
  timeoutMs: true,
});
const INSERT_OPTION_NAMES = optionNames<InsertOptions>({ lazy: true });
const LOCK_OPTION_NAMES = optionNames<LockOptions>({
  signal: true,
  timeoutMs: true,
  waitMs: true,
  shared: true,
});
const READ_LOCK_OPTION_NAMES: ReadonlySet<string> = optionNames<ReadLockOptions>({
  signal: true,
  timeoutMs: true,
  waitMs: true,
  onlyIfExists: true,
  skipLocked: true,
});
const LOCK_SCAN_OPTION_NAMES: ReadonlySet<string> = optionNames<ScanForUpdateOptions>({
  signal: true,
  timeoutMs: true,
  limit: true,
  reverse: true,
  after: true,
  waitMs: true,
  skipLocked: true,
});
const UPDATE_OPTION_NAMES: ReadonlySet<string> = optionNames<UpdateOptions>({
  signal: true,
  timeoutMs: true,
  waitMs: true,
});
