// SPDX-License-Identifier: Apache-2.0

import { parseHex } from "../bytes/hex.ts";
import { asBytes, describeType, utf8Encode } from "../bytes/utf8.ts";
import { ARRAY_TAGS, ERRORS, MAJOR, MAX_DEPTH, SIMPLE, TAG, toLittleEndian, VERSION } from "./cbor_tags.ts";

/** Encodes a structured value. An unsupported type is a `TypeError`. */
export function writeCbor(value: unknown): Uint8Array {
  return new CborWriter().write(value);
}

/** The offset of a repeated occurrence of an object. */
interface Reference {
  readonly offset: number;
  readonly target: object;
}

/**
 * Encodes one value. A repeated object becomes a reference, and a final pass tags its first occurrence as
 * shared.
 */
class CborWriter {
  #buf = new Uint8Array(128);
  #view = new DataView(this.#buf.buffer);
  #pos = 0;
  #depth = 0;
  /** The property path of the current value, indexed by depth, for error messages. */
  readonly #path: (string | number)[] = [];
  readonly #objectOffsets = new Map<object, number>();
  readonly #references: Reference[] = [];

  write(value: unknown): Uint8Array {
    this.#byte(VERSION);
    this.#value(value);
    return this.#references.length === 0 ? this.#buf.slice(0, this.#pos) : this.#withSharedTags();
  }

