// SPDX-License-Identifier: Apache-2.0

import { copyBytes } from "../bytes/concat.ts";
import { hex } from "../bytes/hex.ts";
import { utf8Decode } from "../bytes/utf8.ts";
import { TikvError } from "../errors.ts";
import { ARRAY_TAGS, ERRORS, MAJOR, MAX_DEPTH, SIMPLE, TAG, toLittleEndian, VERSION } from "./cbor_tags.ts";

/** Decodes the output of `writeCbor`. Malformed input is a `codec` error. */
export function readCbor(encoded: Uint8Array): unknown {
  return new CborReader(encoded).read();
}

/** Placeholder in the shared-object table for an object that is still being decoded. */
const PENDING = Symbol("unread");

/** Decodes one value. Declared lengths are checked against the remaining input before allocating. */
class CborReader {
  readonly #buf: Uint8Array;
  readonly #view: DataView;
  #pos = 0;
  #depth = 0;
  // The additional information (low 5 bits) and the argument of the last item head.
  #additionalInfo = 0;
  #argument = 0;
  readonly #sharedValues: unknown[] = [];
  /** The shared-object slot of the next object, if a `shared` tag precedes it. */
  #pendingSlot: number | undefined;

  constructor(encoded: Uint8Array) {
    this.#buf = encoded;
    this.#view = new DataView(encoded.buffer, encoded.byteOffset, encoded.byteLength);
  }

