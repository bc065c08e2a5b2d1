// SPDX-License-Identifier: Apache-2.0
// Serializes web platform objects (V8 host objects). Deno stores each as a plain record with a `type`.

import { loadBuiltin } from "../async/runtime.ts";
import { TikvError } from "../errors.ts";

/** The stored form of a platform object. */
export type HostRecord =
  | { type: "DOMException"; message: string; name: string; stack: string | undefined }
  | {
    type: "CryptoKey";
    keyType: string;
    extractable: boolean;
    usages: readonly string[];
    algorithm: object;
    keyData: { type: string; data: Uint8Array };
  }
  // Deno's "Blob" and "File" records store a handle into the writer's memory; this record stores the
  // contents.
  | {
    type: "InlineBlob";
    mimeType: string;
    file?: { name: string; lastModified: number };
    data: ArrayBuffer;
  };

interface NodeCrypto {
  readonly KeyObject: { from(key: CryptoKey): { export(): Uint8Array } };
  createSecretKey(
    data: Uint8Array,
  ): { toCryptoKey?(algorithm: object, extractable: boolean, usages: readonly string[]): CryptoKey };
}

/**
 * Converts a platform object to its stored form; undefined for any other object. `reserve` allocates the
 * buffer for a blob's contents.
 */
export function toHostRecord(value: object, reserve: (blob: Blob) => ArrayBuffer): HostRecord | undefined {
  if (value instanceof DOMException) {
    return { type: "DOMException", message: value.message, name: value.name, stack: value.stack };
  }
  if (value instanceof Blob) {
    const file = value instanceof File && { file: { name: value.name, lastModified: value.lastModified } };
    return { type: "InlineBlob", mimeType: value.type, ...file, data: reserve(value) };
  }
  if (Object.prototype.toString.call(value) !== "[object CryptoKey]") return undefined;
  const { type, extractable, usages, algorithm } = value as CryptoKey;
  const keys = loadBuiltin<NodeCrypto>("node:crypto")?.KeyObject;
  if (type !== "secret" || !extractable || keys === undefined) {
    throw new TypeError(
      "Only an extractable secret CryptoKey can be stored: store the result of crypto.subtle.exportKey() instead",
    );
  }
  const keyData = { type, data: new Uint8Array(keys.from(value as CryptoKey).export()) };
  return { type: "CryptoKey", keyType: type, extractable, usages, algorithm, keyData };
}

/** Restores a platform object from its stored form. */
export function fromHostRecord(record: HostRecord): object {
  if (record.type === "DOMException") {
    const stack = { value: record.stack, writable: true, configurable: true };
    return Object.defineProperty(new DOMException(record.message, record.name), "stack", stack);
  }
  if (record.type === "InlineBlob") {
    const { data, mimeType: type, file } = record;
    if (file === undefined) return new Blob([data], { type });
    return new File([data], file.name, { type, lastModified: file.lastModified });
  }
  if (record.type === "CryptoKey" && record.keyType === "secret") {
    const key = loadBuiltin<NodeCrypto>("node:crypto")?.createSecretKey?.(record.keyData.data)
      .toCryptoKey?.(record.algorithm, record.extractable, record.usages);
    if (key !== undefined) return key;
  }
  const reason = ["Blob", "File"].includes(record.type)
    ? "Deno stored a handle into its own memory instead of the contents"
    : "only Deno.openKv() can restore it";
  throw new TikvError("codec", `Stored ${record.type} is unreadable: ${reason}`);
}

/** Whether an object keeps its state in the engine or runtime, so that storing its properties would lose it. */
export function isOpaque(value: object): boolean {
  const hasFields = Object.keys(value).length > 0;
  let prototype: object | null = Object.getPrototypeOf(value);
  while (prototype !== null && Object.getPrototypeOf(prototype) !== null) {
    // ECMAScript and Web IDL classes have a read-only `toStringTag` and are non-enumerable globals.
    const hasTag = Object.getOwnPropertyDescriptor(prototype, Symbol.toStringTag)?.writable === false;
    const name = prototype.constructor?.name;
    const isGlobal = Reflect.get(globalThis, name)?.prototype === prototype;
    if (isGlobal && (hasTag || !Object.prototype.propertyIsEnumerable.call(globalThis, name))) return true;
    // A user's class is stored by its fields, even if it extends EventTarget, for example.
    if (hasFields) return false;
    if (hasTag) return true;
    prototype = Object.getPrototypeOf(prototype);
  }
  return false;
}
