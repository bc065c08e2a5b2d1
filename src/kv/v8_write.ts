// SPDX-License-Identifier: Apache-2.0

import { describeType } from "../bytes/utf8.ts";
import { ProtoWriter } from "../bytes/writer.ts";
import { checkValueSize } from "./limits.ts";
import { isOpaque, toHostRecord } from "./v8_host.ts";
import {
  DENO_HOST_OBJECT,
  ERROR_KINDS,
  ERROR_TAG,
  REG_EXP_FLAGS,
  TAG,
  V8_VERSION,
  VIEW_FLAG,
  VIEW_KINDS,
} from "./v8_tags.ts";

/**
 * Serializes a value in V8's format. A value that would not round-trip is a `TypeError`.
 *
 * A blob can only be read asynchronously: the result is complete once the promises added to `blobReads` resolve.
 */
export function encodeV8(value: unknown, blobReads?: Promise<void>[]): Uint8Array {
  return new V8Writer().finish(value, blobReads);
}

class V8Writer {
  readonly #writer = new ProtoWriter(INITIAL_BUFFER_BYTES);
  readonly #ids = new Map<object, number>();
  /** Maps each placeholder buffer to its blob and its offset in the output. */
  readonly #blobs = new Map<ArrayBuffer, { readonly blob: Blob; at: number }>();

  finish(value: unknown, blobReads: Promise<void>[] | undefined): Uint8Array {
    this.#writer.raw(HEADER);
    this.#write(value);
    const bytes = this.#writer.finish();
    for (const [{ byteLength }, { blob, at }] of this.#blobs) {
      if (blobReads === undefined) throwUnserializable(blob);
      const read = blob.arrayBuffer().then((contents) => {
        if (contents.byteLength !== byteLength) {
          throw new TypeError("The blob changed size while it was read");
        }
        bytes.set(new Uint8Array(contents), at);
      });
      // Avoid an unhandled rejection: `commit()` reports the failure, but may never be called.
      read.catch(() => {});
      blobReads.push(read);
    }
    return bytes;
  }

