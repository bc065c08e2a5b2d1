// SPDX-License-Identifier: Apache-2.0
// What a rejection says about a write, and which work must not be rejected. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
const CAPACITY = { serviceMs: 20, concurrency: 4 };

function times<T>(count: number, call: (index: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, index) => call(index)));
}

function congest(client: Client): Promise<unknown> {
  return times(300, (index) => client.raw.put(`a/${index}`, "value"));
}

for (const method of ["RawBatchPut", "RawBatchDelete"] as const) {
  test(`${method} is undetermined if one part is rejected while another is in flight`, SLOW, async () => {
    await withVirtualCluster(async ({ open, cluster, sleep }) => {
      await cluster.split("m");
      for (const [index, { id }] of cluster.stores().entries()) {
        if (index < 2) await cluster.transferLeader(index === 0 ? "a" : "z", id);
      }
      const client = await open({ timeoutMs: 20_000 });
      await client.raw.put("z", "old");
      await congest(client);
      cluster.faults.add({ method: "RawPut" }, { type: "delay", ms: 1_000 });
      const others = congest(client);
      await sleep(10);
      cluster.faults.add({ method }, { type: "delay", ms: 1_000 });
      const options = { timeoutMs: 300 };
      const write = method === "RawBatchPut"
        ? client.raw.batchPut([["a", "new"], ["z", "new"]], options)
        : client.raw.batchDelete(["a", "z"], options);
      const error = await rejectsKind(write, "undetermined");
      assert.match(error.message, /overloaded/);
      cluster.faults.clear();
      await others;
    }, { storeCapacity: CAPACITY });
  });
}
