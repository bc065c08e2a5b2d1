// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { v2Codec } from "../../../src/codec/keyspace.ts";
import type { ClientEvent } from "../../../src/observe/events.ts";
import { Pd, type PdOptions } from "../../../src/pd/mod.ts";
import { fault, ManualClock, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { SeededRandom } from "../../../src/testing/mod.ts";
import type { Timestamp } from "../../../src/types.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

interface Fixture {
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly pd: Pd;
  readonly events: readonly ClientEvent[];
  /** Fetches a timestamp and asserts that it is larger than the previous one. */
  nextTimestamp(): Promise<Timestamp>;
  /** Returns the number of Tso requests per server since the last call. */
  tsoRequests(): Record<string, number>;
}

/** Runs `body` against PD in microservice mode, then asserts that no timers leak. */
async function withServices(
  body: (fixture: Fixture) => Promise<void>,
  { seed = 1, cluster: clusterOptions, pd: options }: {
    readonly seed?: number;
    readonly cluster?: PlaygroundOptions;
    readonly pd?: PdOptions;
  } = {},
): Promise<void> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock, pdMembers: 3, services: {}, ...clusterOptions });
  const { transport, pd: addresses } = cluster.connectOptions();
  const events: ClientEvent[] = [];
  const environment = { clock, random: new SeededRandom(seed) };
  const observe = (event: ClientEvent): void => void events.push(event);
  const pd = await clock.run(Pd.connect(addresses, { transport, environment, observe, ...options }));
  let lastTs = 0n;
  await body({
    clock,
    cluster,
    pd,
    events,
    nextTimestamp: async () => {
      const timestamp = await clock.run(pd.timestamp());
      assert.ok(timestamp > lastTs, `${timestamp} after ${lastTs}`);
      lastTs = timestamp;
      return timestamp;
    },
    tsoRequests: () => {
      const names = [...cluster.members(), ...cluster.services.servers()].map(({ name }) => name);
      const counts = names.map((name) => [name, cluster.calls.get("Tso", name)] as const);
      cluster.calls.clear();
      return Object.fromEntries(counts.filter(([, count]) => count > 0));
    },
  });
  await clock.run(pd.close());
  await cluster.close();
  assert.equal(clock.pendingTimers, 0);
}

test("[PD-014] [PD-015] [PD-030] the client fetches timestamps directly from the TSO service's primary, even after a failover", () =>
  withServices(async ({ clock, cluster, pd, nextTimestamp, tsoRequests }) => {
    const { serviceModes, tsoUrls } = await clock.run(pd.clusterInfo());
    assert.deepEqual([serviceModes, tsoUrls.length], [["api"], 2]);
    // PD forwards the first requests while the client discovers the primary.
    for (let i = 0; i < 4; i++) await nextTimestamp();
    tsoRequests();
    await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "tso-1": 1 });

    const before = clock.now();
    await cluster.services.transferPrimary();
    await nextTimestamp();
    await cluster.services.stop("tso-2");
    await nextTimestamp();
    await cluster.services.start("tso-2");
    cluster.services.disconnect("tso-1");
    await nextTimestamp();
    assert.equal(clock.now(), before, "no call was delayed");
    tsoRequests();
    await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "tso-1": 1 });
  }));

test("[PD-015] a TSO request waits for a primary election, and succeeds while the PD leader is down", () =>
  withServices(async ({ clock, cluster, nextTimestamp, tsoRequests }) => {
    for (let i = 0; i < 4; i++) await nextTimestamp();
    const stopPromise = cluster.services.stop("tso-1", { electionMs: 3_000 });
    const before = clock.now();
    await nextTimestamp();
    const waitedMs = clock.now() - before;
    assert.ok(waitedMs >= 3_000 && waitedMs <= 3_500, `${waitedMs} ms`);
    await stopPromise;
    await clock.advance(10_000);
    await nextTimestamp();
    await cluster.stopPd(cluster.pdLeader ?? "");
    tsoRequests();
    for (let i = 0; i < 3; i++) await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "tso-2": 3 });
  }));

test("[PD-015] TSO requests go through PD while the TSO primary is unreachable, and directly to the primary once it recovers", () =>
  withServices(async ({ clock, cluster, nextTimestamp, tsoRequests }) => {
    for (let i = 0; i < 4; i++) await nextTimestamp();
    const address = addressOf(cluster, "tso-1");
    cluster.network.setLink(address, "refusing");
    cluster.services.disconnect("tso-1");
    tsoRequests();
    for (let i = 0; i < 3; i++) await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "pd-1": 3 });
    // PD forwards requests until the primary has responded directly.
    await clock.advance(10_000);
    for (let i = 0; i < 3; i++) await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "pd-1": 3 });
    cluster.network.setLink(address, "up");
    await clock.advance(10_000);
    await nextTimestamp();
    tsoRequests();
    await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "tso-1": 1 });
  }));

