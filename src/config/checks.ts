// SPDX-License-Identifier: Apache-2.0
// Option validation. A wrong type is a `TypeError` and a wrong value a `RangeError`; the message names the
// option, the actual value and the expected one.

import { describeType } from "../bytes/utf8.ts";
import type { ApiVersionInput, CallOptions } from "../types.ts";

/** The options that every call has. */
export const CALL_OPTION_NAMES: ReadonlySet<string> = new Set(["signal", "timeoutMs"]);

// The maximum number of option names listed in an error message.
const MAX_LISTED_NAMES = 8;

export interface NumberRule {
  readonly min: number;
  readonly max: number;
  /** Rejects fractions. */
  readonly isWhole?: boolean | undefined;
}

/**
 * Returns the field names of an interface for {@linkcode checkNames}. Omitting a field is a compile error.
 */
export function optionNames<T extends object>(
  names: { readonly [N in keyof T]-?: true },
): ReadonlySet<string> {
  return new Set(Object.keys(names));
}

/** Rejects unknown fields, and suggests the closest known name. */
export function checkNames(description: string, options: object, knownNames: ReadonlySet<string>): void {
  if (options === null || typeof options !== "object" || Array.isArray(options)) {
    throw new TypeError(`Cannot use ${describeType(options)} as ${description}: expected an object`);
  }
  for (const name of Object.keys(options)) {
    if (knownNames.has(name)) continue;
    const suggestion = closestName(name, knownNames);
    const names = Array.from(knownNames, (knownName) => `"${knownName}"`).join(", ");
    const expectedHint = knownNames.size <= MAX_LISTED_NAMES ? `, expected ${names}` : "";
    const hint = suggestion === undefined ? expectedHint : `, did you mean "${suggestion}"`;
    throw new TypeError(`Cannot use ${description}: unknown option "${name}"${hint}`);
  }
}

/** Rejects unknown call options. By default only `signal` and `timeoutMs` are known. */
export function checkCallOptions(
  options: object | undefined,
  knownNames: ReadonlySet<string> = CALL_OPTION_NAMES,
): void {
  if (options !== undefined) checkNames("the options of the call", options, knownNames);
}

/** Validates `signal` and `timeoutMs` eagerly, for calls that start later. */
export function checkSignalAndTimeout({ signal, timeoutMs }: CallOptions): void {
  checkSignal(signal);
  if (timeoutMs !== undefined) checkTimeout("timeoutMs", timeoutMs);
}

/** Returns `table[value]`; throws if there is no such key. */
export function checkOneOf<T>(name: string, value: string, table: Readonly<Record<string, T>>): T {
  if (typeof value !== "string") {
    throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected a string`);
  }
  if (!Object.hasOwn(table, value)) {
    const expected = Object.keys(table).map((key) => `"${key}"`).join(", ");
    throw new RangeError(`Cannot use "${value}" as "${name}": expected one of ${expected}`);
  }
  return table[value] as T;
}

/** Normalizes the API version; the default is V1. */
export function checkApiVersion(value: unknown): "v1" | "v1ttl" | "v2" {
  if (value === undefined) return "v1";
  const isStringOrNumber = typeof value === "string" || typeof value === "number";
  if (isStringOrNumber && Object.hasOwn(API_VERSIONS, value)) return API_VERSIONS[value as ApiVersionInput];
  const displayValue = typeof value === "string"
    ? `"${value}"`
    : isStringOrNumber
    ? String(value)
    : describeType(value);
  const message = `Cannot use ${displayValue} as "apiVersion": expected 1, "v1ttl" or 2`;
  throw isStringOrNumber ? new RangeError(message) : new TypeError(message);
}

export function checkNumber(name: string, value: unknown, rule: NumberRule): number {
  if (typeof value !== "number") {
    throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected a number`);
  }
  const isWhole = rule.isWhole === true;
  // The condition is negated so that NaN is rejected.
  if (!(value >= rule.min && value <= rule.max) || (isWhole && !Number.isInteger(value))) {
    const kind = isWhole ? "a whole number" : "a number";
    const range = rule.max === Infinity || rule.max === Number.MAX_SAFE_INTEGER
      ? `of at least ${rule.min}`
      : `from ${rule.min} to ${rule.max}`;
    throw new RangeError(`Cannot use ${value} as "${name}": expected ${kind} ${range}`);
  }
  return value;
}

