// SPDX-License-Identifier: Apache-2.0

import { hex } from "../bytes/hex.ts";
import { utf8Decode } from "../bytes/utf8.ts";
import { ProtoReader } from "../bytes/reader.ts";
import { TikvError } from "../errors.ts";
import { fromHostRecord, type HostRecord } from "./v8_host.ts";
import {
  DENO_HOST_OBJECT,
  ERROR_KINDS,
  ERROR_TAG,
  NEWEST_V8_VERSION,
  NODE_VIEWS,
  REG_EXP_FLAGS,
  TAG,
  VIEW_FLAG,
  VIEW_KINDS,
} from "./v8_tags.ts";

/** Deserializes a value in V8's format. Corrupt or unsupported input is a `codec` error. */
export function decodeV8(bytes: Uint8Array): unknown {
  try {
    return new V8Reader(bytes).value();
  } catch (error) {
    if (TikvError.is(error) && error.kind === "codec") throw error;
    throw decodeError("it is damaged", error);
  }
}

class V8Reader {
  readonly #bytes: Uint8Array;
  readonly #reader: ProtoReader;
  readonly #objects: unknown[] = [];
  #version = 0;

  constructor(bytes: Uint8Array) {
    // Use a plain `Uint8Array`, because `Buffer.slice()` does not copy.
    this.#bytes = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#reader = new ProtoReader(bytes);
  }

  value(): unknown {
    if (this.#readByte() !== TAG.version) throw decodeError("it has no header");
    this.#version = this.#reader.varint32();
    if (this.#version < OLDEST_V8_VERSION || this.#version > NEWEST_V8_VERSION) {
      throw decodeError(
        `it has version ${this.#version} of the format, expected ${OLDEST_V8_VERSION} to ${NEWEST_V8_VERSION}`,
      );
    }
    return this.#read();
  }

  #read(): unknown {
    return this.#readTagged(this.#readTag());
  }

  #readTagged(tag: number): unknown {
    switch (tag) {
      case TAG.undefined:
      case TAG.hole:
        return undefined;
      case TAG.null:
        return null;
      case TAG.true:
        return true;
      case TAG.false:
        return false;
      case TAG.int32: {
        const bits = this.#reader.varint32();
        return (bits >>> 1) ^ -(bits & 1);
      }
      case TAG.uint32:
        return this.#reader.varint32();
      case TAG.double:
        return this.#reader.double();
      case TAG.bigInt:
        return this.#readBigInt();
      case TAG.utf8String:
        return utf8Decode(this.#reader.bytes());
      case TAG.oneByteString:
        return fromCharCodes(this.#reader.bytes());
      case TAG.twoByteString:
        return this.#readTwoByteString();
      case TAG.reference: {
        const referenced = this.#objects[this.#reader.varint32()];
        if (referenced === undefined) throw decodeError("it refers to an unknown object");
        return referenced instanceof ArrayBuffer ? this.#readView(referenced) : referenced;
      }
      default:
        return this.#readObject(tag);
    }
  }

  #readObject(tag: number): unknown {
    switch (tag) {
      case TAG.object: {
        const object = this.#registerObject({});
        this.#readProperties(object, TAG.endObject);
        this.#reader.varint32();
        return object;
      }
      case TAG.denseArray: {
        const array = this.#readArray();
        for (let i = 0; i < array.length; i++) {
          const itemTag = this.#readTag();
          if (itemTag === TAG.hole) delete array[i];
          else array[i] = this.#readTagged(itemTag);
        }
        return this.#endArray(array, TAG.endDenseArray);
      }
      case TAG.sparseArray:
        return this.#endArray(this.#readArray(), TAG.endSparseArray);
      case TAG.map: {
        const map = this.#registerObject(new Map<unknown, unknown>());
        for (let next = this.#readTag(); next !== TAG.endMap; next = this.#readTag()) {
          const key = this.#readTagged(next);
          map.set(key, this.#read());
        }
        this.#reader.varint32();
        return map;
      }
      case TAG.set: {
        const set = this.#registerObject(new Set<unknown>());
        for (let next = this.#readTag(); next !== TAG.endSet; next = this.#readTag()) {
          set.add(this.#readTagged(next));
        }
        this.#reader.varint32();
        return set;
      }
      case TAG.date:
        return this.#registerObject(new Date(this.#reader.double()));
      case TAG.trueObject:
      case TAG.falseObject:
        return this.#registerObject(Object(tag === TAG.trueObject));
      case TAG.numberObject:
        return this.#registerObject(Object(this.#reader.double()));
      case TAG.bigIntObject:
        return this.#registerObject(Object(this.#readBigInt()));
      case TAG.stringObject:
        return this.#registerObject(Object(this.#read()));
      case TAG.regExp: {
        const source = String(this.#read());
        const bits = this.#reader.varint32();
        return this.#registerObject(
          new RegExp(source, REG_EXP_FLAGS.filter((_, bit) => (bits >> bit & 1) === 1).join("")),
        );
      }
      case TAG.error:
        return this.#readError();
      case TAG.arrayBuffer:
        return this.#readBuffer(this.#reader.varint32());
      case TAG.resizableArrayBuffer: {
        const length = this.#reader.varint32();
        const maxByteLength = this.#reader.varint32();
        const contents = this.#readBytes(length);
        const buffer = new ArrayBuffer(length, { maxByteLength });
        new Uint8Array(buffer).set(contents);
        return this.#readView(this.#registerObject(buffer));
      }
      case TAG.hostObject:
      case TAG.inlineBlob:
        return this.#readHostObject();
      default:
        throw decodeError(`it has the unknown tag 0x${tag.toString(16)}`);
    }
  }

  #registerObject<T>(object: T): T {
    this.#objects.push(object);
    return object;
  }

  #readByte(): number {
    const byte = this.#bytes[this.#reader.pos];
    if (byte === undefined) throw decodeError("it ends too early");
    this.#reader.pos++;
    return byte;
  }