  #write(value: unknown): void {
    switch (typeof value) {
      case "undefined":
        return this.#tag(TAG.undefined);
      case "boolean":
        return this.#tag(value ? TAG.true : TAG.false);
      case "number":
        return this.#number(value);
      case "bigint":
        return this.#bigInt(TAG.bigInt, value);
      case "string":
        return this.#string(value);
      case "object":
        return value === null ? this.#tag(TAG.null) : this.#object(value);
      default:
        throwUnserializable(value);
    }
  }

  #tag(tag: number): void {
    this.#writer.varint(tag);
  }

  #number(value: number): void {
    if (!Object.is(value | 0, value)) return this.#double(TAG.double, value);
    this.#tag(TAG.int32);
    this.#writer.varint(((value << 1) ^ (value >> 31)) >>> 0);
  }

  #double(tag: number, value: number): void {
    this.#tag(tag);
    this.#writer.double(value);
  }

  #bigInt(tag: number, value: bigint): void {
    const words: bigint[] = [];
    // Splitting hex digits is ten times faster than shifting a large bigint.
    const digits = value === 0n ? "" : value.toString(16).replace("-", "");
    for (let end = digits.length; end > 0; end -= 16) {
      words.push(BigInt(`0x${digits.slice(Math.max(end - 16, 0), end)}`));
    }
    this.#tag(tag);
    this.#writer.varint(words.length * 16 + (value < 0n ? 1 : 0));
    for (const word of words) this.#writer.fixed64(word);
  }

  #string(value: string): void {
    if (/^[\0-\xff]*$/.test(value)) {
      const bytes = new Uint8Array(value.length);
      for (let i = 0; i < bytes.length; i++) bytes[i] = value.charCodeAt(i);
      this.#tag(TAG.oneByteString);
      this.#writer.bytes(bytes);
      return;
    }
    const units = new DataView(new ArrayBuffer(value.length * 2));
    for (let i = 0; i < value.length; i++) units.setUint16(i * 2, value.charCodeAt(i), true);
    // V8 reads two-byte strings in place, so they must be aligned.
    const lengthBytes = Math.ceil((32 - Math.clz32(units.byteLength)) / 7);
    if ((this.#writer.length + 1 + lengthBytes) % 2 === 1) this.#tag(TAG.padding);
    this.#tag(TAG.twoByteString);
    this.#writer.bytes(new Uint8Array(units.buffer));
  }

  #object(value: object): void {
    const objectId = this.#ids.get(value);
    if (objectId !== undefined) {
      this.#tag(TAG.reference);
      this.#writer.varint(objectId);
      return;
    }
    if (ArrayBuffer.isView(value)) return this.#view(value);
    this.#ids.set(value, this.#ids.size);
    if (Array.isArray(value)) return this.#array(value);
    const prototype = Object.getPrototypeOf(value);
    if (prototype === Object.prototype || prototype === null) return this.#record(value);
    const host = toHostRecord(value, (blob) => {
      const placeholder = new ArrayBuffer(checkValueSize(blob.size));
      this.#blobs.set(placeholder, { blob, at: 0 });
      return placeholder;
    });
    if (host === undefined) return this.#instance(value);
    this.#tag(host.type === "InlineBlob" ? TAG.inlineBlob : TAG.hostObject);
    this.#writer.varint(DENO_HOST_OBJECT);
    this.#object(host);
  }

  #instance(value: object): void {
    if (isInstanceOf(value, ArrayBuffer, "ArrayBuffer")) this.#buffer(value);
    else if (isInstanceOf(value, Date, "Date")) this.#double(TAG.date, value.getTime());
    else if (isInstanceOf(value, Map, "Map")) this.#members(TAG.map, TAG.endMap, [...value].flat(1));
    else if (isInstanceOf(value, Set, "Set")) this.#members(TAG.set, TAG.endSet, [...value]);
    else if (isInstanceOf(value, RegExp, "RegExp")) this.#regExp(value);
    else if (isInstanceOf(value, Error, "Error")) this.#error(value);
    else if (isInstanceOf(value, Boolean, "Boolean")) {
      this.#tag(value.valueOf() ? TAG.trueObject : TAG.falseObject);
    } else if (isInstanceOf(value, Number, "Number")) this.#double(TAG.numberObject, value.valueOf());
    else if (isInstanceOf(value, BigInt, "BigInt")) this.#bigInt(TAG.bigIntObject, value.valueOf());
    else if (isInstanceOf(value, String, "String")) {
      this.#tag(TAG.stringObject);
      this.#string(value.valueOf());
    } else if (isOpaque(value)) throwUnserializable(value);
    else this.#record(value);
  }

  #record(value: object): void {
    this.#tag(TAG.object);
    const count = this.#properties(value, Object.keys(value));
    this.#tag(TAG.endObject);
    this.#writer.varint(count);
  }

  #buffer(value: ArrayBuffer): void {
    const contents = new Uint8Array(value);
    this.#tag(value.resizable ? TAG.resizableArrayBuffer : TAG.arrayBuffer);
    this.#writer.varint(contents.length);
    if (value.resizable) this.#writer.varint(value.maxByteLength);
    const blobSlot = this.#blobs.get(value);
    if (blobSlot !== undefined) blobSlot.at = this.#writer.length;
    this.#writer.raw(contents);
  }

  #array(value: readonly unknown[]): void {
    const keys = Object.keys(value);
    // A dense array is written as its elements, followed by its other properties.
    const isDense = keys.length >= value.length &&
      (value.length === 0 || keys[value.length - 1] === `${value.length - 1}`);
    this.#tag(isDense ? TAG.denseArray : TAG.sparseArray);
    this.#writer.varint(value.length);
    if (isDense) { for (const item of value) this.#write(item); }
    const count = this.#properties(value, isDense ? keys.slice(value.length) : keys);
    this.#tag(isDense ? TAG.endDenseArray : TAG.endSparseArray);
    this.#writer.varint(count).varint(value.length);
  }

  #properties(value: object, keys: readonly string[]): number {
    for (const key of keys) {
      const index = Number(key);
      if (index >>> 0 === index && String(index) === key) this.#number(index);
      else this.#string(key);
      this.#write(value[key as keyof typeof value]);
    }
    return keys.length;
  }

  #members(tag: number, end: number, members: readonly unknown[]): void {
    this.#tag(tag);
    for (const member of members) this.#write(member);
    this.#tag(end);
    this.#writer.varint(members.length);
  }

  #view(value: ArrayBufferView): void {
    const [typeTag] =
      [...VIEW_KINDS].find(([, { viewClass }]) => isInstanceOf(value, viewClass, viewClass.name)) ??
        throwUnserializable(value);
    // Copy a Node `Buffer`, because its backing `ArrayBuffer` is a pool that also holds unrelated data.
    const { buffer, byteOffset, byteLength } = "readUInt8" in value
      ? new Uint8Array(new Uint8Array(value.buffer, value.byteOffset, value.byteLength))
      : value;
    // A view is written after its buffer, and gets the next object ID.
    this.#object(buffer);
    this.#ids.set(value, this.#ids.size);
    this.#tag(TAG.arrayBufferView);
    const flags = "resizable" in buffer && buffer.resizable ? VIEW_FLAG.isResizable : 0;
    this.#writer.varint(typeTag).varint(byteOffset).varint(byteLength).varint(flags);
  }

  #regExp(value: RegExp): void {
    this.#tag(TAG.regExp);
    this.#string(value.source);
    let bits = 0;
    for (const flag of value.flags) bits |= 1 << REG_EXP_FLAGS.indexOf(flag);
    this.#writer.varint(bits);
  }

  #error(value: Error): void {
    this.#tag(TAG.error);
    for (const [typeTag, kind] of ERROR_KINDS) if (value.name === kind.name) this.#tag(typeTag);
    if (Object.hasOwn(value, "message")) {
      this.#tag(ERROR_TAG.message);
      this.#string(String(value.message));
    }
    if (typeof value.stack === "string") {
      this.#tag(ERROR_TAG.stack);
      this.#string(value.stack);
    }
    if (Object.hasOwn(value, "cause")) {
      this.#tag(ERROR_TAG.cause);
      this.#write(value.cause);
    }
    this.#tag(ERROR_TAG.end);
  }
}

/** Like `instanceof`, but also matches built-ins from other realms by their `toStringTag`. */
function isInstanceOf<T>(value: unknown, { prototype }: { readonly prototype: T }, tag: string): value is T {
  return Object.prototype.isPrototypeOf.call(prototype, value as object) ||
    Object.prototype.toString.call(value) === `[object ${tag}]`;
}

function throwUnserializable(value: unknown): never {
  throw new TypeError(`Value is not serializable: it contains ${describeType(value)}`);
}

const HEADER = Uint8Array.of(TAG.version, V8_VERSION);
const INITIAL_BUFFER_BYTES = 256;
