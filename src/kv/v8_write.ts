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
  readonly #blobs = new Map<ArrayBuffer, { readonly blob: Blob; offset: number }>();

  finish(value: unknown, blobReads: Promise<void>[] | undefined): Uint8Array {
    this.#writer.raw(HEADER);
    this.#write(value);
    const bytes = this.#writer.finish();
    for (const [{ byteLength }, { blob, offset }] of this.#blobs) {
      if (blobReads === undefined) throwUnserializable(blob);
      const read = blob.arrayBuffer().then((contents) => {
        if (contents.byteLength !== byteLength) {
          throw new TypeError("The blob changed size while it was read");
        }
        bytes.set(new Uint8Array(contents), offset);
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
        return this.#writeTag(TAG.undefined);
      case "boolean":
        return this.#writeTag(value ? TAG.true : TAG.false);
      case "number":
        return this.#writeNumber(value);
      case "bigint":
        return this.#writeBigInt(TAG.bigInt, value);
      case "string":
        return this.#writeString(value);
      case "object":
        return value === null ? this.#writeTag(TAG.null) : this.#writeObject(value);
      default:
        throwUnserializable(value);
    }
  }

  #writeTag(tag: number): void {
    this.#writer.varint(tag);
  }

  #writeNumber(value: number): void {
    if (!Object.is(value | 0, value)) return this.#writeDouble(TAG.double, value);
    this.#writeTag(TAG.int32);
    this.#writer.varint(((value << 1) ^ (value >> 31)) >>> 0);
  }

  #writeDouble(tag: number, value: number): void {
    this.#writeTag(tag);
    this.#writer.double(value);
  }

  #writeBigInt(tag: number, value: bigint): void {
    const words: bigint[] = [];
    // Splitting hex digits is ten times faster than shifting a large bigint.
    const digits = value === 0n ? "" : value.toString(16).replace("-", "");
    for (let end = digits.length; end > 0; end -= 16) {
      words.push(BigInt(`0x${digits.slice(Math.max(end - 16, 0), end)}`));
    }
    this.#writeTag(tag);
    this.#writer.varint(words.length * 16 + (value < 0n ? 1 : 0));
    for (const word of words) this.#writer.fixed64(word);
  }

  #writeString(value: string): void {
    if (/^[\0-\xff]*$/.test(value)) {
      const bytes = new Uint8Array(value.length);
      for (let i = 0; i < bytes.length; i++) bytes[i] = value.charCodeAt(i);
      this.#writeTag(TAG.oneByteString);
      this.#writer.bytes(bytes);
      return;
    }
    const codeUnits = new DataView(new ArrayBuffer(value.length * 2));
    for (let i = 0; i < value.length; i++) codeUnits.setUint16(i * 2, value.charCodeAt(i), true);
    // V8 reads two-byte strings in place, so they must be aligned.
    const lengthBytes = Math.ceil((32 - Math.clz32(codeUnits.byteLength)) / 7);
    if ((this.#writer.length + 1 + lengthBytes) % 2 === 1) this.#writeTag(TAG.padding);
    this.#writeTag(TAG.twoByteString);
    this.#writer.bytes(new Uint8Array(codeUnits.buffer));
  }

  #writeObject(value: object): void {
    const objectId = this.#ids.get(value);
    if (objectId !== undefined) {
      this.#writeTag(TAG.reference);
      this.#writer.varint(objectId);
      return;
    }
    if (ArrayBuffer.isView(value)) return this.#writeView(value);
    this.#ids.set(value, this.#ids.size);
    if (Array.isArray(value)) return this.#writeArray(value);
    const prototype = Object.getPrototypeOf(value);
    if (prototype === Object.prototype || prototype === null) return this.#writeRecord(value);
    const hostRecord = toHostRecord(value, (blob) => {
      const placeholder = new ArrayBuffer(checkValueSize(blob.size));
      this.#blobs.set(placeholder, { blob, offset: 0 });
      return placeholder;
    });
    if (hostRecord === undefined) return this.#writeInstance(value);
    this.#writeTag(hostRecord.type === "InlineBlob" ? TAG.inlineBlob : TAG.hostObject);
    this.#writer.varint(DENO_HOST_OBJECT);
    this.#writeObject(hostRecord);
  }

  #writeInstance(value: object): void {
    if (isInstanceOf(value, ArrayBuffer, "ArrayBuffer")) this.#buffer(value);
    else if (isInstanceOf(value, Date, "Date")) this.#writeDouble(TAG.date, value.getTime());
    else if (isInstanceOf(value, Map, "Map")) this.#writeMembers(TAG.map, TAG.endMap, [...value].flat(1));
    else if (isInstanceOf(value, Set, "Set")) this.#writeMembers(TAG.set, TAG.endSet, [...value]);
    else if (isInstanceOf(value, RegExp, "RegExp")) this.#writeRegExp(value);
    else if (isInstanceOf(value, Error, "Error")) this.#error(value);
    else if (isInstanceOf(value, Boolean, "Boolean")) {
      this.#writeTag(value.valueOf() ? TAG.trueObject : TAG.falseObject);
    } else if (isInstanceOf(value, Number, "Number")) this.#writeDouble(TAG.numberObject, value.valueOf());
    else if (isInstanceOf(value, BigInt, "BigInt")) this.#writeBigInt(TAG.bigIntObject, value.valueOf());
    else if (isInstanceOf(value, String, "String")) {
      this.#writeTag(TAG.stringObject);
      this.#writeString(value.valueOf());
    } else if (isOpaque(value)) throwUnserializable(value);
    else this.#writeRecord(value);
  }

  #writeRecord(value: object): void {
    this.#writeTag(TAG.object);
    const count = this.#writeProperties(value, Object.keys(value));
    this.#writeTag(TAG.endObject);
    this.#writer.varint(count);
  }

  #buffer(value: ArrayBuffer): void {
    const contents = new Uint8Array(value);
    this.#writeTag(value.resizable ? TAG.resizableArrayBuffer : TAG.arrayBuffer);
    this.#writer.varint(contents.length);
    if (value.resizable) this.#writer.varint(value.maxByteLength);
    const blobSlot = this.#blobs.get(value);
    if (blobSlot !== undefined) blobSlot.offset = this.#writer.length;
    this.#writer.raw(contents);
  }

  #writeArray(value: readonly unknown[]): void {
    const keys = Object.keys(value);
    // A dense array is written as its elements, followed by its other properties.
    const isDense = keys.length >= value.length &&
      (value.length === 0 || keys[value.length - 1] === `${value.length - 1}`);
    this.#writeTag(isDense ? TAG.denseArray : TAG.sparseArray);
    this.#writer.varint(value.length);
    if (isDense) { for (const item of value) this.#write(item); }
    const count = this.#writeProperties(value, isDense ? keys.slice(value.length) : keys);
    this.#writeTag(isDense ? TAG.endDenseArray : TAG.endSparseArray);
    this.#writer.varint(count).varint(value.length);
  }

  #writeProperties(value: object, keys: readonly string[]): number {
    for (const key of keys) {
      const index = Number(key);
      if (index >>> 0 === index && String(index) === key) this.#writeNumber(index);
      else this.#writeString(key);
      this.#write(value[key as keyof typeof value]);
    }
    return keys.length;
  }

  #writeMembers(tag: number, end: number, members: readonly unknown[]): void {
    this.#writeTag(tag);
    for (const member of members) this.#write(member);
    this.#writeTag(end);
    this.#writer.varint(members.length);
  }

  #writeView(value: ArrayBufferView): void {
    const [typeTag] =
      [...VIEW_KINDS].find(([, { viewClass }]) => isInstanceOf(value, viewClass, viewClass.name)) ??
        throwUnserializable(value);
    // Copy a Node `Buffer`, because its backing `ArrayBuffer` is a pool that also holds unrelated data.
    const { buffer, byteOffset, byteLength } = "readUInt8" in value
      ? new Uint8Array(new Uint8Array(value.buffer, value.byteOffset, value.byteLength))
      : value;
    // A view is written after its buffer, and gets the next object ID.
    this.#writeObject(buffer);
    this.#ids.set(value, this.#ids.size);
    this.#writeTag(TAG.arrayBufferView);
    const flags = "resizable" in buffer && buffer.resizable ? VIEW_FLAG.isResizable : 0;
    this.#writer.varint(typeTag).varint(byteOffset).varint(byteLength).varint(flags);
  }

  #writeRegExp(value: RegExp): void {
    this.#writeTag(TAG.regExp);
    this.#writeString(value.source);
    let bits = 0;
    for (const flag of value.flags) bits |= 1 << REG_EXP_FLAGS.indexOf(flag);
    this.#writer.varint(bits);
  }

  #error(value: Error): void {
    this.#writeTag(TAG.error);
    for (const [typeTag, kind] of ERROR_KINDS) if (value.name === kind.name) this.#writeTag(typeTag);
    if (Object.hasOwn(value, "message")) {
      this.#writeTag(ERROR_TAG.message);
      this.#writeString(String(value.message));
    }
    if (typeof value.stack === "string") {
      this.#writeTag(ERROR_TAG.stack);
      this.#writeString(value.stack);
    }
    if (Object.hasOwn(value, "cause")) {
      this.#writeTag(ERROR_TAG.cause);
      this.#write(value.cause);
    }
    this.#writeTag(ERROR_TAG.end);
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
