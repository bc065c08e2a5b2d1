// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import type { KeyMap } from "../../bytes/key_map.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import type { KeyInput } from "../../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../../codec/codec.ts";
import { type Coding, subCoding, type ViewCodecs } from "../../codec/coding.ts";
import { checkCallOptions } from "../../config/checks.ts";
import { assertKeySize } from "../../plan/key_size.ts";
import type { ScanRequest } from "../../plan/scan_request.ts";
import {
  type ByteSource,
  type ReadNames,
  readNamesOf,
  type ScanPass,
  TypedReader,
} from "../../plan/typed_reader.ts";
import type { CallOptions } from "../../types.ts";
import type { Reader } from "../snapshot/reader.ts";
import type { TransactionCore } from "./core.ts";
import { countKeys } from "./count.ts";
import type { TransactionReadView } from "./reads.ts";
import { scanTransaction } from "./scan.ts";

/** The byte-level reads of a transaction view, over the current buffer or a statement's snapshot of it. */
export class TransactionSource implements ByteSource {
  readonly names: ReadNames = NAMES;
  readonly #core: TransactionCore;
  readonly #view: TransactionReadView;

  constructor(core: TransactionCore, view: TransactionReadView) {
    this.#core = core;
    this.#view = view;
  }

  get clock(): Clock {
    return this.#core.txn.session.settings.environment.clock;
  }

  get(key: Uint8Array, name: string, options: CallOptions | undefined): Promise<Uint8Array | undefined> {
    checkCallOptions(options);
    const core = this.#core;
    assertKeySize(core.txn.session.settings, key);
    const { writes, isUnvalidated } = this.#view;
    const validates = isUnvalidated ? "nothing" : name === NAMES.has ? "existence" : "values";
    return core.run(name, options, (operation) => core.reads.get(key, { operation, writes, validates }));
  }

  batchGet<T>(
    keys: Iterable<T>,
    encode: (key: T) => Uint8Array,
    options: CallOptions | undefined,
  ): Promise<KeyMap<Uint8Array>> {
    checkCallOptions(options);
    const core = this.#core;
    // Not in time slices: the read must not see writes that follow the call.
    const encoded = Array.from(keys, (key) => assertKeySize(core.txn.session.settings, encode(key)));
    const { writes, isUnvalidated } = this.#view;
    const validates = isUnvalidated ? "nothing" : "values";
    return core.run(
      NAMES.batchGet,
      options,
      (operation) => core.reads.batchGet(encoded, { operation, writes, validates }),
    );
  }

  scan(scan: ScanRequest): ScanPass {
    this.#core.assertActive(scan.name);
    return scanTransaction(this.#core, scan, this.#view);
  }

  async count(range: KeyRange, options: CallOptions | undefined): Promise<number | undefined> {
    checkCallOptions(options);
    const core = this.#core;
    // Flushed writes are locks in the stores, which only a scan merges.
    if (core.pipeline?.hasWritten === true) return undefined;
    const { writes, isUnvalidated } = this.#view;
    const validates = isUnvalidated ? "nothing" : "existence";
    return await core.run(
      NAMES.count,
      options,
      (operation) => countKeys(core, range, { operation, writes, validates }),
    );
  }

  track<T>(name: string, work: () => Promise<T>): Promise<T> {
    return this.#core.call({ name }, work);
  }
}

/** A read-only view of a transaction: as it was before a statement, or for a live query. */
export class StatementReader<K extends KeyCodec<unknown>, V extends Codec<unknown>> extends TypedReader<K, V>
  implements Reader<K, V> {
  readonly #source: ByteSource;
  readonly #coding: Coding<K, V>;

  constructor(source: ByteSource, coding: Coding<K, V>) {
    super(source, coding);
    this.#source = source;
    this.#coding = coding;
  }

  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs: ViewCodecs<K2, V2> = {},
  ): Reader<K2, V2> {
    return new StatementReader(this.#source, subCoding<K2, V2>(this.#coding, prefix, codecs));
  }
}

const NAMES = readNamesOf("txn");
