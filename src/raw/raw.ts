// SPDX-License-Identifier: Apache-2.0

import { type KeyRange } from "../bytes/key_range.ts";
import { deepCopy } from "../bytes/ownership.ts";
import { describeType, type KeyInput } from "../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import {
  type ByteKeys,
  type ByteValues,
  checkIterable,
  type EntryCodec,
  type KeyIn,
  ROOT_CODEC,
  subCodec,
  type ValueIn,
  type ValueOut,
  type ViewCodecs,
} from "../codec/coding.ts";
import { addToCounter, type Changed, type CountOf, resolveDelta } from "../codec/counter.ts";
import { checkCallOptions, checkNames, optionNames } from "../config/checks.ts";
import type { Session } from "../plan/dispatch.ts";
import type { CallOptions } from "../types.ts";
import type { AtomicRaw, CoprocessorRequest, CoprocessorResponse, Raw, Swap, SwapResult } from "./api.ts";
import { ViewEncoder } from "./encode.ts";
import { checkPutOptions, checkTtl, type PutOptions } from "./options.ts";
import { compareAndSwap, touchValue, updateValue } from "./point.ts";
import { callPlugin } from "./range.ts";
import { deriveScope, type RawScope, rootScope, runCall, type ViewOptions } from "./scope.ts";
import { BaseView } from "./view.ts";

export function createRaw(session: Session, defaults: CallOptions = {}): Raw {
  return new NonAtomicView<ByteKeys, ByteValues>(rootScope(session, defaults), ROOT_CODEC);
}