  #value(value: unknown): void {
    switch (typeof value) {
      case "string":
        return this.#text(value);
      case "number":
        return this.#number(value);
      case "boolean":
        return this.#head(MAJOR.simple, value ? SIMPLE.true : SIMPLE.false);
      case "undefined":
        return this.#head(MAJOR.simple, SIMPLE.undefined);
      case "bigint":
        return this.#bigint(value);
      case "object":
        if (value === null) return this.#head(MAJOR.simple, SIMPLE.null);
        return this.#object(value);
      default:
        throw this.#unsupportedError(value);
    }
  }

  #number(value: number): void {
    if (Number.isSafeInteger(value) && !Object.is(value, -0)) {
      if (value >= 0) this.#head(MAJOR.unsigned, value);
      else this.#head(MAJOR.negative, -1 - value);
    } else if (value === 0 || !Number.isFinite(value)) {
      // -0, NaN and the infinities are written as half floats, which also canonicalizes NaN.
      this.#reserve(3);
      this.#buf[this.#pos++] = MAJOR.simple << 5 | SIMPLE.half;
      this.#view.setUint16(
        this.#pos,
        value === 0 ? 0x8000 : value > 0 ? 0x7c00 : value < 0 ? 0xfc00 : 0x7e00,
      );
      this.#pos += 2;
    } else {
      const isFloat32 = Math.fround(value) === value;
      this.#reserve(9);
      this.#buf[this.#pos++] = MAJOR.simple << 5 | (isFloat32 ? SIMPLE.single : SIMPLE.double);
      if (isFloat32) this.#view.setFloat32(this.#pos, value);
      else this.#view.setFloat64(this.#pos, value);
      this.#pos += isFloat32 ? 4 : 8;
    }
  }

  /** Always uses a bignum tag, even for small values, to distinguish a `bigint` from a `number`. */
  #bigint(value: bigint): void {
    this.#head(MAJOR.tag, value < 0n ? TAG.negativeBigint : TAG.bigint);
    const magnitude = value < 0n ? -1n - value : value;
    const digits = magnitude === 0n ? "" : magnitude.toString(16);
    this.#bytes(parseHex(digits.length % 2 === 0 ? digits : `0${digits}`));
  }

  #object(value: object): void {
    if (this.#objectOffsets.has(value)) {
      this.#head(MAJOR.tag, TAG.reference);
      this.#references.push({ offset: this.#pos, target: value });
      return;
    }
    this.#objectOffsets.set(value, this.#pos);
    if (++this.#depth > MAX_DEPTH) {
      throw new RangeError(`Cannot encode the value: it has more than ${MAX_DEPTH} levels`);
    }
    if (Array.isArray(value)) this.#array(value);
    else if (isPlainObject(value)) this.#fields(value);
    else this.#builtIn(value);
    this.#depth--;
  }

  #array(value: readonly unknown[]): void {
    const { length } = value;
    this.#head(MAJOR.array, length);
    for (let i = 0; i < length; i++) {
      this.#path[this.#depth] = i;
      const item = value[i];
      if (item === undefined && !(i in value)) this.#head(MAJOR.tag, TAG.hole);
      this.#value(item);
    }
  }

  #fields(value: object): void {
    const names = Object.keys(value);
    this.#head(MAJOR.map, names.length);
    for (const name of names) {
      this.#path[this.#depth] = name;
      this.#text(name);
      this.#value((value as Record<string, unknown>)[name]);
    }
    for (const symbol of Object.getOwnPropertySymbols(value)) {
      if (Object.prototype.propertyIsEnumerable.call(value, symbol)) throw this.#unsupportedError(symbol);
    }
  }

  /** Identifies built-in types by `Object.prototype.toString`, which also works across realms. */
  #builtIn(value: object): void {
    const name = Object.prototype.toString.call(value).slice("[object ".length, -1);
    const bytes = asBytes(value);
    if (bytes !== undefined) {
      this.#bytes(bytes);
    } else if (ArrayBuffer.isView(value) && ARRAY_TAGS[name] !== undefined) {
      this.#head(MAJOR.tag, ARRAY_TAGS[name]);
      const contents = new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
      this.#bytes(toLittleEndian(contents, (value as Int8Array).BYTES_PER_ELEMENT));
    } else if (name === "Error" || value instanceof Error) {
      this.#error(value as Error);
    } else if (isExactBuiltIn(value, name)) {
      this.#builtInInstance(value, name);
    } else {
      throw this.#unsupportedError(value);
    }
  }

  #builtInInstance(value: object, name: string): void {
    switch (name) {
      case "Date": {
        const ms = Date.prototype.getTime.call(value);
        this.#head(MAJOR.tag, TAG.date);
        return this.#number(ms / 1_000);
      }
      case "Map": {
        const entries = [...Map.prototype.entries.call(value)];
        this.#head(MAJOR.tag, TAG.map);
        this.#head(MAJOR.map, entries.length);
        for (const [i, [key, item]] of entries.entries()) {
          this.#path[this.#depth] = i;
          this.#value(key);
          this.#value(item);
        }
        return;
      }
      case "Set":
        this.#head(MAJOR.tag, TAG.set);
        return this.#array([...Set.prototype.values.call(value)]);
      case "RegExp": {
        const { source, flags } = value as RegExp;
        this.#head(MAJOR.tag, TAG.regExp);
        this.#head(MAJOR.array, 2);
        this.#text(source);
        return this.#text(flags);
      }
      default:
        this.#head(MAJOR.tag, TAG.object);
        this.#head(MAJOR.array, 2);
        this.#text(name);
        return this.#bytes(new Uint8Array(value as ArrayBuffer));
    }
  }

  /** Writes the error fields that `structuredClone` preserves, plus `name`. */
  #error(error: Error): void {
    const { name, message, stack } = error;
    const isAggregate = "errors" in error && Array.isArray(error.errors);
    const type = isAggregate ? "AggregateError" : Object.hasOwn(ERRORS, name) ? name : "Error";
    const fields: Record<string, unknown> = { message: String(message) };
    if (name !== type) fields["name"] = String(name);
    if (typeof stack === "string") fields["stack"] = stack;
    if ("cause" in error) fields["cause"] = error.cause;
    if (isAggregate) fields["errors"] = error.errors;
    this.#head(MAJOR.tag, TAG.object);
    this.#head(MAJOR.array, 2);
    this.#text(type);
    this.#fields(fields);
  }

  #text(text: string): void {
    const { length } = text;
    if (length < SHORT_STRING_LENGTH) {
      this.#reserve(length + 9);
      const start = this.#pos;
      let at = start + (length < 24 ? 1 : 2);
      let i = 0;
      for (; i < length; i++) {
        const code = text.charCodeAt(i);
        if (code > 0x7f) break;
        this.#buf[at++] = code;
      }
      if (i === length) {
        this.#head(MAJOR.text, length);
        this.#pos = at;
        return;
      }
    }
    const bytes = utf8Encode(text);
    this.#head(MAJOR.text, bytes.length);
    this.#append(bytes);
  }

  #bytes(bytes: Uint8Array): void {
    this.#head(MAJOR.bytes, bytes.length);
    this.#append(bytes);
  }

  #append(bytes: Uint8Array): void {
    this.#reserve(bytes.length);
    this.#buf.set(bytes, this.#pos);
    this.#pos += bytes.length;
  }

  #head(major: number, argument: number): void {
    this.#reserve(9);
    this.#pos = writeHead(this.#view, this.#pos, major << 5, argument);
  }

  #byte(byte: number): void {
    this.#reserve(1);
    this.#buf[this.#pos++] = byte;
  }

  #reserve(length: number): void {
    if (this.#pos + length <= this.#buf.length) return;
    const grownBuffer = new Uint8Array(Math.max(2 * this.#buf.length, this.#pos + length));
    grownBuffer.set(this.#buf.subarray(0, this.#pos));
    this.#buf = grownBuffer;
    this.#view = new DataView(grownBuffer.buffer);
  }

  /** Inserts a `shared` tag before each referenced object, and the object's index into each reference. */
  #withSharedTags(): Uint8Array {
    const startOf = (target: object): number => this.#objectOffsets.get(target) ?? 0;
    const targets = [...new Set(this.#references.map(({ target }) => target))]
      .sort((a, b) => startOf(a) - startOf(b));
    const indexes = new Map(targets.map((target, i) => [target, i]));
    // At equal offsets, a reference's index must precede the next object's `shared` tag; the sort is stable.
    const insertions = [
      ...this.#references.map(({ offset, target }) => ({
        at: offset,
        major: MAJOR.unsigned,
        argument: indexes.get(target) ?? 0,
      })),
      ...targets.map((target) => ({ at: startOf(target), major: MAJOR.tag, argument: TAG.shared })),
    ].sort((a, b) => a.at - b.at);
    const output = new Uint8Array(this.#pos + 9 * insertions.length);
    const view = new DataView(output.buffer);
    let from = 0;
    let pos = 0;
    for (const { at, major, argument } of insertions) {
      output.set(this.#buf.subarray(from, at), pos);
      pos = writeHead(view, pos + at - from, major << 5, argument);
      from = at;
    }
    output.set(this.#buf.subarray(from, this.#pos), pos);
    return output.slice(0, pos + this.#pos - from);
  }

  #unsupportedError(value: unknown): TypeError {
    const path = this.#path.slice(1, this.#depth + 1).join(".");
    const location = path === "" ? "" : ` at "${path}"`;
    return new TypeError(
      `Cannot encode ${
        describeType(value)
      }${location}: expected data, such as a plain object, an array or a Map`,
    );
  }
}

/** Writes an item head in its shortest form and returns the end offset. */
function writeHead(view: DataView, pos: number, major: number, argument: number): number {
  if (argument < 24) {
    view.setUint8(pos, major | argument);
    return pos + 1;
  }
  if (argument < 0x100) {
    view.setUint16(pos, (major | 24) << 8 | argument);
    return pos + 2;
  }
  if (argument < 0x1_0000) {
    view.setUint8(pos, major | 25);
    view.setUint16(pos + 1, argument);
    return pos + 3;
  }
  if (argument < 0x1_0000_0000) {
    view.setUint8(pos, major | 26);
    view.setUint32(pos + 1, argument);
    return pos + 5;
  }
  view.setUint8(pos, major | 27);
  view.setUint32(pos + 1, Math.floor(argument / 0x1_0000_0000));
  view.setUint32(pos + 5, argument >>> 0);
  return pos + 9;
}

/** Whether the object is a plain object of any realm, or has a null prototype. */
function isPlainObject(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === null || prototype === Object.prototype) return true;
  return Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype as object, "isPrototypeOf");
}

/** Whether the object is a direct instance of a supported built-in. A subclass would lose its own state. */
function isExactBuiltIn(value: object, name: string): boolean {
  const prototype = Object.getPrototypeOf(value);
  const className = prototype?.constructor?.name;
  if (name === "Date" && (prototype === Date.prototype || FAKE_DATES.has(className))) return true;
  return BUILT_IN.has(name) && className === name;
}

/**
 * The `Date` subclasses of Jest's and Vitest's fake timers. Instances can exist after the real `Date` is
 * restored.
 */
const FAKE_DATES: ReadonlySet<string> = new Set(["ClockDate", "MockDate"]);
const BUILT_IN: ReadonlySet<string> = new Set(["Date", "Map", "Set", "RegExp", "ArrayBuffer"]);

// Below this length a loop is faster than `TextEncoder`.
const SHORT_STRING_LENGTH = 48;
