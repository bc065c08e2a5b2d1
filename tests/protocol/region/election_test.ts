// SPDX-License-Identifier: Apache-2.0
// Requests to regions without a leader share their probes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { kindOf } from "../../../src/errors.ts";
import { fault, type Playground } from "../../../src/playground/mod.ts";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const ELECTION_MS = 12_000;

const FAILURES = {
  "has lost its leader's store": (cluster) => cluster.stopStore(1n, { electsLeaders: false }),
  "has no leader": (cluster) => cluster.dropLeader(""),
  "has its leader on a silent store": (cluster) =>
    cluster.network.setLink(cluster.stores()[0]?.address ?? "", "silent"),
} satisfies Record<string, (cluster: Playground) => unknown>;

const regionKey = (index: number): string => `r${String(index).padStart(4, "0")}`;

/** Runs `body` with a warm client, on regions that store 1 leads. */
function withRegions(count: number, body: (fixture: VirtualCluster) => Promise<void>): Promise<void> {
  const splitKeys = Array.from({ length: count - 1 }, (_, index) => regionKey(index + 1));
  return withVirtualCluster(async (fixture) => {
    await elect(fixture.cluster, 1n);
    await fixture.client.warmUp();
    await fixture.client.raw.get("k");
    fixture.cluster.calls.clear();
    await body(fixture);
  }, { dataMode: "raw", splitKeys });
}

async function elect(cluster: Playground, storeId: bigint): Promise<void> {
  for (const { id } of cluster.regions()) await cluster.transferLeader(id, storeId);
}

function lookups({ calls }: Playground): number {
  return calls.get("GetRegion") + calls.get("QueryRegion") + calls.get("BatchScanRegions");
}

/** Starts `count` reads, and resolves to the time at which each succeeded. */
function read({ client, clock }: VirtualCluster, count: number, timeoutMs = 20_000): Promise<number[]> {
  return Promise.all(
    Array.from({ length: count }, (_, i) => client.raw.get(`k${i}`, { timeoutMs }).then(() => clock.now())),
  );
}

for (const [condition, fail] of Object.entries(FAILURES)) {
  test(`100 calls to a region that ${condition} send at most 3 requests each`, async () => {
    // A call that retries alone pauses for 500 ms, so these elections end in each part of its cycle.
    for (const electionMs of [0, 110, 220, 330, 440].map((ms) => ELECTION_MS + ms)) {
      await withRegions(1, async (fixture) => {
        const { cluster, clock, sleep } = fixture;
        await fail(cluster);
        const reads = read(fixture, 100);
        await sleep(electionMs);
        await elect(cluster, 2n);
        const electedAt = clock.now();
        const delayMs = Math.max(...await reads) - electedAt;
        assert.ok(delayMs <= 255, `the last call succeeded ${delayMs} ms after the election`);
        const requests = cluster.calls.get("RawGet") + lookups(cluster);
        assert.ok(requests <= 300, `${requests} requests`);
      });
    }
  });
}

test("1,000 waiting calls find the new leader sooner, at no more requests each", () =>
  withRegions(1, async (fixture) => {
    const { cluster, clock, sleep } = fixture;
    await cluster.dropLeader("");
    const reads = read(fixture, 1_000);
    await sleep(ELECTION_MS + 110);
    await elect(cluster, 2n);
    const electedAt = clock.now();
    assert.ok(Math.min(...await reads) - electedAt <= 30);
    assert.ok(cluster.calls.get("RawGet") + lookups(cluster) <= 3_000);
  }));

test("the success of a new call wakes the waiting calls at once", () =>
  withRegions(1, async (fixture) => {
    const { cluster, clock, sleep } = fixture;
    await cluster.dropLeader("");
    const reads = read(fixture, 20);
    await sleep(3_000);
    await elect(cluster, 2n);
    const electedAt = clock.now();
    await read(fixture, 1);
    // The prober finishes its backoff.
    assert.equal((await reads).filter((at) => at - electedAt <= 5).length, 19);
  }));

