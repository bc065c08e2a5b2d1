// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  chooseLocks,
  commitActionOf,
  isMarked,
  type KeyFacts,
  skipsStalledKey,
  type StallFacts,
} from "../../../src/txn/contention/decisions.ts";

/** A key is its access, followed by `!` if other clients contend for it, `+` if stable and `-` if not. */
function factsOf(key: string): KeyFacts & { key: string } {
  return {
    key,
    access: key.replace(/\W/g, "") as KeyFacts["access"],
    isRemote: key.includes("!"),
    isStable: key.includes("+") ? true : key.includes("-") ? false : undefined,
  };
}

const NINE_READS = "read! ".repeat(9).trim();

for (
  const [description, keys, expected, options] of [
    ["nothing without other clients", "update write read", ""],
    ["its updates and then its writes if it is forced", "write update read", "update write", {
      isForced: true,
    }],
    ["unstable writes too if it is forced", "write- write+ update- read-", "write+ update- write-", {
      isForced: true,
    }],
    ["all updates if one key is contended", "update! update write read", "update! update"],
    ["its updates if only a read is contended", "update read!", "update"],
    ["a blind write only if that key is contended", "write! write", "write!"],
    ["all reads if many are contended", `${NINE_READS} read write`, `${NINE_READS} read`],
    ["the stable keys after two failures", "update+ write+ read+ update!- write-", "update+ write+ read+"],
  ] as const
) {
  test(`a retry pre-locks ${description}`, () => {
    const chosen = chooseLocks(keys.split(" ").map(factsOf), { isForced: false, ...options }).flat();
    assert.equal(chosen.map(({ key }) => key).join(" "), expected);
  });
}

for (
  const [state, flags, expected] of [
    ["unreserved", "canRetry canLock", "wait"],
    ["unreserved", "canRetry canLock possibly", "fail-on-lock"],
    ["unreserved", "canRetry canLock possibly mustQueue", "requeue"],
    ["unreserved", "canRetry mustQueue", "requeue"],
    ["unreserved", "canRetry possibly", "wait"],
    ["unreserved", "canLock possibly mustQueue", "wait"],
    ["unreserved", "canRetry canLock likely", "requeue"],
    ["unreserved", "canRetry likely", "wait"],
    ["unreserved", "canLock likely", "wait"],
    ["permitted", "canRetry canLock likely", "fail-on-lock"],
    ["locked", "canRetry canLock likely", "fail-on-lock"],
    ["released", "canRetry canLock likely", "fail-on-lock"],
    ["permitted", "canRetry canLock", "fail-on-lock"],
    ["permitted", "canRetry canLock mustQueue", "requeue"],
    ["permitted", "canRetry", "wait"],
    ["permitted", "canLock", "wait"],
    ["locked", "canRetry canLock mustQueue", "fail-on-lock"],
    ["locked", "canLock", "wait"],
    ["released", "canRetry canLock", "fail-on-lock"],
    ["released", "canLock", "wait"],
  ] as const
) {
  test(`the commit action of a ${state} attempt with ${flags} is ${expected}`, () => {
    const has = (flag: string): boolean => flags.includes(flag);
    const facts = { canRetry: has("canRetry"), canLock: has("canLock"), mustQueue: has("mustQueue") };
    const remote = has("likely") ? "likely" : has("possibly") ? "possibly" : "no";
    assert.equal(commitActionOf({ ...facts, state, remote }), expected);
  });
}

for (
  const [key, expected] of [
    ["update", [true, true]],
    ["write", [false, false]],
    ["read", [false, false]],
    ["update-", [false, false]],
    ["update+", [true, true]],
    ["write+", [true, true]],
    ["read+", [false, true]],
  ] as const
) {
  test(`a conflict on another key or on "${key}" marks it as contended: ${expected}`, () => {
    assert.deepEqual([false, true].map((isConflictKey) => isMarked(factsOf(key), isConflictKey)), expected);
  });
}

const SLOW_HOLDER: StallFacts = {
  access: "update",
  heldMs: 1_000,
  slowMs: 300,
  waitedMs: 1_000,
  isConflictKey: true,
  hasInvested: false,
  canRetry: true,
  remainingMs: 10_000,
};

for (
  const [facts, expected] of [
    [{}, true],
    [{ heldMs: 0 }, false],
    [{ hasInvested: true, remainingMs: 1_000, waitedMs: 500 }, false],
    [{ hasInvested: true, canRetry: false, access: "read" }, true],
    [{ hasInvested: true }, false],
    [{ hasInvested: true, remainingMs: 1_000 }, true],
    [{ canRetry: false }, false],
    [{ canRetry: false, remainingMs: 1_000, hasInvested: true }, false],
    [{ canRetry: false, remainingMs: 1_000 }, true],
    [{ canRetry: false, remainingMs: 1_000, isConflictKey: false }, false],
  ] as const satisfies [Partial<StallFacts>, boolean][]
) {
  test(`a retry ${expected ? "skips" : "waits for"} a slow holder's key with ${JSON.stringify(facts)}`, () => {
    assert.equal(skipsStalledKey({ ...SLOW_HOLDER, ...facts }), expected);
  });
}