class NonAtomicView<K extends KeyCodec<unknown>, V extends Codec<unknown>> extends BaseView<K, V>
  implements Raw<K, V> {
  readonly #scope: RawScope;
  readonly #codec: EntryCodec<K, V>;

  constructor(scope: RawScope, codec: EntryCodec<K, V>) {
    super(scope, codec);
    this.#scope = scope;
    this.#codec = codec;
  }

  atomic(): AtomicRaw<K, V> {
    return new AtomicView({ ...this.#scope, isAtomic: true }, this.#codec);
  }

  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs: ViewCodecs<K2, V2> = {},
  ): Raw<K2, V2> {
    return new NonAtomicView(this.#scope, subCodec<K2, V2>(this.#codec, prefix, codecs));
  }

  with(options: ViewOptions): Raw<K, V> {
    return new NonAtomicView(deriveScope(this.#scope, options), this.#codec);
  }

  columnFamily(name: string): Raw<K, V> {
    return this.with({ columnFamily: name });
  }

  async coprocessor(
    plugin: string,
    request: CoprocessorRequest<K>,
    options?: CallOptions,
  ): Promise<CoprocessorResponse[]> {
    checkCallOptions(options);
    checkNames("the request", request, PLUGIN_NAMES);
    for (const text of [plugin, request.version]) {
      if (typeof text !== "string") {
        throw new TypeError(
          `Cannot use ${describeType(text)} as the name or version of a plugin: expected a string`,
        );
      }
    }
    const { data, version } = request;
    const ranges = Array.from(
      checkIterable(request.ranges, "ranges"),
      (range) => this.#codec.encodeRange(range),
    );
    const dataCopy = deepCopy(data);
    const encodePayload = (regionRanges: readonly KeyRange[]): Uint8Array =>
      typeof dataCopy === "function" ? deepCopy(dataCopy(deepCopy(regionRanges))) : dataCopy;
    return await runCall(this.#scope, "raw.coprocessor", {
      options,
      work: (operation) => callPlugin(this.#scope, { plugin, version, ranges, encodePayload }, operation),
    });
  }
}

class AtomicView<K extends KeyCodec<unknown>, V extends Codec<unknown>> extends BaseView<K, V>
  implements AtomicRaw<K, V> {
  readonly #scope: RawScope;
  readonly #codec: EntryCodec<K, V>;

  constructor(scope: RawScope, codec: EntryCodec<K, V>) {
    super(scope, codec);
    this.#scope = scope;
    this.#codec = codec;
  }

  async compareAndSwap(key: KeyIn<K>, swap: Swap<V>, options?: CallOptions): Promise<SwapResult<V>> {
    checkCallOptions(options);
    checkNames("the swap", swap, SWAP_NAMES);
    if (swap.expect === undefined) {
      throw new TypeError(
        'Cannot swap: "expect" is undefined, expected a value, or null for a key that must not exist',
      );
    }
    return await this.#swap("raw.compareAndSwap", {
      key,
      swap,
      ttl: checkTtl(swap.ttlSeconds, this.#scope.ttl),
    }, options);
  }

  async putIfAbsent(key: KeyIn<K>, value: ValueIn<V>, options?: PutOptions): Promise<SwapResult<V>> {
    const ttl = checkPutOptions(options, this.#scope.ttl);
    return await this.#swap("raw.putIfAbsent", { key, swap: { expect: null, value }, ttl }, options);
  }

  async update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options?: PutOptions,
  ): Promise<ValueOut<V> | undefined> {
    const ttl = checkPutOptions(options, this.#scope.ttl);
    if (typeof change !== "function") {
      throw new TypeError(`Cannot use ${describeType(change)} as the update callback: expected a function`);
    }
    return await this.#update("raw.update", { key, ttl, change }, options);
  }

  async increment(key: KeyIn<K>, by?: CountOf<V>, options?: PutOptions): Promise<CountOf<V>> {
    const ttl = checkPutOptions(options, this.#scope.ttl);
    const step = resolveDelta(by, (value) => this.#codec.encodeValue(value));
    const change = (value: ValueOut<V> | undefined): ValueIn<V> => addToCounter(value, step) as ValueIn<V>;
    return await this.#update("raw.increment", { key, ttl, change }, options) as CountOf<V>;
  }

  async touch(key: KeyIn<K>, ttlSeconds?: number, options?: CallOptions): Promise<boolean> {
    checkCallOptions(options);
    const ttl = checkTtl(ttlSeconds, this.#scope.ttl);
    if (ttlSeconds === undefined && ttl === 0n) {
      throw new TypeError('Cannot touch the key: expected "ttlSeconds", or a view that has one');
    }
    const encodedKey = new ViewEncoder(this.#scope, this.#codec).key(key);
    return await runCall(this.#scope, "raw.touch", {
      options,
      work: (operation) => touchValue(this.#scope, { key: encodedKey, ttl }, operation),
    });
  }

  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs: ViewCodecs<K2, V2> = {},
  ): AtomicRaw<K2, V2> {
    return new AtomicView(this.#scope, subCodec<K2, V2>(this.#codec, prefix, codecs));
  }

  with(options: ViewOptions): AtomicRaw<K, V> {
    return new AtomicView(deriveScope(this.#scope, options), this.#codec);
  }

  columnFamily(name: string): AtomicRaw<K, V> {
    return this.with({ columnFamily: name });
  }

  async #update(
    name: string,
    { key, ttl, change }: {
      readonly key: KeyIn<K>;
      readonly ttl: bigint;
      readonly change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>;
    },
    options: CallOptions | undefined,
  ): Promise<ValueOut<V> | undefined> {
    const codec = this.#codec;
    const encodedKey = new ViewEncoder(this.#scope, codec).key(key);
    const updateBytes = async (current: Uint8Array | undefined): Promise<Uint8Array | undefined> => {
      const callbackResult = change(
        current === undefined ? undefined : codec.decodeValue(current, encodedKey),
      );
      // Copy a `Uint8Array` result without awaiting first: a concurrent callback may reuse the same buffer.
      const value = ArrayBuffer.isView(callbackResult) ? callbackResult as Changed<V> : await callbackResult;
      return value === undefined ? undefined : codec.encodeValue(value);
    };
    const value = await runCall(this.#scope, name, {
      options,
      work: (operation) => updateValue(this.#scope, { key: encodedKey, ttl, change: updateBytes }, operation),
    });
    return value === undefined ? undefined : codec.decodeValue(value, encodedKey);
  }

  async #swap(
    name: string,
    { key, swap, ttl }: { readonly key: KeyIn<K>; readonly swap: Swap<V>; readonly ttl: bigint },
    options: CallOptions | undefined,
  ): Promise<SwapResult<V>> {
    const entry = new ViewEncoder(this.#scope, this.#codec).entry(key, swap.value, ttl);
    const expect = swap.expect === null ? undefined : this.#codec.encodeValue(swap.expect);
    const { isSwapped, previous } = await runCall(this.#scope, name, {
      options,
      work: (operation) => compareAndSwap(this.#scope, { ...entry, expect }, operation),
    });
    return {
      swapped: isSwapped,
      previous: previous === undefined ? undefined : this.#codec.decodeValueOf(previous, key),
    };
  }
}

const PLUGIN_NAMES = optionNames<CoprocessorRequest<never>>({ version: true, ranges: true, data: true });
const SWAP_NAMES = optionNames<Swap<never>>({ expect: true, value: true, ttlSeconds: true });
