// SPDX-License-Identifier: Apache-2.0
// Makes results safe for `JSON.stringify()`: converts bigints to strings, bytes to hex, and maps to objects.

import { hex } from "./hex.ts";

/** Converts each field with {@linkcode toJsonValue}, omitting undefined ones. */
export function toJsonObject(fields: object): Record<string, unknown> {
  const json: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fields)) {
    if (value !== undefined) json[name] = toJsonValue(value);
  }
  return json;
}

/** Converts a value to a JSON-compatible one. */
export function toJsonValue(value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null) return value;
  // Takes precedence over `Buffer.toJSON()`.
  if (value instanceof Uint8Array) return hex(value);
  if ("toJSON" in value && typeof value.toJSON === "function") return value.toJSON();
  if (value instanceof Map) return toJsonObject(Object.fromEntries(value));
  if (value instanceof Error) return { name: value.name, message: value.message };
  return Array.isArray(value) ? value.map(toJsonValue) : toJsonObject(value);
}

/**
 * Adds a non-enumerable `toJSON()`, which comparison, cloning and printing ignore (except printing in Bun).
 */
export function attachToJson<T extends object>(result: T): T {
  return Object.defineProperty(result, "toJSON", { value: toJsonMethod });
}

/**
 * Applies {@linkcode attachToJson} recursively where needed, so that nested objects can be serialized separately.
 */
export function attachToJsonDeep<T>(result: T): T {
  if (typeof result !== "object" || result === null) return result;
  if (!Array.isArray(result) && Object.getPrototypeOf(result) !== Object.prototype) return result;
  const children = Object.values(result);
  for (const child of children) attachToJsonDeep(child);
  return children.some(needsJsonConversion) ? attachToJson(result) : result;
}

/** Whether `JSON.stringify()` would throw for the value or lose its content. */
function needsJsonConversion(value: unknown): boolean {
  return typeof value === "bigint" || value instanceof Uint8Array || value instanceof Map ||
    value instanceof Error;
}

function toJsonMethod(this: object): unknown {
  return Array.isArray(this) ? this.map(toJsonValue) : toJsonObject(this);
}
