// SPDX-License-Identifier: Apache-2.0

/**
 * An `abstract-level` implementation backed by TiKV, with ordered keys, snapshots, atomic batches and
 * sublevels. {@linkcode defineLevel} subclasses `AbstractLevel` from the module that you pass in.
 *
 * @example Open a Level database
 * ```ts ignore
 * import * as abstractLevel from "abstract-level";
 * import { connect } from "@tikv/client";
 * import { defineLevel } from "@tikv/client/level";
 *
 * const TikvLevel = defineLevel(abstractLevel);
 * const client = await connect("http://127.0.0.1:2379", { dataMode: "txn" });
 * const db = new TikvLevel(client, { valueEncoding: "json" });
 * await db.batch([{ type: "put", key: "a", value: 1 }, { type: "put", key: "b", value: 2 }]);
 * for await (const [key, value] of db.iterator({ gte: "a" })) console.log(key, value);
 * ```
 *
 * @module
 */

import { compareBytes } from "../bytes/compare.ts";
import { concatBytes, copyBytes, EMPTY } from "../bytes/concat.ts";
import { hex } from "../bytes/hex.ts";
import { keyAfter } from "../bytes/key_range.ts";
import type { Client } from "../client/client.ts";
import { bytes } from "../codec/scalars.ts";
import { checkMethods } from "../config/checks.ts";
import type { Snapshot } from "../txn/snapshot/snapshot.ts";
import type { Entry } from "../types.ts";
import { getWriteQueue, waitForWrites } from "./writes.ts";
import { getInternals } from "../client/internals.ts";
import { structured } from "../codec/structured.ts";
import { TikvError } from "../errors.ts";
import type { Transaction } from "../txn/transaction/api.ts";

/** The exports of `abstract-level` 3 that {@linkcode defineLevel} uses. */
export interface AbstractLevelPackage {
  // deno-lint-ignore no-explicit-any
  readonly AbstractLevel: abstract new (...args: any[]) => object;
  // deno-lint-ignore no-explicit-any
  readonly AbstractIterator: abstract new (...args: any[]) => object;
  // deno-lint-ignore no-explicit-any
  readonly AbstractKeyIterator: abstract new (...args: any[]) => object;
  // deno-lint-ignore no-explicit-any
  readonly AbstractValueIterator: abstract new (...args: any[]) => object;
  // deno-lint-ignore no-explicit-any
  readonly AbstractSnapshot: abstract new (...args: any[]) => object;
}

/** Constructor options of the Level database. */
export interface LevelOptions {
  /**
   * The key prefix in TiKV. Earlier releases ignored it, so the first `open()` copies the entries that they stored
   * under `level/`.
   *
   * @default {"level/"}
   */
  readonly prefix?: string | undefined;
  /** The key prefix in TiKV, without that migration. It takes precedence over `prefix`. */
  readonly keyPrefix?: string | undefined;
  /** @deprecated Use `keyPrefix`. */
  readonly keysBeginWith?: string | undefined;
  /** The key encoding of `abstract-level`. @default {"utf8"} */
  readonly keyEncoding?: unknown;
  /** The value encoding of `abstract-level`. @default {"utf8"} */
  readonly valueEncoding?: unknown;
}

/** The class that {@linkcode defineLevel} returns. */
export type LevelClass<P extends AbstractLevelPackage> = new (
  client: Client,
  options?: LevelOptions,
) => InstanceType<P["AbstractLevel"]>;

/** Range options from abstract-level, which passes at most one bound per side. */
interface RangeOptions {
  readonly gt?: Uint8Array;
  readonly gte?: Uint8Array;
  readonly lt?: Uint8Array;
  readonly lte?: Uint8Array;
  readonly reverse: boolean;
  readonly limit: number;
  readonly values?: boolean;
  readonly snapshot?: { readonly data: Promise<Snapshot> };
}

type BatchOperation =
  | { readonly type: "put"; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly type: "del"; readonly key: Uint8Array };

