// SPDX-License-Identifier: Apache-2.0
// The limits of Deno KV, except those listed in docs/integrations/deno-kv.md. TiKV would accept more.

import type { AtomicWrite, ReadRange } from "./request.ts";

export function checkRead(ranges: readonly ReadRange[]): void {
  checkLimit(ranges.length, MAX_RANGES, "Too many ranges");
  let entries = 0;
  for (const { start, end, limit } of ranges) {
    if (!(Number.isInteger(limit) && limit > 0)) {
      throw new TypeError(`Limit must be a positive integer: received ${limit}`);
    }
    checkReadKey(start);
    checkReadKey(end);
    entries += limit;
  }
  checkLimit(entries, MAX_ENTRIES, "Too many entries");
}

/** Rejects a write that is too large for a KV Connect server, and returns its size in bytes. */
export function checkWrite({ checks, mutations, enqueues }: AtomicWrite): number {
  checkLimit(checks.length, MAX_CHECKS, "Too many checks");
  checkLimit(mutations.length + enqueues.length, MAX_MUTATIONS, "Too many mutations");
  let total = 0;
  for (const { key } of checks) total += checkWriteKey(key.length);
  for (const mutation of mutations) {
    const isVersionstamped = mutation.type === "set" && mutation.isVersionstamped === true;
    // Count the versionstamp suffix, or the key could be too long to read.
    checkWriteKey(mutation.key.length + (isVersionstamped ? VERSIONSTAMP_SUFFIX_BYTES : 0));
    total += mutation.key.length + ("value" in mutation ? checkValueSize(mutation.value.data.length) : 0);
  }
  for (const { payload, keysIfUndelivered, backoffMs = [] } of enqueues) {
    total += checkValueSize(payload.length) + 4 * backoffMs.length;
    for (const key of keysIfUndelivered) total += checkWriteKey(key.length);
  }
  return checkLimit(total, MAX_WRITE_BYTES, "Total mutation size too large", " bytes");
}

export function checkValueSize(bytes: number): number {
  return checkLimit(bytes, MAX_VALUE_BYTES, "Value too large", " bytes");
}

export function checkWatch(keys: readonly Uint8Array[]): void {
  checkLimit(keys.length, MAX_WATCHED_KEYS, "Too many keys");
  keys.forEach(checkReadKey);
}

/** Rejects a delay or backoff schedule that is out of range. */
export function checkSchedule(delayMs: number, backoffMs: readonly number[] = []): void {
  const isInRange = (ms: number, max: number): boolean => typeof ms === "number" && ms >= 0 && ms <= max;
  if (!isInRange(delayMs, MAX_DELAY_MS)) {
    throw new TypeError(`Delay must be between 0 ms and 30 days: received ${delayMs}`);
  }
  if (backoffMs.length > MAX_BACKOFFS || !backoffMs.every((ms) => isInRange(ms, MAX_BACKOFF_MS))) {
    throw new TypeError(
      `Invalid backoffSchedule: expected at most ${MAX_BACKOFFS} intervals, each between 0 ms and 1 hour`,
    );
  }
}

function checkReadKey(key: Uint8Array): void {
  checkLimit(key.length, MAX_KEY_BYTES + 1, "Key too large for read", " bytes");
}

function checkWriteKey(bytes: number): number {
  return checkLimit(bytes, MAX_KEY_BYTES, "Key too large for write", " bytes");
}

function checkLimit(actual: number, max: number, condition: string, unit: string = ""): number {
  if (actual <= max) return actual;
  throw new TypeError(`${condition} (max ${max}${unit}): received ${actual}`);
}

const MAX_ENTRIES = 1_000;
const MAX_DELAY_MS = 30 * 86_400_000;
const MAX_KEY_BYTES = 2_048;
/** 20 hex digits, a type code and a terminator. */
const VERSIONSTAMP_SUFFIX_BYTES = 22;
const MAX_VALUE_BYTES = 65_536;
const MAX_RANGES = 10;
// The limit of Deno's built-in database; the reference KV Connect server allows 10.
const MAX_CHECKS = 100;
const MAX_MUTATIONS = 1_000;
const MAX_WRITE_BYTES = 819_200;
const MAX_WATCHED_KEYS = 10;
// Deno allows 5.
const MAX_BACKOFFS = 10;
const MAX_BACKOFF_MS = 3_600_000;
