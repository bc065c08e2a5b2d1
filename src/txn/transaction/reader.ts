// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation.ts";
import type { ReadonlyKeyMap } from "../../bytes/key_map.ts";
import type { KeyInput } from "../../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../../codec/codec.ts";
import {
  type Coding,
  iterable,
  type KeyIn,
  type KeyOut,
  type RawRange,
  subCoding,
  type ValueOut,
  type ViewCodecs,
} from "../../codec/coding.ts";
import { entryScan, placeOf } from "../../plan/entry_scan.ts";
import { checkScanOptions } from "../../plan/scan_options.ts";
import type { ScanResult } from "../../plan/scan_result.ts";
import type { CallOptions, Entry } from "../../types.ts";
import type { BufferView } from "../buffer/pending_write.ts";
import type { Reader, ReadScanOptions } from "../snapshot/reader.ts";
import { checkCallOptions } from "../../config/checks.ts";
import { assertKeySize } from "../../plan/key_size.ts";
import type { TransactionCore } from "./core.ts";
import { scanPagesOf } from "./scan.ts";

/** The reads of a transaction, with its writes as they are now, or as a statement of it has found them. */
export class TransactionReader<K extends KeyCodec<unknown>, V extends Codec<unknown>>
  implements Reader<K, V> {
  readonly #core: TransactionCore;
  readonly #coding: Coding<K, V>;
  readonly #writes: BufferView;

  constructor(core: TransactionCore, coding: Coding<K, V>, writes: BufferView = core.buffer) {
    this.#core = core;
    this.#coding = coding;
    this.#writes = writes;
  }

  get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined> {
    return this.#core.call({ name: "txn.get" }, async () => {
      const value = await this.#read("txn.get", key, options);
      return value === undefined ? undefined : this.#coding.decodeValue(value);
    });
  }

  has(key: KeyIn<K>, options?: CallOptions): Promise<boolean> {
    return this.#core.call({ name: "txn.has" }, async () => {
      return await this.#read("txn.has", key, options) !== undefined;
    });
  }

  batchGet(
    keys: Iterable<KeyIn<K>>,
    options?: CallOptions,
  ): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>> {
    const name = "txn.batchGet";
    return this.#core.call({ name }, async () => {
      checkCallOptions(options);
      const encoded = Array.from(iterable(keys, "keys"), (key) => this.#keyOf(key));
      const read = (operation: Operation) =>
        this.#core.reads.many(encoded, { operation, writes: this.#writes });
      const found = await this.#core.run(name, options, read);
      const { clock } = this.#core.txn.session.settings.environment;
      return await this.#coding.decodeMap(found, (value) => this.#coding.decodeValue(value), clock);
    });
  }

  scan(range: RawRange<K>, options?: ReadScanOptions<KeyIn<K>>): ScanResult<Entry<KeyOut<K>, ValueOut<V>>> {
    return this.#scan("txn.scan", range, {
      options,
      isKeysOnly: false,
      decode: (page) => this.#coding.decodeEntries(page),
    });
  }

  scanKeys(range: RawRange<K>, options?: ReadScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>> {
    const decode = (page: readonly Entry[]): KeyOut<K>[] =>
      page.map(({ key }) => this.#coding.decodeKey(key));
    return this.#scan("txn.scanKeys", range, { options, isKeysOnly: true, decode });
  }

  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs: ViewCodecs<K2, V2> = {},
  ): Reader<K2, V2> {
    const coding = subCoding<K2, V2>(this.#coding, prefix, codecs);
    return new TransactionReader(this.#core, coding, this.#writes);
  }

  async #read(
    name: string,
    key: KeyIn<K>,
    options: CallOptions | undefined,
  ): Promise<Uint8Array | undefined> {
    checkCallOptions(options);
    const encoded = this.#keyOf(key);
    return await this.#core.run(
      name,
      options,
      (operation) => this.#core.reads.one(encoded, { operation, writes: this.#writes }),
    );
  }

  #scan<T>(
    name: string,
    range: RawRange<K>,
    { options, isKeysOnly, decode }: {
      readonly options: ReadScanOptions<KeyIn<K>> | undefined;
      readonly isKeysOnly: boolean;
      readonly decode: (page: readonly Entry[]) => readonly T[];
    },
  ): ScanResult<T> {
    const core = this.#core;
    core.assertActive(name);
    const checked = checkScanOptions(options);
    const place = placeOf(this.#coding, range, { ...options, isReverse: checked.isReverse });
    const call = { timeoutMs: options?.timeoutMs, signal: options?.signal };
    const pages = scanPagesOf(core, place.range, {
      ...checked,
      name,
      call,
      isKeysOnly,
      writes: this.#writes,
    });
    // Reading all of it is one call, which has to be awaited.
    return entryScan({
      ...place,
      limit: checked.limit,
      pages,
      decode,
      run: (work) => core.call({ name }, work),
    });
  }

  #keyOf(key: KeyIn<K>): Uint8Array {
    const encoded = this.#coding.encodeKeyBriefly(key);
    assertKeySize(this.#core.txn.session.settings, encoded);
    return encoded;
  }
}