test("waiting calls keep their own timeout and signal, and another call takes over the probe", () =>
  withRegions(1, async (fixture) => {
    const { client, cluster, clock, sleep } = fixture;
    await cluster.stopStore(1n, { electsLeaders: false });
    const startedAt = clock.now();
    const outcome = (call: Promise<unknown>): Promise<unknown> =>
      call.then(() => "ok", (error) => [error.kind ?? error, Math.round((clock.now() - startedAt) / 100)]);
    const [first, second] = [new AbortController(), new AbortController()];
    const outcomes = Promise.all([
      client.raw.get("prober", { signal: first.signal }),
      client.raw.get("aborted", { signal: second.signal }),
      client.raw.put("expired", "v", { timeoutMs: 2_000 }),
      client.raw.get("patient"),
    ].map(outcome));
    await sleep(500);
    second.abort("second");
    await sleep(500);
    first.abort("first");
    await sleep(4_000);
    await elect(cluster, 2n);
    assert.deepEqual(await outcomes, [["first", 10], ["second", 5], ["region-unavailable", 20], "ok"]);
    assert.ok(clock.now() - startedAt <= 5_505);
  }));

test("calls that time out during an election send at most 3 requests each", () =>
  withRegions(1, async (fixture) => {
    const { client, cluster, sleep } = fixture;
    await cluster.stopStore(1n, { electsLeaders: false });
    const kinds: Promise<unknown>[] = [];
    for (let i = 0; i < 300; i++) {
      kinds.push(client.raw.get(`k${i}`, { timeoutMs: 2_000 }).catch(kindOf));
      await sleep(20);
    }
    assert.deepEqual(new Set(await Promise.all(kinds)), new Set(["region-unavailable"]));
    const requests = cluster.calls.get("RawGet") + lookups(cluster);
    assert.ok(requests <= 900, `${requests} requests`);
  }));

test("a probe that gets no response does not hold up the waiting calls", () =>
  withRegions(1, async (fixture) => {
    const { client, cluster, clock, sleep } = fixture;
    await cluster.dropLeader("");
    const controller = new AbortController();
    const prober = client.raw.put("prober", "v", { signal: controller.signal }).catch(kindOf);
    await sleep(1);
    const reads = read(fixture, 20);
    cluster.faults.add({ method: "RawPut" }, fault.dropRequest());
    await sleep(1_000);
    await elect(cluster, 2n);
    const electedAt = clock.now();
    assert.ok(Math.max(...await reads) - electedAt <= 405);
    controller.abort();
    assert.equal(await prober, "undetermined");
  }));

test("closing the client ends the waiting calls", () =>
  withRegions(2, async ({ client, cluster, sleep }) => {
    await cluster.stopStore(1n, { electsLeaders: false });
    const kinds = Promise.all(["a", "b", "y", "z"].map((key) => client.raw.get(key).catch(kindOf)));
    await sleep(1_000);
    await client.close({ timeoutMs: 0 });
    assert.deepEqual(await kinds, ["closed", "closed", "closed", "closed"]);
  }));

for (const isPdStale of [false, true]) {
  test(`calls to 300 leaderless regions share their lookups${isPdStale ? ", and finish although PD lags" : ""}`, () =>
    withRegions(300, async ({ client, cluster, clock, sleep }) => {
      await cluster.stopStore(1n, { electsLeaders: false });
      cluster.freezePdRegions(isPdStale);
      const reads: Promise<unknown>[] = [];
      for (let i = 0; i < 300; i++) {
        reads.push(client.raw.get(regionKey(i)));
        await sleep(ELECTION_MS / 300);
      }
      await elect(cluster, 2n);
      const electedAt = clock.now();
      await Promise.all(reads);
      assert.ok(clock.now() - electedAt <= (isPdStale ? 4_005 : 255));
      // Calls that retry alone send about 20 lookups and 40 reads each.
      assert.ok(lookups(cluster) <= (isPdStale ? 400 : 300), `${lookups(cluster)} lookups`);
      assert.ok(cluster.calls.get("RawGet") <= 6 * 300, `${cluster.calls.get("RawGet")} reads`);
    }));
}
