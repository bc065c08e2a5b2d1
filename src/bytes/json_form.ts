// SPDX-License-Identifier: Apache-2.0
// Makes results safe for `JSON.stringify()`: bigints become strings, bytes hex, and maps objects.

import { hex } from "./hex.ts";

/** Converts each field with {@linkcode jsonFormOf}, omitting undefined ones. */
export function jsonFieldsOf(fields: object): Record<string, unknown> {
  const form: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fields)) if (value !== undefined) form[name] = jsonFormOf(value);
  return form;
}

/** Converts a value to a JSON-compatible one. */
export function jsonFormOf(value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null) return value;
  // Takes precedence over `Buffer.toJSON()`.
  if (value instanceof Uint8Array) return hex(value);
  if ("toJSON" in value && typeof value.toJSON === "function") return value.toJSON();
  if (value instanceof Map) return jsonFieldsOf(Object.fromEntries(value));
  if (value instanceof Error) return { name: value.name, message: value.message };
  return Array.isArray(value) ? value.map(jsonFormOf) : jsonFieldsOf(value);
}

/**
 * Adds a non-enumerable `toJSON()`, which comparison, cloning and printing ignore (except printing in Bun).
 */
export function withJson<T extends object>(result: T): T {
  return Object.defineProperty(result, "toJSON", { value: ownJsonForm });
}

/**
 * Applies {@linkcode withJson} recursively where needed, so that nested objects can be serialized separately.
 */
export function withJsonWithin<T>(result: T): T {
  if (typeof result !== "object" || result === null) return result;
  if (!Array.isArray(result) && Object.getPrototypeOf(result) !== Object.prototype) return result;
  const parts = Object.values(result);
  for (const part of parts) withJsonWithin(part);
  return parts.some(hasNoJson) ? withJson(result) : result;
}

/** Whether `JSON.stringify()` would throw for the value or lose its content. */
function hasNoJson(value: unknown): boolean {
  return typeof value === "bigint" || value instanceof Uint8Array || value instanceof Map ||
    value instanceof Error;
}

function ownJsonForm(this: object): unknown {
  return Array.isArray(this) ? this.map(jsonFormOf) : jsonFieldsOf(this);
}
