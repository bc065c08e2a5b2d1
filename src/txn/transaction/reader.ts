// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import type { KeyMap } from "../../bytes/key_map.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import type { KeyInput } from "../../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../../codec/codec.ts";
import { type EntryCodec, subCodec, type ViewCodecs } from "../../codec/coding.ts";
import { checkCallOptions } from "../../config/checks.ts";
import { assertKeySize } from "../../plan/size_limits.ts";
import type { ScanRequest } from "../../plan/scan_options.ts";
import {
  type ByteSource,
  createReadNames,
  type PageOpener,
  type ReadNames,
  type ReadValue,
  TypedReader,
} from "../../plan/typed_reader.ts";
import type { CallOptions } from "../../types.ts";
import type { Reader } from "../snapshot/reader.ts";
import type { TransactionCore } from "./core.ts";
import type { TransactionRead, TransactionReadView } from "./reads.ts";
import { scanTransaction } from "./scan.ts";
import { copyBytes } from "../../bytes/concat.ts";
import type { TransactionData } from "./data.ts";
import type { SnapshotSource } from "./source.ts";

/** The byte-level reads of a transaction view, over the current buffer or a statement's snapshot of it. */
export class TransactionSource implements ByteSource {
  readonly names: ReadNames = READ_NAMES;
  readonly #core: TransactionCore;
  readonly #writes: TransactionReadView["writes"];
  readonly #isUnvalidated: boolean;

  constructor(core: TransactionCore, { writes, isUnvalidated }: TransactionReadView) {
    this.#core = core;
    this.#writes = writes;
    this.#isUnvalidated = isUnvalidated;
  }

  get clock(): Clock {
    return this.#core.txn.session.settings.environment.clock;
  }

  get(key: Uint8Array, name: string, options: CallOptions | undefined): Promise<ReadValue | undefined> {
    checkCallOptions(options);
    const core = this.#core;
    assertKeySize(core.txn.session.settings, key);
    const writes = this.#writes;
    const validationMode = this.#isUnvalidated ? "nothing" : name === READ_NAMES.has ? "existence" : "values";
    return core.run(
      name,
      options,
      (operation) => core.reads.get(key, { operation, writes, validation: validationMode }),
    );
  }

  batchGet<T>(
    keys: Iterable<T>,
    encode: (key: T) => Uint8Array,
    options: CallOptions | undefined,
  ): Promise<KeyMap<Uint8Array>> {
    checkCallOptions(options);
    const core = this.#core;
    // Encode synchronously, without yielding to the event loop: the read must not see writes made after the
    // call.
    const encoded = Array.from(keys, (key) => assertKeySize(core.txn.session.settings, encode(key)));
    const writes = this.#writes;
    const validationMode = this.#isUnvalidated ? "nothing" : "values";
    return core.run(
      READ_NAMES.batchGet,
      options,
      (operation) => core.reads.batchGet(encoded, { operation, writes, validation: validationMode }),
    );
  }

  scan(scan: ScanRequest): PageOpener {
    this.#core.assertActive(scan.name);
    return scanTransaction(this.#core, scan, { writes: this.#writes, isUnvalidated: this.#isUnvalidated });
  }

  async count(range: KeyRange, options: CallOptions | undefined): Promise<number | undefined> {
    checkCallOptions(options);
    const core = this.#core;
    // Fall back to a scan: flushed writes are locks in TiKV, which the coprocessor does not count.
    if (core.pipeline?.hasWritten === true) return undefined;
    const writes = this.#writes;
    const validationMode = this.#isUnvalidated ? "nothing" : "existence";
    return await core.run(
      READ_NAMES.count,
      options,
      (operation) => countKeys(core, range, { operation, writes, validation: validationMode }),
    );
  }

  track<T>(name: string, work: () => Promise<T>): Promise<T> {
    return this.#core.call({ name }, work);
  }
}

/** A read-only transaction view, used for statement snapshots and live queries. */
export class StatementReader<K extends KeyCodec<unknown>, V extends Codec<unknown>> extends TypedReader<K, V>
  implements Reader<K, V> {
  readonly #source: ByteSource;
  readonly #codec: EntryCodec<K, V>;

  constructor(source: ByteSource, codec: EntryCodec<K, V>) {
    super(source, codec);
    this.#source = source;
    this.#codec = codec;
  }

  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs: ViewCodecs<K2, V2> = {},
  ): Reader<K2, V2> {
    return new StatementReader(this.#source, subCodec<K2, V2>(this.#codec, prefix, codecs));
  }
}

/**
 * Counts the keys that a scan would return. The stores count the snapshot, and the total is corrected for
 * keys that the transaction has written or locked.
 */
export async function countKeys(
  { buffer, reads }: TransactionData,
  range: KeyRange,
  { operation, writes, validation: validationMode }: TransactionRead,
): Promise<number> {
  // Collect the buffered keys before the first await, so that writes made after the call are not counted.
  const writtenKeys: Uint8Array[] = [];
  const lockedKeys: Uint8Array[] = [];
  let total = 0;
  for (const { key, write } of writes.entries(range)) {
    writtenKeys.push(copyBytes(key));
    if (write.kind === "value") total++;
  }
  for (const { key } of buffer.entries(range, { lockOnly: true })) {
    if (reads.needsCurrentRead(key) && (writes.get(key)?.kind ?? "lock-only") === "lock-only") {
      lockedKeys.push(copyBytes(key));
    }
  }
  const readLog = validationMode === "nothing" ? undefined : reads.log;
  const countExisting = async (
    source: SnapshotSource,
    candidates: readonly Uint8Array[],
  ): Promise<number> => {
    let count = 0;
    for (const keys of splitIntoBatches(candidates)) {
      const values = await source.batchGet(keys, operation);
      for (const key of keys) {
        readLog?.addKey({ key, exists: values.has(key), value: undefined, ts: source.ts });
      }
      count += values.size;
    }
    return count;
  };
  const source = await reads.source(operation);
  const count = await source.count(range, operation);
  readLog?.addCount({ range, count }, source.ts);
  total += count - await countExisting(source, [...writtenKeys, ...lockedKeys]);
  return lockedKeys.length === 0 ? total : total + await countExisting(reads.forUpdateSnapshot(), lockedKeys);
}

/** BatchGet also returns the values, so the keys are read in batches to bound memory. */
function* splitIntoBatches(keys: readonly Uint8Array[]): Generator<readonly Uint8Array[]> {
  for (let offset = 0; offset < keys.length; offset += BATCH_KEYS) {
    yield keys.slice(offset, offset + BATCH_KEYS);
  }
}

const BATCH_KEYS = 1_024;

const READ_NAMES = createReadNames("txn");
