// SPDX-License-Identifier: Apache-2.0

import { describeType } from "../bytes/utf8.ts";
import { tuple, type TupleItem } from "../codec/tuple.ts";
import type { KvKey } from "./types.ts";

/** Encodes a key with the order-preserving tuple encoding. */
export function packKey(key: KvKey): Uint8Array {
  if (!Array.isArray(key)) throw new TypeError(`Key must be an array: received ${describeType(key)}`);
  return TUPLE_CODEC.encode(Array.from(key, toTupleItem));
}

/** Like {@linkcode packKey}, but rejects the empty key. */
export function packEntryKey(key: KvKey): Uint8Array {
  const packed = packKey(key);
  if (packed.length === 0) throw new TypeError("Key cannot be empty");
  return packed;
}

export function unpackKey(packed: Uint8Array): KvKey {
  return TUPLE_CODEC.decode(packed) as KvKey;
}

function toTupleItem(part: unknown): TupleItem {
  if (typeof part === "string") return part.toWellFormed();
  if (typeof part === "number" || typeof part === "boolean") return part;
  if (ArrayBuffer.isView(part)) return new Uint8Array(part.buffer, part.byteOffset, part.byteLength);
  if (typeof part === "bigint") {
    if (-BIGINT_BOUND < part && part < BIGINT_BOUND) return part;
    throw new TypeError("Invalid key part: a bigint must fit in 255 bytes");
  }
  throw new TypeError(
    `Invalid key part: expected a Uint8Array, string, number, bigint or boolean, received ${
      describeType(part)
    }`,
  );
}

const TUPLE_CODEC = tuple();
const BIGINT_BOUND = 1n << 255n * 8n;
