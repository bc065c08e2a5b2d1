// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClientEvent, TikvError } from "../../../mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

for (const [transport, maxBatchSize] of [["batched", 128], ["unary", 0]] as const) {
  test(`the rpc event of an abandoned ${transport} read reports an abort, whatever its reason`, async () => {
    const errors: unknown[] = [];
    const observe = (event: ClientEvent): void => {
      if (event.type === "rpc" && event.method === "KvGet") errors.push(event.error);
    };
    await withVirtualCluster(
      async ({ cluster, client, sleep }) => {
        cluster.faults.add({ method: "KvGet" }, fault.delay(5_000));
        const timedOut = client.transaction((txn) => txn.get("k", { timeoutMs: 10_000 }), { timeoutMs: 100 });
        await assert.rejects(timedOut, { kind: "timeout" });

        const controller = new AbortController();
        const read = (await client.snapshot()).get("k", { signal: controller.signal });
        await sleep(100);
        controller.abort(new TikvError("write-conflict", "The error of another call"));
        await assert.rejects(read, { kind: "write-conflict" });
      },
      {},
      { observe, maxBatchSize, attemptTimeoutMs: 10_000 },
    );
    assert.deepEqual(errors, ["other", "other"]);
  });
}