/** Validates a positive, finite number of milliseconds. */
export function checkTimeout(name: string, value: unknown): number {
  if (typeof value !== "number") {
    throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected a number of milliseconds`);
  }
  if (!(value > 0 && value < Infinity)) {
    throw new RangeError(
      `Cannot use ${value} as "${name}": expected a positive, finite number of milliseconds`,
    );
  }
  return value;
}

export function checkBoolean(name: string, value: unknown): boolean {
  if (typeof value === "boolean") return value;
  throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected a boolean`);
}

/** Converts store labels to a map; empty if undefined. */
export function checkLabels(name: string, labels: unknown): ReadonlyMap<string, string> {
  if (labels === undefined) return new Map();
  const entries = checkEntries(name, labels);
  for (const [key, value] of entries) {
    if (typeof value === "string") continue;
    throw new TypeError(`Cannot use ${describeType(value)} as "${name}.${key}": expected a string`);
  }
  return new Map(entries as [string, string][]);
}

/** Returns the entries of an object or a `Map`, including a `Map` from another realm. */
export function checkEntries(name: string, value: unknown): [string, unknown][] {
  const isMap = Object.prototype.toString.call(value) === "[object Map]";
  if (isMap) return [...value as Map<string, unknown>];
  if (typeof value === "object" && value !== null && !(Symbol.iterator in value)) {
    return Object.entries(value);
  }
  throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected an object or a Map`);
}

export function checkString(name: string, value: string | undefined): string | undefined {
  if (value === undefined || typeof value === "string") return value;
  throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected a string`);
}

/** Accepts a function or undefined. */
export function checkFunction(name: string, value: unknown): void {
  if (value === undefined || typeof value === "function") return;
  throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected a function`);
}

/** Accepts an `AbortSignal` or undefined. */
export function checkSignal(value: unknown): void {
  if (value === undefined) return;
  // A structural check, so that signals from other realms and polyfills pass.
  if (typeof value === "object" && value !== null && "aborted" in value && "addEventListener" in value) {
    return;
  }
  throw new TypeError(`Cannot use ${describeType(value)} as "signal": expected an AbortSignal`);
}

/** Accepts an object with all of the methods, or undefined. */
export function checkMethods(name: string, value: unknown, methods: readonly string[]): void {
  if (value === undefined) return;
  for (const method of methods) {
    const hasMethod = typeof value === "object" && value !== null && method in value &&
      typeof (value as Record<string, unknown>)[method] === "function";
    if (!hasMethod) {
      const hint = typeof value === "function" ? "; did you mean to call it?" : "";
      throw new TypeError(
        `Cannot use ${describeType(value)} as "${name}": expected an object with a method "${method}"${hint}`,
      );
    }
  }
}

/** Returns the closest known name, if it is close enough to be a typo. */
export function closestName(name: string, knownNames: ReadonlySet<string>): string | undefined {
  let best: string | undefined;
  let bestDistance = Math.max(2, Math.floor(name.length / 3)) + 1;
  for (const candidate of knownNames) {
    const distance = editDistance(name.toLowerCase(), candidate.toLowerCase());
    if (distance < bestDistance) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best;
}

/** The Levenshtein distance. */
function editDistance(a: string, b: string): number {
  let previous = Array.from({ length: b.length + 1 }, (_, index) => index);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const substitutionCost = (previous[j - 1] ?? 0) + (a[i - 1] === b[j - 1] ? 0 : 1);
      row.push(Math.min(substitutionCost, (previous[j] ?? 0) + 1, (row[j - 1] ?? 0) + 1));
    }
    previous = row;
  }
  return previous[b.length] ?? 0;
}

const API_VERSIONS = { 1: "v1", 2: "v2", v1: "v1", v1ttl: "v1ttl", v2: "v2" } as const satisfies Record<
  ApiVersionInput,
  string
>;

/** Rejects a value that PD cannot have issued as a timestamp. */
export function assertValidTs(name: string, ts: bigint): void {
  if (ts > 0n && ts < FIRST_RESERVED_TS) return;
  throw new RangeError(`Cannot use ${ts} as "${name}": expected a timestamp of the cluster`);
}

/** Values at or above this are not TSO timestamps; stores treat them as sentinels. */
export const FIRST_RESERVED_TS = 0x7fff_ffff_ffff_ffffn;