/** Creates the database class. Closing a database leaves its client open. */
export function defineLevel<P extends AbstractLevelPackage>(abstractLevel: P): LevelClass<P> {
  const { AbstractLevel, AbstractIterator, AbstractKeyIterator, AbstractValueIterator, AbstractSnapshot } =
    abstractLevel;

  class LevelSnapshot extends AbstractSnapshot {
    readonly data: Promise<Snapshot>;

    constructor(options: unknown, snapshot: Promise<Snapshot>) {
      super(options);
      this.data = snapshot;
    }
  }

  const EntryIterator = defineIterator(AbstractIterator, ({ key, value }) => [key, value]);
  const KeyIterator = defineIterator(AbstractKeyIterator, ({ key }) => key);
  const ValueIterator = defineIterator(AbstractValueIterator, ({ value }) => value);

  class TikvLevel extends AbstractLevel {
    readonly #client: Client;
    // Not named `prefix`, because abstract-level uses that property to detect a sublevel.
    readonly #keyPrefix: string;
    readonly #needsMigration: boolean;

    constructor(
      client: Client,
      { keysBeginWith, keyPrefix = keysBeginWith, prefix, ...options }: LevelOptions = {},
    ) {
      checkMethods("client", client, ["transaction", "snapshot"]);
      super(MANIFEST, options);
      this.#client = client;
      this.#keyPrefix = keyPrefix ?? (prefix || DEFAULT_PREFIX);
      this.#needsMigration = keyPrefix === undefined && this.#keyPrefix !== DEFAULT_PREFIX;
    }

    async _open(): Promise<void> {
      if (this.#needsMigration) await migrateIgnoredPrefix(this.#client, this.#keyPrefix);
    }

    async _close(): Promise<void> {
      await waitForWrites(this.#client, this.#keyPrefix);
    }

    async _get(
      key: Uint8Array,
      { snapshot }: Pick<RangeOptions, "snapshot">,
    ): Promise<Uint8Array | undefined> {
      const snapshotPromise = snapshot?.data ?? this.#snapshot("latest");
      const keyCopy = copyBytes(key);
      return decodeValue(await (await snapshotPromise).get(keyCopy));
    }

    async _getMany(
      keys: Uint8Array[],
      { snapshot }: Pick<RangeOptions, "snapshot">,
    ): Promise<(Uint8Array | undefined)[]> {
      const keyCopies = keys.map((key) => copyBytes(key));
      const values = await (await (snapshot?.data ?? this.#snapshot())).batchGet(keyCopies);
      return keyCopies.map((key) => decodeValue(values.get(key)));
    }

    async _has(key: Uint8Array, options: Pick<RangeOptions, "snapshot">): Promise<boolean> {
      return await this._get(key, options) !== undefined;
    }

    async _hasMany(keys: Uint8Array[], options: Pick<RangeOptions, "snapshot">): Promise<boolean[]> {
      return (await this._getMany(keys, options)).map((value) => value !== undefined);
    }

    async _put(key: Uint8Array, value: Uint8Array): Promise<void> {
      await this._batch([{ type: "put", key, value }]);
    }

    async _del(key: Uint8Array): Promise<void> {
      await this._batch([{ type: "del", key }]);
    }

    async _batch(operations: readonly BatchOperation[]): Promise<void> {
      // Copied before the first await, since the caller may reuse its buffers.
      const writes = operations.map((operation) => ({
        key: copyBytes(operation.key),
        value: operation.type === "put" ? concatBytes(VALUE_HEADER, operation.value) : undefined,
      }));
      await getWriteQueue(this.#client).submit(writes.map(({ key }) => this.#keyPrefix + hex(key)), {
        sizeBytes: writes.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0),
        apply: (txn) => {
          const view = txn.sub(this.#keyPrefix, BYTE_CODECS);
          for (const { key, value } of writes) {
            if (value === undefined) view.delete(key);
            else view.put(key, value);
          }
        },
      });
    }

    async _clear(options: RangeOptions): Promise<void> {
      const bounds = toBounds(options);
      await waitForWrites(this.#client, this.#keyPrefix);
      const snapshot = await (options.snapshot?.data ?? this.#snapshot());
      const { reverse, limit } = options;
      const keys = snapshot.scanKeys(bounds, {
        reverse,
        batchSize: CLEAR_BATCH_SIZE,
        limit: limit < 0 ? undefined : limit,
      });
      for await (const page of keys.pages()) await this._batch(page.map((key) => ({ type: "del", key })));
    }

    _iterator(options: RangeOptions): object {
      return new EntryIterator(this, options, options.snapshot?.data ?? this.#snapshot());
    }

    _keys(options: RangeOptions): object {
      return new KeyIterator(this, { ...options, values: false }, options.snapshot?.data ?? this.#snapshot());
    }

    _values(options: RangeOptions): object {
      return new ValueIterator(
        this,
        { ...options, values: true },
        options.snapshot?.data ?? this.#snapshot(),
      );
    }

    _snapshot(options: unknown): LevelSnapshot {
      return new LevelSnapshot(options, this.#snapshot());
    }

    #snapshot(ts?: "latest"): Promise<Snapshot> {
      const snapshotPromise = this.#client.snapshot({ ts }).then((snapshot) =>
        snapshot.sub(this.#keyPrefix, BYTE_CODECS)
      );
      // Avoid an unhandled rejection: the promise may be awaited much later, or never.
      snapshotPromise.catch(() => {});
      return snapshotPromise;
    }
  }

  // The public type comes from abstract-level's declarations.
  return TikvLevel as unknown as LevelClass<P>;
}

type IteratorClass = new (db: unknown, options: RangeOptions, snapshot: Promise<Snapshot>) => object;

/** Subclasses an abstract-level iterator; `toItem` maps each entry to an item. */
function defineIterator(
  Base: AbstractLevelPackage["AbstractIterator"],
  toItem: (entry: Entry) => unknown,
): IteratorClass {
  return class extends Base {
    readonly #cursor: LevelCursor;

    constructor(db: unknown, options: RangeOptions, snapshot: Promise<Snapshot>) {
      super(db, options);
      this.#cursor = new LevelCursor(snapshot, options);
    }

    async _next(): Promise<unknown> {
      return (await this._nextv(1))[0];
    }

    async _nextv(size: number): Promise<unknown[]> {
      return (await this.#cursor.nextBatch(size)).map(toItem);
    }

    _seek(target: Uint8Array): void {
      this.#cursor.seek(target);
    }

    async _close(): Promise<void> {
      await this.#cursor.close();
    }
  };
}

class LevelCursor {
  readonly #snapshot: Promise<Snapshot>;
  readonly #range: LevelBounds;
  readonly #isReverse: boolean;
  readonly #limit: number;
  readonly #keysOnly: boolean;
  #remainingRange: LevelBounds;
  #entries: AsyncIterator<Entry> | undefined;

  constructor(snapshot: Promise<Snapshot>, options: RangeOptions) {
    this.#snapshot = snapshot;
    this.#range = toBounds(options);
    this.#remainingRange = this.#range;
    this.#isReverse = options.reverse;
    this.#limit = Number.isSafeInteger(options.limit) && options.limit > 0 ? options.limit : Infinity;
    this.#keysOnly = options.values === false;
  }

  async nextBatch(count: number): Promise<Entry[]> {
    this.#entries ??= this.#scan(await this.#snapshot)[Symbol.asyncIterator]();
    const entries: Entry[] = [];
    while (entries.length < count) {
      const next = await this.#entries.next();
      if (next.done === true) break;
      entries.push({ key: next.value.key, value: next.value.value.subarray(VALUE_HEADER.length) });
    }
    return entries;
  }

  /** Continues at the first key at or past `target`. A target outside the range ends the iteration. */
  seek(target: Uint8Array): void {
    const { start, end } = this.#range;
    const isBefore = start !== undefined && compareBytes(target, start) < 0;
    const isAfter = end !== undefined && compareBytes(target, end) >= 0;
    const remainingRange = this.#isReverse
      ? { start, end: keyAfter(target) }
      : { start: copyBytes(target), end };
    this.#remainingRange = isBefore || isAfter ? EMPTY_RANGE : remainingRange;
    void this.#entries?.return?.();
    this.#entries = undefined;
  }

  async close(): Promise<void> {
    await this.#entries?.return?.();
  }

  #scan(snapshot: Snapshot): AsyncIterable<Entry> {
    const options = { reverse: this.#isReverse, limit: this.#limit };
    if (!this.#keysOnly) return snapshot.scan(this.#remainingRange, options);
    return snapshot.scanKeys(this.#remainingRange, options).mapPages((keys) =>
      keys.map((key) => ({ key, value: EMPTY }))
    );
  }
}

interface LevelBounds {
  readonly start: Uint8Array | undefined;
  readonly end: Uint8Array | undefined;
}

function toBounds({ gt, gte, lt, lte }: RangeOptions): LevelBounds {
  const start = gte ?? (gt === undefined ? undefined : keyAfter(gt));
  const end = lte === undefined ? lt : keyAfter(lte);
  const isEmpty = end !== undefined && compareBytes(start ?? new Uint8Array(0), end) >= 0;
  return isEmpty ? EMPTY_RANGE : { start: start && copyBytes(start), end: end && copyBytes(end) };
}

function decodeValue(stored: Uint8Array | undefined): Uint8Array | undefined {
  return stored?.subarray(VALUE_HEADER.length);
}

/**
 * Migration progress. It is committed with each page, so a migration resumes after a crash and several
 * processes can run it concurrently.
 */
interface MigrationProgress {
  readonly after?: Uint8Array | undefined;
  readonly copied: number;
  readonly isDone: boolean;
}

/**
 * Earlier releases ignored `prefix` and stored all entries under the default prefix. Nothing records which database
 * wrote an entry, so each database copies all of them, once. The originals are kept.
 */
async function migrateIgnoredPrefix(client: Client, prefix: string): Promise<void> {
  let progress: MigrationProgress;
  const options = { mode: "pessimistic", maxAttempts: Infinity, isolation: "snapshot" } as const;
  do {
    progress = await client.transaction((txn) => copyPage(txn, prefix), options);
  } while (!progress.isDone);
  if (progress.copied === 0) return;
  getInternals(client).warn(
    `Copied ${progress.copied} Level entries from "${DEFAULT_PREFIX}" to "${prefix}": an earlier release ignored "prefix"`,
  );
}

async function copyPage(txn: Transaction, prefix: string): Promise<MigrationProgress> {
  const migrations = txn.sub("migrated/level/", { value: structured<MigrationProgress>() });
  const source = txn.sub(DEFAULT_PREFIX);
  if ((await migrations.get(prefix))?.isDone === true || await isEmpty(source)) return MIGRATION_DONE;
  // The lock serializes processes that start together, which would otherwise conflict on the same page.
  let { after, copied, isDone }: MigrationProgress = await migrations.getForUpdate(prefix) ??
    { copied: 0, isDone: false };
  if (isDone) return MIGRATION_DONE;
  const target = txn.sub(prefix);
  let [keys, sizeBytes] = [0, 0];
  const page = [];
  isDone = true;
  for await (const entry of source.scan({}, { after })) {
    if (entry.value[0] === LEGACY_VALUE_HEADER) page.push(entry);
    after = entry.key;
    sizeBytes += entry.value.length;
    isDone = ++keys < PAGE_KEYS && sizeBytes < PAGE_BYTES;
    if (!isDone) break;
  }
  if (copied === 0 && page.length > 0 && !await isEmpty(target)) {
    throw new TikvError(
      "misuse",
      `Both "${prefix}" and "${DEFAULT_PREFIX}" contain data, and an earlier release ignored "prefix". ` +
        `Set "keyPrefix" to the one that holds this database`,
    );
  }
  for (const { key, value } of page) target.put(key, concatBytes(VALUE_HEADER, value.subarray(1)));
  const progress = { after, copied: copied + page.length, isDone };
  migrations.put(prefix, progress);
  return progress;
}

async function isEmpty(view: Transaction): Promise<boolean> {
  return (await view.scanKeys({}, { limit: 1 }).toArray()).length === 0;
}

const DEFAULT_PREFIX = "level/";
/** The first byte of every value, because transactions reject empty values. Readers of all releases skip it. */
const VALUE_HEADER = Uint8Array.of(2);
/** The first byte in releases that ignored `prefix`. */
const LEGACY_VALUE_HEADER = 1;
const MIGRATION_DONE: MigrationProgress = { copied: 0, isDone: true };
const PAGE_KEYS = 256;
const PAGE_BYTES = 4 * 1024 * 1024;

const BYTE_CODECS = { key: bytes, value: bytes };
const CLEAR_BATCH_SIZE = 1_000;
/** An empty range. Two empty bounds would select all keys. */
const EMPTY_RANGE: LevelBounds = { start: Uint8Array.of(0), end: Uint8Array.of(0) };
const MANIFEST = {
  encodings: { view: true },
  implicitSnapshots: true,
  explicitSnapshots: true,
  permanence: true,
  seek: true,
  has: true,
};
