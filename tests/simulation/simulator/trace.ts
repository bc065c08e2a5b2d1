// SPDX-License-Identifier: Apache-2.0
// Hashes all requests and responses of a run, in order.

import { kindOf } from "../../../src/errors.ts";
import type { Interceptor } from "../../../src/observe/interceptor.ts";

/** Runs with equal traces are indistinguishable to their clients. */
export class Trace {
  readonly #digest = new Digest();
  #requests = 0;

  /** The number of requests sent to stores. */
  get requests(): number {
    return this.#requests;
  }

  readonly interceptor: Interceptor = async (call, next) => {
    const id = ++this.#requests;
    const { method, attempt, operation, store, regionId, request } = call;
    this.#digest.add([id, method, attempt, operation, store?.address, regionId, request]);
    try {
      const response = await next(call);
      this.#digest.add([id, response]);
      return response;
    } catch (error) {
      // Error messages can differ by runtime, so hash only the kind.
      this.#digest.add([id, kindOf(error)]);
      throw error;
    }
  };

  /** The current hash, in hex. */
  digest(): string {
    return this.#digest.toString();
  }
}

/**
 * An order-sensitive 64-bit hash. A simulation adds tens of kilobytes per second; serializing that for a
 * cryptographic hash would cost a tenth of its run time.
 */
export class Digest {
  #low = 1;
  #high = 2;

  /** Adds a value recursively. */
  add(value: unknown): void {
    switch (typeof value) {
      case "string":
        return this.#text(value);
      case "number":
        FLOAT[0] = value;
        return this.#long(TYPES.number);
      case "bigint":
        LONG[0] = value;
        return this.#long(TYPES.bigint);
      case "boolean":
        return this.#word(value ? TYPES.true : TYPES.false);
      case "object":
        return value === null ? this.#word(TYPES.nothing) : this.#object(value);
      default:
        return this.#word(TYPES.nothing);
    }
  }

  toString(): string {
    return [this.#low, this.#high].map((half) => (half >>> 0).toString(16).padStart(8, "0")).join("");
  }

  #object(value: object): void {
    if (value instanceof Uint8Array) {
      this.#word(TYPES.bytes);
      this.#word(value.length);
      for (const byte of value) this.#word(byte);
    } else if (Array.isArray(value) || value instanceof Map) {
      this.#word(TYPES.list);
      for (const item of value) this.add(item);
      this.#word(TYPES.end);
    } else {
      this.#word(TYPES.object);
      for (const name of Object.keys(value)) {
        const field: unknown = value[name as keyof typeof value];
        // An undefined field hashes like an absent one.
        if (field === undefined) continue;
        this.#text(name);
        this.add(field);
      }
      this.#word(TYPES.end);
    }
  }

  #text(text: string): void {
    this.#word(TYPES.text);
    this.#word(text.length);
    for (let i = 0; i < text.length; i++) this.#word(text.charCodeAt(i));
  }

  /** Adds the eight bytes that `FLOAT` and `LONG` share. */
  #long(type: number): void {
    this.#word(type);
    this.#word(WORDS[0] ?? 0);
    this.#word(WORDS[1] ?? 0);
  }

  /** Multiplication propagates bits only upward, so rotate to mix the high bits back in. */
  #word(word: number): void {
    const low = Math.imul(this.#low ^ word, 0x85ebca6b);
    const high = Math.imul(this.#high ^ word, 0xc2b2ae35);
    this.#low = (low << 13) | (low >>> 19);
    this.#high = (high << 15) | (high >>> 17);
  }
}

const FLOAT = new Float64Array(1);
const LONG = new BigInt64Array(FLOAT.buffer);
const WORDS = new Int32Array(FLOAT.buffer);

const TYPES = {
  nothing: 1,
  true: 2,
  false: 3,
  number: 4,
  bigint: 5,
  text: 6,
  bytes: 7,
  list: 8,
  object: 9,
  end: 10,
} as const;
