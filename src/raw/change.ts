// SPDX-License-Identifier: Apache-2.0
// Values that are made of the value before: read, changed, and written if nobody else was faster.

import type { Operation } from "../async/operation.ts";
import { copyBytes } from "../bytes/concat.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import { getValue, swapValue } from "./point.ts";
import { assertEntrySize, type RawScope } from "./scope.ts";

/** A value that is made of the one before. */
export interface ValueChange {
  readonly key: Uint8Array;
  /** In seconds; 0: none. */
  readonly ttl: bigint;
  /** The new value; undefined leaves the key as it is. May be asked several times. */
  readonly change: (current: Uint8Array | undefined) => Promise<Uint8Array | undefined>;
}

/** Changes a value by compare-and-swap, until no one else was faster. Returns what the key then has. */
export async function changeValue(
  scope: RawScope,
  { key, ttl, change }: ValueChange,
  operation: Operation,
): Promise<Uint8Array | undefined> {
  let current = await getValue(scope, key, operation);
  // A function that never ends does not outlive the client either.
  const deadline = operation.deadline.withSignal(scope.session.closing);
  for (let failures = 0;; failures++) {
    // A copy: the function may change the bytes in place, and these are compared with.
    const changing = change(current === undefined ? undefined : copyBytes(current));
    const value = await deadline.race(changing, "run the update callback");
    if (value === undefined) return current;
    assertEntrySize(scope, key, value);
    // When its answer is lost this throws: whether it was written decides what the next value would be.
    const { isSwapped, previous } = await swapValue(scope, { key, expect: current, value, ttl }, operation);
    if (isSwapped) return value;
    current = previous;
    await giveWay(scope, failures, operation);
  }
}

/** Gives the value of a key a new TTL, if there is one. */
export async function touchValue(
  scope: RawScope,
  { key, ttl }: { readonly key: Uint8Array; readonly ttl: bigint },
  operation: Operation,
): Promise<boolean> {
  let current = await getValue(scope, key, operation);
  for (let failures = 0; current !== undefined; failures++) {
    const swap = { key, expect: current, value: current, ttl, command: REPEATABLE };
    const { isSwapped, previous } = await swapValue(scope, swap, operation);
    if (isSwapped) return true;
    current = previous;
    await giveWay(scope, failures, operation);
  }
  return false;
}

/** The first ones go on at once: somebody has got further by their failure. */
async function giveWay(
  { session }: RawScope,
  failures: number,
  { deadline, environment }: Operation,
): Promise<void> {
  if (failures < EAGER_TRIES) return;
  const mostMs = Math.min(MOST_PAUSE_MS, 2 ** (failures - EAGER_TRIES + 1));
  const pauseMs = environment.random.next() * mostMs;
  await deadline.withSignal(session.closing).sleep(
    pauseMs,
    "update the value: every attempt conflicted with a concurrent write",
  );
}

// A value that is put in its own place can be put there twice.
const REPEATABLE = { ...COMMANDS.RawCompareAndSwap, isIdempotent: true };
const EAGER_TRIES = 3;
const MOST_PAUSE_MS = 64;
