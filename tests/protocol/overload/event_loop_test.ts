// SPDX-License-Identifier: Apache-2.0
// Overload of the client's own event loop, on a virtual clock whose turns take time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { types } from "node:util";
import type { Client } from "../../../mod.ts";
import { kindOf, TikvError } from "../../../src/errors.ts";
import { openWithTurns } from "../../helpers/slow_turns.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const CALLS: Record<string, (client: Client) => Promise<unknown>> = {
  "raw.get()": (client) => client.raw.get("key"),
  "raw.put()": (client) => client.raw.put("key", "value"),
  "raw.scan()": (client) => Array.fromAsync(client.raw.scan({ prefix: "key" })),
  "transaction()": (client) => client.transaction((txn) => txn.get("key")),
};

for (const [name, call] of Object.entries(CALLS)) {
  test(`a caller that retries a rejected ${name} at once lets the pending calls finish`, async () => {
    await withVirtualCluster(async (fixture) => {
      const client = await openWithTurns(fixture, 1, { maxPendingCalls: 1 });
      await call(client);
      const pending = call(client);
      let rejections = 0;
      while (rejections < 1_000 && await call(client).then(() => "", kindOf) === "overloaded") rejections++;
      await pending;
      assert.ok(rejections > 0 && rejections < 1_000, `${rejections} rejections`);
    }, { storeCapacity: { serviceMs: 5, concurrency: 1 } });
  });
}

test("a burst of transactions finishes although starting them takes longer than their timeout", {
  timeout: 300_000,
}, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await openWithTurns(fixture, 60, { timeoutMs: 1_000 });
    const startedAt = fixture.clock.now();
    await Promise.all(Array.from({ length: 12_000 }, () => client.transaction((txn) => txn.get("key"))));
    assert.ok(fixture.clock.now() - startedAt > 1_000);
  });
});

test("of many calls that are rejected at once, each has its own error and is observed", async () => {
  await withVirtualCluster(async (fixture) => {
    let observed = 0;
    const client = await openWithTurns(fixture, 1, {
      maxPendingCalls: 1,
      observe: (event) => void (event.type === "call" && event.error === "overloaded" && observed++),
    });
    const pending = client.raw.get("other");
    const calls = Object.values(CALLS).flatMap((call) => Array.from({ length: 50 }, () => call(client)));
    const errors = await Promise.all(calls.map((call) => call.catch((error) => error)));
    await pending;
    assert.equal(new Set(errors).size, 200);
    assert.equal(observed, 200);
    for (const error of errors) {
      assert.ok(error instanceof TikvError && error.kind === "overloaded" && error.retry === "call");
      assert.match(error.message, /"maxPendingCalls" \(1\)/);
      assert.ok(types.isNativeError(error));
      assert.equal(structuredClone(error).message, error.message);
      assert.ok(error.stack?.includes(error.message));
    }
  });
});