  read(): unknown {
    const version = this.#buf[0];
    if (version !== VERSION) {
      const actual = version === undefined ? "the input is empty" : `version byte 0x${version.toString(16)}`;
      throw this.#malformed(`${actual}, expected 0x01`);
    }
    this.#pos = 1;
    const value = this.#value();
    if (this.#pos < this.#buf.length) throw this.#malformed(`${this.#buf.length - this.#pos} trailing bytes`);
    return value;
  }

  #value(): unknown {
    const major = this.#head();
    const argument = this.#argument;
    switch (major) {
      case MAJOR.unsigned:
        return Number.isSafeInteger(argument) ? argument : this.#view.getBigUint64(this.#pos - 8);
      case MAJOR.negative:
        return Number.isSafeInteger(argument) ? -1 - argument : -1n - this.#view.getBigUint64(this.#pos - 8);
      case MAJOR.bytes:
        return this.#register(copyBytes(this.#readBytes(argument)));
      case MAJOR.text:
        return this.#text(argument);
      case MAJOR.simple:
        return this.#simple(this.#additionalInfo);
    }
    // Bigints and sharing tags do not count toward the nesting depth.
    if (major === MAJOR.tag && NON_NESTING_TAGS.has(argument)) return this.#tagged(argument);
    if (++this.#depth > MAX_DEPTH) throw this.#malformed(`nested more than ${MAX_DEPTH} levels`);
    const value = major === MAJOR.array
      ? this.#items(argument, this.#register([]))
      : major === MAJOR.map
      ? this.#fields(argument, this.#register({}))
      : this.#tagged(argument);
    this.#depth--;
    return value;
  }

  #simple(info: number): unknown {
    switch (info) {
      case SIMPLE.false:
        return false;
      case SIMPLE.true:
        return true;
      case SIMPLE.null:
        return null;
      case SIMPLE.undefined:
        return undefined;
      case SIMPLE.half:
        return decodeFloat16(this.#view.getUint16(this.#pos - 2));
      case SIMPLE.single:
        return this.#view.getFloat32(this.#pos - 4);
      case SIMPLE.double:
        return this.#view.getFloat64(this.#pos - 8);
      default:
        throw this.#malformed(`unknown simple value ${info}`);
    }
  }

  #tagged(tag: number): unknown {
    switch (tag) {
      case TAG.shared: {
        if (this.#pendingSlot !== undefined) throw this.#malformed("an object is marked as shared twice");
        const slot = this.#sharedValues.push(PENDING) - 1;
        this.#pendingSlot = slot;
        const value = this.#value();
        this.#pendingSlot = undefined;
        this.#sharedValues[slot] = value;
        return value;
      }
      case TAG.reference: {
        const value = this.#sharedValues[this.#expectHead(MAJOR.unsigned)] ?? PENDING;
        if (value === PENDING) throw this.#malformed("reference to a missing object");
        return value;
      }
      case TAG.date:
        return this.#register(this.#date());
      case TAG.dateText:
        return this.#register(this.#textDate());
      case TAG.bigint:
        return bytesToBigInt(this.#readBytes(this.#expectHead(MAJOR.bytes)));
      case TAG.negativeBigint:
        return -1n - bytesToBigInt(this.#readBytes(this.#expectHead(MAJOR.bytes)));
      case TAG.set: {
        const set = this.#register(new Set());
        for (const item of this.#items(this.#expectHead(MAJOR.array), [])) set.add(item);
        return set;
      }
      case TAG.map:
        return this.#map();
      case TAG.regExp:
        return this.#regExp();
      case TAG.object:
        return this.#object();
      default:
        return this.#typedArray(tag);
    }
  }

  #items(count: number, items: unknown[]): unknown[] {
    this.#assertRemaining(count);
    for (let i = 0; i < count; i++) {
      if (this.#isHole()) items.length = i + 1;
      else items.push(this.#value());
    }
    return items;
  }

  /** An array hole takes three bytes: tag 31 and `undefined`. */
  #isHole(): boolean {
    const offset = this.#pos;
    const [first, second, third] = [this.#buf[offset], this.#buf[offset + 1], this.#buf[offset + 2]];
    const isHole = first === (MAJOR.tag << 5 | 24) && second === TAG.hole;
    if (!isHole) return false;
    if (third !== (MAJOR.simple << 5 | SIMPLE.undefined)) {
      throw this.#malformed("an array hole has a value");
    }
    this.#pos = offset + 3;
    return true;
  }

  #fields(count: number, object: Record<string, unknown>): Record<string, unknown> {
    this.#assertRemaining(2 * count);
    for (let i = 0; i < count; i++) {
      const name = this.#string();
      if (Object.hasOwn(object, name)) throw this.#malformed("duplicate field");
      const value = this.#value();
      // Assigning to "__proto__" would set the prototype instead of creating a field.
      if (name === "__proto__") {
        Object.defineProperty(object, name, { value, enumerable: true, writable: true, configurable: true });
      } else {
        object[name] = value;
      }
    }
    return object;
  }

  #map(): Map<unknown, unknown> {
    const map = this.#register(new Map<unknown, unknown>());
    const count = this.#expectHead(MAJOR.map);
    this.#assertRemaining(2 * count);
    for (let i = 0; i < count; i++) {
      const key = this.#value();
      map.set(key, this.#value());
    }
    return map;
  }

  /** Tag 0, an RFC 3339 string, which some CBOR libraries write by default. */
  #textDate(): Date {
    const date = new Date(this.#string());
    if (Number.isNaN(date.getTime())) throw this.#malformed("invalid date");
    return date;
  }

  /** Converts epoch seconds to the exact millisecond, correcting the rounding error of distant dates. */
  #date(): Date {
    const seconds = this.#value();
    if (typeof seconds !== "number") throw this.#malformed("non-numeric date");
    const ms = Math.round(seconds * 1_000);
    const exactMs = [ms, ms - 1, ms + 1].find((candidate) => candidate / 1_000 === seconds);
    return new Date(exactMs ?? ms);
  }

  #regExp(): RegExp {
    const count = this.#expectHead(MAJOR.array);
    if (count !== 1 && count !== 2) throw this.#malformed("malformed regular expression record");
    const source = this.#string();
    const flags = count === 2 ? this.#string() : "";
    try {
      return this.#register(new RegExp(source, flags));
    } catch (cause) {
      throw this.#malformed("invalid regular expression", cause);
    }
  }

  #object(): unknown {
    if (this.#expectHead(MAJOR.array) !== 2) throw this.#malformed("malformed object record");
    const type = this.#string();
    if (type === "ArrayBuffer") {
      return this.#register(copyBytes(this.#readBytes(this.#expectHead(MAJOR.bytes))).buffer);
    }
    if (type === "AggregateError") return this.#error(new AggregateError([]), type);
    const errorClass = Object.hasOwn(ERRORS, type) ? ERRORS[type] : undefined;
    if (errorClass === undefined) throw this.#malformed("object of an unknown class");
    return this.#error(new errorClass(), type);
  }

  #error(error: Error, type: string): Error {
    this.#register(error);
    const fields = this.#fields(this.#expectHead(MAJOR.map), {});
    const { name = type, message = "" } = fields;
    for (const field of ["name", "message", "stack", "cause", "errors"]) {
      const isStored = Object.hasOwn(fields, field);
      // Without a stored stack, the error would show the decoder's stack.
      const value = isStored ? fields[field] : field === "stack" ? `${name}: ${message}` : undefined;
      if (!isStored && field !== "stack") continue;
      Object.defineProperty(error, field, { value, enumerable: false, writable: true, configurable: true });
    }
    return error;
  }

  #typedArray(tag: number): unknown {
    const name = NAMES_BY_TAG.get(tag);
    if (name === undefined) throw this.#malformed(`unknown tag ${tag}`);
    const type = (globalThis as unknown as Record<string, Float64ArrayConstructor | undefined>)[name];
    if (type === undefined) throw this.#malformed(`this runtime does not support ${name}`);
    const size = type.BYTES_PER_ELEMENT;
    const bytes = this.#readBytes(this.#expectHead(MAJOR.bytes));
    if (bytes.length % size !== 0) throw this.#malformed(`${name} with a partial element`);
    // The copy starts at offset 0, so it is aligned for any element size.
    return this.#register(new type(toLittleEndian(copyBytes(bytes), size).buffer));
  }