test("[PD-015] an unresponsive TSO primary delays only the first call", () =>
  withServices(async ({ clock, cluster, nextTimestamp, tsoRequests }) => {
    for (let i = 0; i < 4; i++) await nextTimestamp();
    cluster.network.setLink(addressOf(cluster, "tso-1"), "silent");
    let before = clock.now();
    await nextTimestamp();
    // One request timeout, plus one attempt to discover another primary.
    assert.equal(clock.now() - before, 4_000);
    await cluster.services.transferPrimary();
    before = clock.now();
    for (let i = 0; i < 30; i++) {
      await clock.advance(1_000);
      await nextTimestamp();
    }
    assert.equal(clock.now() - before, 30_000);
    tsoRequests();
    await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "tso-2": 1 });
  }));

test("[PD-043] timestamps increase and no call fails while TSO switches between PD and the TSO service", () =>
  withServices(async ({ clock, cluster, pd, nextTimestamp, tsoRequests }) => {
    const { services } = cluster;
    const rounds: Record<string, number>[] = [];
    for (let round = 0; round < 3; round++) {
      for (const name of ["tso-1", "tso-2"]) await services.stop(name);
      const pendingTimestamps = Promise.all(Array.from({ length: 50 }, () => pd.timestamp()));
      assert.equal(new Set(await clock.run(pendingTimestamps)).size, 50);
      await nextTimestamp();
      tsoRequests();
      await nextTimestamp();
      rounds.push(tsoRequests());
      for (const name of ["tso-1", "tso-2"]) await services.start(name);
      // PD forwards requests until the next GetClusterInfo reports the new mode.
      await nextTimestamp();
      await clock.advance(60_000);
      for (let i = 0; i < 3; i++) await nextTimestamp();
      tsoRequests();
      await nextTimestamp();
      rounds.push(tsoRequests());
    }
    const [servedByPd, servedByTso] = [{ "pd-1": 1 }, { "tso-1": 1 }];
    assert.deepEqual(rounds, [servedByPd, servedByTso, servedByPd, servedByTso, servedByPd, servedByTso]);
  }));

test("[PD-043] timestamps do not regress if a TSO service with a lagging clock takes over", () =>
  withServices(async ({ clock, cluster, pd, nextTimestamp }) => {
    for (const name of ["tso-1", "tso-2"]) await cluster.services.stop(name);
    await nextTimestamp();
    cluster.jumpTso(2_000);
    await nextTimestamp();
    cluster.jumpTso(-2_000);
    for (const name of ["tso-1", "tso-2"]) await cluster.services.start(name);
    await clock.run(pd.clusterInfo());
    await clock.advance(60_000);
    await nextTimestamp();
  }));

test("[PD-015] a keyspace gets timestamps from its keyspace group across splits, primary changes and merges", () =>
  withServices(async ({ clock, cluster, pd, tsoRequests }) => {
    const view = pd.with({ keys: v2Codec("txn", cluster.createKeyspace("shop").id) });
    let lastTs = 0n;
    const nextTimestamp = async (): Promise<void> => {
      const timestamp = await clock.run(view.timestamp());
      assert.ok(timestamp > lastTs);
      lastTs = timestamp;
    };
    // PD would forward to the default group, so the client discovers the keyspace group first.
    await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "tso-1": 1 });

    const groupId = cluster.services.splitGroup(["shop"]);
    const group = cluster.services.groups().find(({ id }) => id === groupId);
    assert.deepEqual([group?.members, group?.primary], [["tso-2", "tso-3"], "tso-2"]);
    for (let i = 0; i < 3; i++) await nextTimestamp();
    tsoRequests();
    await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "tso-2": 1 });

    // A server outside the group returns the group's members but not its primary.
    await cluster.services.transferPrimary(groupId);
    await nextTimestamp();
    await cluster.services.stop("tso-2");
    await nextTimestamp();
    tsoRequests();
    await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "tso-3": 1 });

    const mergePromise = cluster.services.mergeGroup(groupId, { mergeMs: 2_000 });
    const before = clock.now();
    await nextTimestamp();
    assert.ok(clock.now() - before >= 2_000);
    await mergePromise;
    tsoRequests();
    await nextTimestamp();
    assert.deepEqual(tsoRequests(), { "tso-1": 1 });
  }, { cluster: { apiVersion: "v2", services: { tso: 3 } } }));

