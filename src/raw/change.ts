// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { copyBytes } from "../bytes/concat.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import { getValue, swapValue } from "./point.ts";
import { assertEntrySize, type RawScope } from "./scope.ts";

/** A read-modify-write of one key. */
export interface ValueChange {
  readonly key: Uint8Array;
  /** In seconds; 0 means no expiry. */
  readonly ttl: bigint;
  /** Returns the new value, or undefined to leave the key unchanged. Called once per attempt. */
  readonly change: (current: Uint8Array | undefined) => Promise<Uint8Array | undefined>;
}

/** Runs a compare-and-swap loop until it succeeds, and returns the resulting value. */
export async function changeValue(
  scope: RawScope,
  { key, ttl, change }: ValueChange,
  operation: Operation,
): Promise<Uint8Array | undefined> {
  let current = await getValue(scope, key, operation);
  // Closing the client must also abort a callback that never settles.
  const deadline = operation.deadline.withSignal(scope.session.closing);
  for (let failures = 0;; failures++) {
    // Pass a copy: the callback may mutate it, and `current` is the expected value of the swap.
    const changing = change(current === undefined ? undefined : copyBytes(current));
    const value = await deadline.race(changing, "run the update callback");
    if (value === undefined) return current;
    assertEntrySize(scope, key, value);
    // Throws `undetermined` if the response is lost, because a retry could apply the change twice.
    const { isSwapped, previous } = await swapValue(scope, { key, expect: current, value, ttl }, operation);
    if (isSwapped) return value;
    current = previous;
    await backOff(scope, failures, operation);
  }
}

/** Resets a key's TTL. Returns whether the key exists. */
export async function touchValue(
  scope: RawScope,
  { key, ttl }: { readonly key: Uint8Array; readonly ttl: bigint },
  operation: Operation,
): Promise<boolean> {
  let current = await getValue(scope, key, operation);
  for (let failures = 0; current !== undefined; failures++) {
    const swap = { key, expect: current, value: current, ttl, command: IDEMPOTENT_SWAP };
    const { isSwapped, previous } = await swapValue(scope, swap, operation);
    if (isSwapped) return true;
    current = previous;
    await backOff(scope, failures, operation);
  }
  return false;
}

/** The first retries skip backoff: a failed swap means that another writer made progress. */
async function backOff(
  { session }: RawScope,
  failures: number,
  { deadline, environment }: Operation,
): Promise<void> {
  if (failures < RETRIES_WITHOUT_BACKOFF) return;
  const maxMs = Math.min(MAX_BACKOFF_MS, 2 ** (failures - RETRIES_WITHOUT_BACKOFF + 1));
  const backoffMs = environment.random.next() * maxMs;
  await deadline.withSignal(session.closing).sleep(
    backoffMs,
    "update the value: every attempt conflicted with a concurrent write",
  );
}

// Swapping a value for itself is idempotent.
const IDEMPOTENT_SWAP = { ...COMMANDS.RawCompareAndSwap, isIdempotent: true };
const RETRIES_WITHOUT_BACKOFF = 3;
const MAX_BACKOFF_MS = 64;
