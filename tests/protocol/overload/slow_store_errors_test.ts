// SPDX-License-Identifier: Apache-2.0
// The error of a call whose attempts all time out must not depend on whether its deadline falls into an attempt or a backoff.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import { kindOf } from "../../../src/errors.ts";
import { fault } from "../../../src/playground/mod.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const ATTEMPT_TIMEOUT_MS = 500;

const CALLS = {
  RawGet: (client) => client.raw.get("key"),
  KvGet: async (client) => await (await client.snapshot()).get("key"),
  RawScan: (client) => client.raw.scan({ prefix: "key" }).toArray(),
  KvPessimisticLock: async (client) =>
    await (await client.begin({ mode: "pessimistic" })).getForUpdate("key"),
} satisfies Record<string, (client: Client) => Promise<unknown>>;

for (const [method, call] of Object.entries(CALLS)) {
  test(`a ${method} that is too slow ends as a timeout, wherever its deadline falls`, async () => {
    await withVirtualCluster(async ({ cluster, open }) => {
      const client = await open({ dataMode: "mixed", attemptTimeoutMs: ATTEMPT_TIMEOUT_MS });
      cluster.faults.add({ method }, fault.delay(60_000));
      const kinds = new Set<string>();
      for (let timeoutMs = ATTEMPT_TIMEOUT_MS; timeoutMs < 5 * ATTEMPT_TIMEOUT_MS; timeoutMs += 7) {
        kinds.add(await call(client.with({ timeoutMs })).then(() => "ok", kindOf));
      }
      assert.deepEqual([...kinds], ["timeout"]);
    }, { stores: 1 });
  });
}

test("a store that passes its health check but resets every request causes a connection error", async () => {
  await withVirtualCluster(async ({ cluster, client }) => {
    cluster.faults.add({ method: "RawGet" }, { type: "cut", isExecuted: false });
    await assert.rejects(client.raw.get("key", { timeoutMs: 2_000 }), { kind: "connection" });
  }, { stores: 1 });
});