test("[PD-015] a keyspace in a dedicated group does not fall back to PD when its TSO servers are down", () =>
  withServices(async ({ clock, cluster, pd }) => {
    const view = pd.with({ keys: v2Codec("txn", cluster.createKeyspace("shop").id) });
    cluster.services.splitGroup(["shop"]);
    for (const { address, kind } of cluster.services.servers()) {
      if (kind === "tso") cluster.network.setLink(address, "refusing");
    }
    const error = await rejectsKind(clock.run(view.timestamp({ timeoutMs: 5_000 })), "timeout");
    assert.match(String((error.cause as Error).message), /refused/);
    assert.equal(cluster.calls.get("Tso"), 0);
  }, { cluster: { apiVersion: "v2" } }));

test("[PD-043] a keyspace that moves to a dedicated group while idle gets no more timestamps from PD", () =>
  withServices(async ({ clock, cluster, pd }) => {
    const names = ["tso-1", "tso-2"];
    for (const name of names) await cluster.services.stop(name);
    const view = pd.with({ keys: v2Codec("txn", cluster.createKeyspace("shop").id) });
    await clock.run(view.timestamp());
    assert.equal(cluster.calls.get("Tso", "pd-1"), 1);
    for (const name of names) await cluster.services.start(name);
    cluster.services.splitGroup(["shop"]);
    await clock.advance(3_600_000);
    await clock.run(view.timestamp());
    assert.equal(cluster.calls.get("Tso", "pd-1"), 1);
  }, { cluster: { apiVersion: "v2" } }));

test("[PD-016] region lookups go to the router service and fall back to PD", () =>
  withServices(async ({ clock, cluster, pd }) => {
    const lookUp = (leaderOnly: boolean) =>
      clock.run(pd.meta().regionByKey(new Uint8Array(1), { deadline: deadlineOf(clock), leaderOnly }));
    const requests = (): number[] => {
      const counts = ["pd-1", "router-1", "router-2"].map((name) => cluster.calls.get("GetRegion", name));
      cluster.calls.clear();
      return counts;
    };
    await clock.run(pd.storage.put(`/ms/${cluster.clusterId}/router/registry/a`, "no JSON"));
    // Routers are discovered in the background.
    for (let i = 0; i < 3; i++) await lookUp(false);
    requests();
    for (let i = 0; i < 4; i++) assert.equal((await lookUp(false))?.id, cluster.regions()[0]?.id);
    assert.deepEqual(requests(), [0, 2, 2]);
    await lookUp(true);
    await clock.run(pd.region("a"));
    assert.deepEqual(requests(), [2, 0, 0], "leader-only lookups bypass the routers");

    cluster.faults.add({ method: "GetRegion", member: "router-1" }, fault.grpcStatus());
    await cluster.services.stop("router-2");
    for (let i = 0; i < 4; i++) assert.equal((await lookUp(false))?.id, cluster.regions()[0]?.id);
    assert.deepEqual(requests(), [4, 1, 0]);
  }, { cluster: { services: { routers: 2 } } }));

test("[PD-016] only one lookup probes an unresponsive router, and it falls back to PD within its deadline", () =>
  withServices(async ({ clock, cluster, pd }) => {
    const keys = [new Uint8Array(1), new Uint8Array(2)];
    /** Runs `count` concurrent lookups and returns their durations. */
    const lookUp = (count: number): Promise<number[]> =>
      clock.run(Promise.all(Array.from({ length: count }, async () => {
        const deadline = Deadline.after(clock, 3_000);
        assert.equal((await pd.meta().regionsByKeys(keys, { deadline, leaderOnly: false })).length, 1);
        return deadline.elapsedMs();
      })));
    for (let i = 0; i < 4; i++) await lookUp(1);
    cluster.network.setLink(addressOf(cluster, "router-1"), "silent");
    assert.deepEqual(await lookUp(1), [1_500]);
    assert.deepEqual(await lookUp(3), [0, 0, 0]);
    await clock.advance(10_000);
    assert.deepEqual(await lookUp(3), [1_500, 0, 0]);
  }, { cluster: { services: { routers: 1 } } }));

test("[PD-017] tokens come from the resource manager primary, and group settings from PD", async () => {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock, services: { resourceManagers: 2 } });
  const client = await clock.run(connect(cluster, { resourceControl: true }));
  await clock.run(client.pd.resourceGroups.add("slow", { unitsPerSecond: 1_000 }));
  const raw = client.raw.with({ resourceGroup: "slow" });
  /** Uses the group for a minute and returns the servers that received AcquireTokenBuckets. */
  const requests = async (): Promise<string[]> => {
    cluster.calls.clear();
    for (let i = 0; i < 60; i++) {
      await clock.run(raw.put("key", "value"));
      await clock.advance(1_000);
    }
    const names = ["pd-1", "resource-manager-1", "resource-manager-2"];
    return names.filter((name) => cluster.calls.get("AcquireTokenBuckets", name) > 0);
  };
  await requests();
  assert.deepEqual(await requests(), ["resource-manager-1"]);
  await cluster.services.stop("resource-manager-1");
  await requests();
  assert.deepEqual(await requests(), ["resource-manager-2"]);
  const group = await clock.run(client.pd.resourceGroups.get("slow", { consumption: true }));
  assert.ok((group?.consumption?.writes ?? 0) > 200, "both resource managers reported consumption");
  await clock.run(client.close());
  await cluster.close();
  assert.equal(clock.pendingTimers, 0);
});

