// SPDX-License-Identifier: Apache-2.0
// The cleanup of calls that an overload has failed adds to that overload. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { UndeterminedError } from "../../../mod.ts";
import type { FaultEffect } from "../../../src/playground/faults.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

test("a lock request that expires in the store's queue gets one rollback record", async () => {
  await withVirtualCluster(async ({ cluster, open, sleep }) => {
    const client = await open({ admissionControl: false, timeoutMs: 1_000 });
    let records = 0;
    cluster.setStoreCapacity(cluster.stores()[0]?.id ?? 0n, {
      serviceMs: ({ method }) => {
        if (method === "KvCheckSecondaryLocks") records++;
        return method === "KvPessimisticLock" ? 1_500 : 10;
      },
    });
    const keys = Array.from({ length: 10 }, (_, index) => `${index}`);
    await Promise.all(
      keys.map((key) =>
        assert.rejects(client.transaction((txn) => txn.getForUpdate(key), { mode: "pessimistic" }), {
          kind: "timeout",
        })
      ),
    );
    await sleep(5_000);
    assert.equal(records, keys.length);
  }, { stores: 1 });
});

const BUSY = { type: "region-error", error: { serverIsBusy: { reason: "deadline is exceeded" } } } as const;
const UNCONFIRMED = { type: "region-error", error: { staleCommand: {} }, isExecuted: true } as const;

/** What happens to the prewrite of each key after its transaction has timed out. Each key has its own region. */
const LATE_PREWRITES: readonly {
  readonly name: string;
  readonly faults: Record<string, FaultEffect | undefined>;
  readonly state: string;
  readonly isChecked: boolean;
  readonly hasNewerRead?: boolean;
}[] = [
  { name: "a 1PC that has committed", faults: { a: undefined }, state: "committed", isChecked: false },
  { name: "a 1PC that was rejected", faults: { a: BUSY }, state: "rolled-back", isChecked: false },
  { name: "a rejected async commit", faults: { a: BUSY, z: BUSY }, state: "rolled-back", isChecked: false },
  { name: "an unconfirmed 1PC", faults: { a: UNCONFIRMED }, state: "committed", isChecked: true },
  { name: "a lost 1PC", faults: { a: { type: "drop-request" } }, state: "rolled-back", isChecked: true },
  { name: "an async commit", faults: { a: undefined, z: undefined }, state: "committed", isChecked: true },
  {
    name: "half of an async commit",
    faults: { a: undefined, z: BUSY },
    state: "rolled-back",
    isChecked: true,
  },
  {
    name: "a 1PC that has fallen back to 2PC",
    faults: { a: undefined },
    state: "rolled-back",
    isChecked: true,
    hasNewerRead: true,
  },
];

for (const admissionControl of [true, false]) {
  for (const mode of ["optimistic", "pessimistic"] as const) {
    for (const { name, faults, state, isChecked, hasNewerRead } of LATE_PREWRITES) {
      const setup = `${mode}, admission control ${admissionControl ? "on" : "off"}`;
      test(`after a timeout, ${name} costs ${isChecked ? "one" : "no"} status check (${setup})`, async () => {
        await withVirtualCluster(async ({ cluster, open, sleep }) => {
          await cluster.split("m");
          const client = await open({ admissionControl, timeoutMs: 1_000 });
          // A new leader takes its max_ts from PD, which would make a delayed commit fall back to 2PC.
          await client.transaction((txn) => txn.batchGet(["a", "z"]));
          const keys = Object.keys(faults);
          const checks = cluster.faults.add({ method: "KvCheckTxnStatus" }, { type: "delay", ms: 0 });
          cluster.faults.add({ method: "KvPrewrite" }, { type: "delay", ms: 4_000 });
          for (const [key, fault] of Object.entries(faults)) {
            if (fault !== undefined) cluster.faults.add({ method: "KvPrewrite", key }, fault);
          }
          const error = await client.transaction((txn) => keys.forEach((key) => txn.put(key, "value")), {
            mode,
          })
            .catch((error: unknown) => error);
          assert.ok(error instanceof UndeterminedError);
          await sleep(2_500);
          if (hasNewerRead) await client.transaction((txn) => txn.get("b"));
          await sleep(10_000);
          assert.equal(checks.hits, Number(isChecked));
          // A lock that has remained would cost these reads another check.
          const values = await client.transaction((txn) => Promise.all(keys.map((key) => txn.get(key))));
          assert.equal(checks.hits, Number(isChecked));
          assert.equal((await error.resolve()).state, state);
          for (const value of values) assert.equal(value !== undefined, state === "committed");
        }, { stores: 1, dataMode: "txn" });
      });
    }
  }
}

for (const rejected of [1, 2]) {
  test(`an interceptor's two late prewrites cost ${2 - rejected} status checks if the store rejects ${rejected}`, async () => {
    await withVirtualCluster(async ({ cluster, open, sleep }) => {
      const client = await open({
        timeoutMs: 1_000,
        interceptors: [
          (call, next) => call.method === "KvPrewrite" ? Promise.race([next(call), next(call)]) : next(call),
        ],
      });
      const checks = cluster.faults.add({ method: "KvCheckTxnStatus" }, { type: "delay", ms: 0 });
      cluster.faults.add({ method: "KvPrewrite" }, { type: "delay", ms: 2_000 });
      cluster.faults.add({ method: "KvPrewrite", times: rejected }, BUSY);
      await assert.rejects(
        client.transaction((txn) => txn.put("a", "value"), { commit: "async" }),
        UndeterminedError,
      );
      await sleep(10_000);
      assert.equal(checks.hits, 2 - rejected);
    }, { stores: 1, dataMode: "txn" });
  });
}
