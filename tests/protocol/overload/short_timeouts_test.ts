// SPDX-License-Identifier: Apache-2.0
// A client must recover from an accident even if none of its calls waits long enough to diagnose it. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { CallOptions, Client } from "../../../mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { Draw } from "../../admission/scene.ts";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const CLIENT = { dataMode: "mixed" } as const;
const PESSIMISTIC = { mode: "pessimistic" } as const;
const KEYS = ["a", "b", "z"];

type Workload = (client: Client, options: CallOptions) => Promise<unknown>;

const WORKLOADS = {
  "raw reads": (client, options) => client.raw.get("raw", options),
  "raw writes": (client, options) => client.raw.put("raw", "value", options),
  "optimistic transactions": (client, options) =>
    client.transaction(async (txn) => txn.put("a", await txn.get("a") ?? "value"), options),
  "pessimistic transactions": (client, options) =>
    client.transaction((txn) => txn.getForUpdate("a"), { ...PESSIMISTIC, ...options }),
  "locks on several keys": (client, options) =>
    client.transaction((txn) => txn.lock(KEYS), { ...PESSIMISTIC, ...options }),
} satisfies Record<string, Workload>;

/** Leaves expired locks of a transaction whose client stopped before it sent `method`. */
async function crashBefore({ open, sleep }: VirtualCluster, method: string): Promise<void> {
  let hasCrashed = false;
  const client = await open({
    ...CLIENT,
    interceptors: [
      (call, next) => {
        hasCrashed ||= call.method === method;
        return hasCrashed ? new Promise(() => {}) : next(call);
      },
    ],
  });
  client.transaction(async (txn) => {
    await txn.lock(KEYS);
    for (const key of KEYS) txn.put(key, "value");
  }, PESSIMISTIC).catch(() => {});
  await sleep(25_000);
}

/** `diagnosisMs` is how long the default timeouts allow for finding the cause. */
const ACCIDENTS: Record<string, { diagnosisMs: number; happen(fixture: VirtualCluster): Promise<void> }> = {
  "a crash before a prewrite": {
    diagnosisMs: 3_000,
    happen: (fixture) => crashBefore(fixture, "KvPrewrite"),
  },
  "a crash before a commit": { diagnosisMs: 3_000, happen: (fixture) => crashBefore(fixture, "KvCommit") },
  "a frozen leader": {
    diagnosisMs: 7_000,
    async happen({ cluster }): Promise<void> {
      const [frozen = assert.fail(), other] = cluster.stores();
      for (const { id } of cluster.regions()) await cluster.transferLeader(id, other?.id);
      cluster.network.setLink(frozen.address, "silent");
    },
  },
  "a frozen PD leader": {
    diagnosisMs: 3_000,
    async happen({ cluster }): Promise<void> {
      await cluster.transferPdLeader();
      cluster.network.setLink(cluster.pdAddresses[0] ?? "", "silent");
    },
  },
};

/** Returns whether a call succeeds that is given up after `timeoutMs`. */
function tryCall(
  { client, clock }: VirtualCluster,
  workload: Workload,
  { timeoutMs, usesSignal }: { timeoutMs: number; usesSignal?: boolean },
): Promise<boolean> {
  const controller = new AbortController();
  clock.timer(timeoutMs, () => controller.abort());
  return workload(client, usesSignal ? { signal: controller.signal } : { timeoutMs }).then(
    () => true,
    () => false,
  );
}

for (const [accident, { diagnosisMs, happen }] of Object.entries(ACCIDENTS)) {
  for (const [name, workload] of Object.entries(WORKLOADS)) {
    test(`${name} with a short timeout recover from ${accident}`, async () => {
      for (let seed = 1; seed <= 6; seed++) {
        const draw = new Draw(seed);
        const [timeoutMs, pauseMs] = [draw.int(50, 950), draw.log(10, 2_000)];
        await withVirtualCluster(
          async (fixture) => {
            const { cluster, clock, sleep } = fixture;
            await cluster.split("z");
            for (const { id } of cluster.regions()) await cluster.transferLeader(id, cluster.stores()[0]?.id);
            await workload(fixture.client, {});
            await sleep(100);
            await happen(fixture);
            const dueAt = clock.now() + diagnosisMs + KEYS.length * (timeoutMs + pauseMs);
            while (!await tryCall(fixture, workload, { timeoutMs, usesSignal: seed % 2 === 0 })) {
              assert.ok(clock.now() < dueAt, `seed ${seed}`);
              await sleep(pauseMs);
            }
          },
          { pdMembers: 3 },
          CLIENT,
        );
      }
    });
  }
}

const PD_CALLS = {
  "timestamps": WORKLOADS["optimistic transactions"],
  "region lookups": WORKLOADS["raw reads"],
};

for (const [name, workload] of Object.entries(PD_CALLS)) {
  test(`${name} leave a frozen PD leader, although no call waits for the PD timeout`, async () => {
    await withVirtualCluster(
      async (fixture) => {
        await WORKLOADS["optimistic transactions"](fixture.client, {});
        await fixture.sleep(100);
        await ACCIDENTS["a frozen PD leader"]?.happen(fixture);
        const outcomes: boolean[] = [];
        for (let call = 0; call < 3; call++) {
          outcomes.push(await tryCall(fixture, workload, { timeoutMs: 500 }));
          await fixture.sleep(4_000);
        }
        assert.deepEqual([outcomes[0], outcomes[2]], [false, true]);
      },
      { pdMembers: 3 },
      CLIENT,
    );
  });
}

test("short timeouts do not make a slow store unreachable for calls that have time", async () => {
  await withVirtualCluster(async (fixture) => {
    const states: string[] = [];
    let probes = 0;
    const client = await fixture.open({
      observe: (event) => {
        if (event.type === "store") states.push(event.state);
        if (event.type === "probe") probes++;
      },
    });
    await client.raw.get("raw");
    fixture.cluster.faults.add({ method: "RawGet" }, fault.delay(3_000));
    fixture.cluster.faults.add({ method: "Check" }, fault.delay(3_000));
    for (let call = 0; call < 200; call++) await assert.rejects(client.raw.get("raw", { timeoutMs: 100 }));
    await client.raw.get("raw");
    assert.deepEqual(states, []);
    assert.ok(probes >= 1 && probes <= 5, `${probes} probes`);
  });
});

test("a store that responds to some calls gets no health check", async () => {
  await withVirtualCluster(async (fixture) => {
    let probes = 0;
    const client = await fixture.open({ observe: (event) => void (event.type === "probe" && probes++) });
    fixture.cluster.faults.add({ method: "RawGet", key: "slow" }, fault.delay(3_000));
    for (let call = 0; call < 10; call++) {
      const slow = assert.rejects(client.raw.get("slow", { timeoutMs: 1_500 }));
      await fixture.sleep(1_000);
      await client.raw.get("fast");
      await slow;
    }
    assert.equal(probes, 0);
  });
});