  /** Registers a shared object before its contents are decoded, because they may reference it. */
  #register<T>(value: T): T {
    if (this.#pendingSlot !== undefined) this.#sharedValues[this.#pendingSlot] = value;
    this.#pendingSlot = undefined;
    return value;
  }

  #string(): string {
    return this.#text(this.#expectHead(MAJOR.text));
  }

  #text(length: number): string {
    const bytes = this.#readBytes(length);
    if (length < SHORT_STRING_LENGTH) {
      let text = "";
      for (let i = 0; i < length; i++) {
        const code = bytes[i] as number;
        if (code > 0x7f) return utf8Decode(bytes);
        text += String.fromCharCode(code);
      }
      return text;
    }
    return utf8Decode(bytes);
  }

  /** Reads an item head of the expected major type and returns its argument. */
  #expectHead(expected: number): number {
    const major = this.#head();
    if (major === expected) return this.#argument;
    throw this.#malformed(`major type ${major}, expected ${expected}`);
  }

  /** Reads an item head (initial byte and argument) and returns the major type. */
  #head(): number {
    const first = this.#byte();
    const info = first & 0x1f;
    this.#additionalInfo = info;
    if (info < 24) {
      this.#argument = info;
      return first >> 5;
    }
    // Indefinite-length items are not supported.
    if (info > 27) throw this.#malformed("item of unknown length");
    const offset = this.#pos;
    const length = 1 << (info - 24);
    this.#assertRemaining(length);
    this.#pos = offset + length;
    this.#argument = length === 1
      ? this.#view.getUint8(offset)
      : length === 2
      ? this.#view.getUint16(offset)
      : length === 4
      ? this.#view.getUint32(offset)
      : this.#view.getUint32(offset) * 0x1_0000_0000 + this.#view.getUint32(offset + 4);
    return first >> 5;
  }

  #byte(): number {
    this.#assertRemaining(1);
    return this.#buf[this.#pos++] as number;
  }

  #readBytes(length: number): Uint8Array {
    this.#assertRemaining(length);
    const start = this.#pos;
    this.#pos = start + length;
    return this.#buf.subarray(start, this.#pos);
  }

  /**
   * Throws unless `length` bytes remain. Callers also pass item counts: each item takes at least one byte, so a
   * forged count cannot cause a large allocation.
   */
  #assertRemaining(length: number): void {
    if (length > this.#buf.length - this.#pos) throw this.#malformed("unexpected end of input");
  }

  #malformed(reason: string, cause?: unknown): TikvError {
    const message = `Cannot decode ${this.#buf.length} bytes as a structured value: ${reason}`;
    return new TikvError("codec", message, cause === undefined ? {} : { cause });
  }
}

function bytesToBigInt(bytes: Uint8Array): bigint {
  if (bytes.length === 0) return 0n;
  return BigInt(`0x${hex(bytes)}`);
}

/** Decodes an IEEE 754 half: 1 sign bit, 5 exponent bits, 10 fraction bits. */
function decodeFloat16(bits: number): number {
  const exponent = bits >> 10 & 0x1f;
  const fraction = bits & 0x3ff;
  const magnitude = exponent === 0
    ? fraction * 2 ** -24
    : exponent === 31
    ? (fraction === 0 ? Infinity : NaN)
    : (fraction + 1_024) * 2 ** (exponent - 25);
  return bits >= 0x8000 ? -magnitude : magnitude;
}

const NAMES_BY_TAG: ReadonlyMap<number, string> = new Map(
  Object.entries(ARRAY_TAGS).map(([name, tag]) => [tag, name]),
);

const NON_NESTING_TAGS: ReadonlySet<number> = new Set([
  TAG.bigint,
  TAG.negativeBigint,
  TAG.shared,
  TAG.reference,
]);

// Below this length a loop is faster than `TextDecoder`.
const SHORT_STRING_LENGTH = 24;