test("[PD-017] tokens come from PD if the resource manager is unresponsive", async () => {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock, services: { resourceManagers: 1 } });
  const client = await clock.run(connect(cluster, { resourceControl: true }));
  await clock.run(client.pd.resourceGroups.add("slow", { unitsPerSecond: 1_000 }));
  const raw = client.raw.with({ resourceGroup: "slow" });
  const sendWrites = async (): Promise<void> => {
    for (let i = 0; i < 60; i++) {
      await clock.run(raw.put("key", "value"));
      await clock.advance(1_000);
    }
  };
  await sendWrites();
  cluster.network.setLink(addressOf(cluster, "resource-manager-1"), "silent");
  cluster.calls.clear();
  await sendWrites();
  assert.ok(cluster.calls.get("AcquireTokenBuckets", "pd-1") > 0);
  await clock.run(client.close());
  await cluster.close();
  assert.equal(clock.pendingTimers, 0);
});

test("[PD-017] tokens come from PD if the resource manager rejects the request", async () => {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock, services: {} });
  const client = await clock.run(connect(cluster, { resourceControl: true }));
  await clock.run(client.pd.resourceGroups.add("slow", { unitsPerSecond: 1_000 }));
  cluster.faults.add(
    { method: "AcquireTokenBuckets", member: "resource-manager-1" },
    fault.grpcStatus(2, "unknown group"),
  );
  const raw = client.raw.with({ resourceGroup: "slow" });
  for (let i = 0; i < 120; i++) {
    await clock.run(raw.put("key", "value"));
    await clock.advance(1_000);
  }
  const requests = ["resource-manager-1", "pd-1"].map((name) =>
    cluster.calls.get("AcquireTokenBuckets", name)
  );
  assert.ok(requests.every((count) => count > 4), String(requests));
  await clock.run(client.close());
  await cluster.close();
});

test("[PD-043] [PD-015] timestamps increase under random elections, restarts and network faults", async () => {
  for (let seed = 1; seed <= 40; seed++) {
    const random = new SeededRandom(seed);
    await withServices(async ({ clock, cluster, pd }) => {
      const { services, network } = cluster;
      const timestamps: Timestamp[] = [];
      const pending: Promise<void>[] = [];
      const names = ["tso-1", "tso-2", "tso-3"];
      const actions = [
        () => services.transferPrimary(0, undefined, { electionMs: random.int(2_000) }),
        () => services.stop(random.pick(names), { electionMs: random.int(3_000) }),
        () => services.start(random.pick(names)),
        () => services.start(random.pick(names)),
        () => cluster.transferPdLeader(undefined, { electionMs: random.int(500) }),
        () => services.disconnect(random.pick(names)),
        () =>
          network.setLink(`${random.pick(names)}.playground:3379`, random.pick(["silent", "refusing", "up"])),
      ] as const;
      for (let step = 0; step < 40; step++) {
        pending.push(
          pd.timestamp({ timeoutMs: 60_000 }).then((timestamp) => void timestamps.push(timestamp)),
        );
        // Ignore impossible actions, such as moving the primary while all servers are stopped.
        Promise.resolve().then(random.pick(actions)).catch(() => {});
        await clock.advance(random.int(600));
      }
      for (const name of names) network.setLink(`${name}.playground:3379`, "up");
      await clock.run(Promise.all(pending));
      timestamps.forEach((timestamp, index) => {
        const before = timestamps[index - 1] ?? 0n;
        assert.ok(timestamp > before, `seed ${seed}: ${timestamp} after ${before}`);
      });
      assert.equal(timestamps.length, 40, `seed ${seed}`);
    }, {
      seed,
      cluster: { services: { tso: 3 } },
      pd: { tsoConcurrency: seed % 2 === 0 ? 1 : 4 },
    });
  }
});

function addressOf(cluster: Playground, name: string): string {
  const server = cluster.services.servers().find((candidate) => candidate.name === name);
  assert.ok(server !== undefined);
  return server.address;
}

function deadlineOf(clock: ManualClock): Deadline {
  return Deadline.after(clock, 10_000);
}