  #readTag(): number {
    let tag = this.#readByte();
    while (tag === TAG.padding) tag = this.#readByte();
    return tag;
  }

  #readBytes(length: number): Uint8Array {
    const index = this.#reader.pos;
    if (length > this.#bytes.length - index) throw decodeError("it ends too early");
    this.#reader.pos = index + length;
    return this.#bytes.subarray(index, index + length);
  }

  #readBigInt(): bigint {
    const bits = this.#reader.varint32();
    // Parse hex: assembling the largest bigint with shifts takes almost a second.
    const value = BigInt(`0x0${hex(this.#readBytes(bits >>> 1).slice().reverse())}`);
    return bits % 2 === 1 ? -value : value;
  }

  #readTwoByteString(): string {
    const bytes = this.#reader.bytes();
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    return fromCharCodes(
      Uint16Array.from({ length: bytes.length >> 1 }, (_, i) => view.getUint16(i * 2, true)),
    );
  }

  #readArray(): unknown[] {
    const length = this.#reader.varint32();
    // Keep the array sparse, so that a corrupt length cannot exhaust memory.
    const array: unknown[] = [];
    array.length = length;
    return this.#registerObject(array);
  }

  #endArray(array: unknown[], end: number): unknown[] {
    this.#readProperties(array, end);
    this.#reader.varint32();
    this.#reader.varint32();
    return array;
  }

  #readProperties(object: object, end: number): void {
    for (let next = this.#readTag(); next !== end; next = this.#readTag()) {
      const key = this.#readTagged(next);
      if (typeof key !== "string" && typeof key !== "number") throw decodeError("a property has no name");
      const value = this.#read();
      // Assigning to "__proto__" would set the prototype.
      Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
    }
  }

  #readBuffer(length: number): unknown {
    return this.#readView(this.#registerObject(this.#readBytes(length).slice().buffer));
  }

  /** Reads the view that may follow an `ArrayBuffer`. */
  #readView(buffer: ArrayBuffer): unknown {
    if (this.#bytes[this.#reader.pos] !== TAG.arrayBufferView) return buffer;
    this.#reader.pos++;
    const kind = VIEW_KINDS.get(this.#readByte());
    if (kind === undefined) throw decodeError("it has an array of an unknown kind");
    const offset = this.#reader.varint32();
    const length = this.#reader.varint32();
    const flags = this.#version >= VIEW_FLAGS_VERSION ? this.#reader.varint32() : 0;
    const tracksLength = buffer.resizable && (flags & VIEW_FLAG.tracksLength) !== 0;
    return this.#registerObject(
      new kind.viewClass(buffer, offset, tracksLength ? undefined : length / kind.elementBytes),
    );
  }

  #readHostObject(): unknown {
    const objectId = this.#objects.push(undefined) - 1;
    const index = this.#reader.varint32();
    if (index === DENO_HOST_OBJECT) {
      return this.#objects[objectId] = fromHostRecord(this.#read() as HostRecord);
    }
    const kind = VIEW_KINDS.get(NODE_VIEWS.charCodeAt(index));
    if (kind === undefined) throw decodeError("it has a host object of an unknown kind");
    return this.#objects[objectId] = new kind.viewClass(
      this.#readBytes(this.#reader.varint32()).slice().buffer,
      0,
    );
  }

  #readError(): Error {
    const index = this.#objects.length;
    this.#objects.push(undefined);
    let tag = this.#readByte();
    const errorClass = ERROR_KINDS.get(tag);
    if (errorClass !== undefined) tag = this.#readByte();
    const error = new (errorClass ?? Error)();
    Object.defineProperty(error, "stack", { value: undefined, writable: true, configurable: true });
    this.#objects[index] = error;
    for (; tag !== ERROR_TAG.end; tag = this.#readByte()) {
      const name = ERROR_FIELDS.get(tag);
      if (name === undefined) throw decodeError("it has an error with an unknown field");
      Object.defineProperty(error, name, { value: this.#read(), writable: true, configurable: true });
    }
    return error;
  }
}

function fromCharCodes(codeUnits: Uint8Array | Uint16Array): string {
  let text = "";
  // Engines limit the number of call arguments.
  for (let index = 0; index < codeUnits.length; index += 4_096) {
    text += String.fromCharCode(...codeUnits.subarray(index, index + 4_096));
  }
  return text;
}

function decodeError(reason: string, cause?: unknown): TikvError {
  return new TikvError("codec", `Stored value is unreadable: ${reason}`, { cause });
}

/** Older format versions predate Deno KV. */
const OLDEST_V8_VERSION = 13;
const VIEW_FLAGS_VERSION = 14;
const ERROR_FIELDS: ReadonlyMap<number, string> = new Map([
  [ERROR_TAG.message, "message"],
  [ERROR_TAG.cause, "cause"],
  [ERROR_TAG.stack, "stack"],
]);
