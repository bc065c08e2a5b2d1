// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { Deadline } from "../../../../src/async/time/deadline.ts";
import { BatchEntry } from "../../../../src/rpc/batch/entry.ts";
import { COMMANDS } from "../../../../src/rpc/commands/table.ts";
import type { Descriptor } from "../../../../src/rpc/commands/descriptor.ts";
import { ManualClock } from "../../../../src/testing/manual_clock.ts";
import { fullGc } from "../../../helpers/heap.ts";

const EMPTY_BYTES = new Uint8Array(0);
// Declared at module level, because a closure created in the promise's scope would keep the promise alive.
const OWNER = { address: "store-1:20160", onSettled: () => {} };

/** Creates an entry that holds the only strong reference to its caller's promise. */
function createEntry(): { readonly entry: BatchEntry; readonly caller: WeakRef<object> } {
  let entryArgs: ConstructorParameters<typeof BatchEntry> | undefined;
  const promise = new Promise<unknown>((resolve, reject) => {
    const request = {
      command: COMMANDS.RawGet as Descriptor<unknown, unknown>,
      context: EMPTY_BYTES,
      body: EMPTY_BYTES,
      deadline: Deadline.never(new ManualClock()),
      priority: 0,
    };
    entryArgs = [1, request, { size: 0, now: 0, owner: OWNER }, resolve, reject];
  });
  promise.catch(() => {});
  assert.ok(entryArgs !== undefined);
  return { entry: new BatchEntry(...entryArgs), caller: new WeakRef(promise) };
}

for (const settle of ["resolve", "reject"] as const) {
  test(`after ${settle}() an entry retains neither its caller's promise nor the response`, async () => {
    const calls = Array.from({ length: 100 }, createEntry);
    const retainedCount = (): number => calls.filter(({ caller }) => caller.deref() !== undefined).length;
    await nextEventLoopTurn();
    fullGc();
    assert.equal(retainedCount(), 100, "pending callers are retained");
    for (const { entry } of calls) entry[settle]({ pairs: [] });
    await nextEventLoopTurn();
    fullGc();
    // A conservative collector may retain a few through stale stack slots.
    assert.ok(retainedCount() < 10, `${retainedCount()} are held`);
    assert.ok(calls.every(({ entry }) => entry.isSettled));
  });
}

/** A WeakRef keeps its target alive until the end of the current event loop turn. */
function nextEventLoopTurn(): Promise<void> {
  return new Promise((resolve) => void setImmediate(resolve));
}
