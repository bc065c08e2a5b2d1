// SPDX-License-Identifier: Apache-2.0

import { equalBytes } from "../bytes/compare.ts";
import type { Codec } from "./codec.ts";

/** Whether a value would be stored as `payload`, apart from the order of its objects' fields. */
export function isStoredAs(format: Codec<unknown>, value: unknown, payload: Uint8Array): boolean {
  const encoded = format.encode(value);
  if (equalBytes(encoded, payload)) return true;
  const sorted = (bytes: Uint8Array): Uint8Array => format.encode(sortFields(format.decode(bytes)));
  return equalBytes(sorted(encoded), sorted(payload));
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === "[object Object]";
}

/** Sorts in place, which preserves shared and circular references. */
function sortFields(root: unknown): unknown {
  const values = new Set([root]);
  for (const value of values) {
    if (isPlainObject(value)) {
      for (const name of Object.keys(value).sort()) {
        const field = Object.getOwnPropertyDescriptor(value, name) as PropertyDescriptor;
        delete value[name];
        Object.defineProperty(value, name, field);
        values.add(field.value);
      }
    } else if (value instanceof Map) value.forEach((item, key) => values.add(key).add(item));
    else if (value instanceof Set || Array.isArray(value)) value.forEach((item) => values.add(item));
  }
  return root;
}
