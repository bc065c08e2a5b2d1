// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { Deadline } from "../../../../src/async/time/deadline.ts";
import { BatchEntry } from "../../../../src/rpc/batch/entry.ts";
import { COMMANDS } from "../../../../src/rpc/commands/table.ts";
import type { Descriptor } from "../../../../src/rpc/commands/descriptor.ts";
import { ManualClock } from "../../../../src/testing/manual_clock.ts";
import { freeHeap } from "../../../helpers/heap.ts";

const NOTHING = new Uint8Array(0);
// Out here: a function that is made beside the promise would hold it.
const OWNER = { address: "store-1:20160", onSettled: () => {} };

/** An entry with the promise of its caller, which nobody else holds. */
function called(): { readonly entry: BatchEntry; readonly caller: WeakRef<object> } {
  let parts: ConstructorParameters<typeof BatchEntry> | undefined;
  const answer = new Promise<unknown>((resolve, reject) => {
    const request = {
      command: COMMANDS.RawGet as Descriptor<unknown, unknown>,
      context: NOTHING,
      body: NOTHING,
      deadline: Deadline.never(new ManualClock()),
      priority: 0,
    };
    parts = [1, request, { size: 0, now: 0, owner: OWNER }, resolve, reject];
  });
  answer.catch(() => {});
  assert.ok(parts !== undefined);
  return { entry: new BatchEntry(...parts), caller: new WeakRef(answer) };
}

for (const end of ["resolve", "reject"] as const) {
  test(`after ${end}() an entry holds neither its caller nor the answer`, async () => {
    const calls = Array.from({ length: 100 }, called);
    const held = (): number => calls.filter(({ caller }) => caller.deref() !== undefined).length;
    await turn();
    freeHeap();
    assert.equal(held(), 100, "who waits is held");
    for (const { entry } of calls) entry[end]({ pairs: [] });
    await turn();
    freeHeap();
    // Some collectors take what is left on the stack for a reference.
    assert.ok(held() < 10, `${held()} are held`);
    assert.ok(calls.every(({ entry }) => entry.isSettled));
  });
}

/** What a weak reference was made of, or has given, stays until the end of the turn. */
function turn(): Promise<void> {
  return new Promise((resolve) => void setImmediate(resolve));
}
