// SPDX-License-Identifier: Apache-2.0
// Runs a real PD in microservice mode, kills and gracefully stops its TSO servers, and switches modes. Prints
// the highest TSO latency of each step. Runs in `deno task cluster test`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { v2Codec } from "../../src/codec/keyspace.ts";
import type { ClientEvent } from "../../src/observe/events.ts";
import type { Pd } from "../../src/pd/mod.ts";
import { poll } from "../../tools/cluster/poll.ts";
import type { Server } from "../../tools/cluster/server.ts";
import { withCluster } from "../../tools/cluster/local_cluster.ts";
import { chaosSpec } from "./spec.ts";

/** A keyspace group in PD's HTTP API. */
interface KeyspaceGroupJson {
  readonly "members": readonly unknown[] | null;
  readonly "split-state"?: unknown;
}

/** Requests timestamps continuously and checks that they increase. */
class TsoPoller {
  readonly #pd: Pd;
  readonly #done: Promise<void>;
  #isStopped = false;
  #last = 0n;
  #count = 0;
  #maxLatencyMs = 0;

  constructor(pd: Pd) {
    this.#pd = pd;
    this.#done = this.#run();
  }

  /** Waits for 20 more timestamps and returns the highest latency since the last call. */
  async maxLatency(): Promise<number> {
    const targetCount = this.#count + 20;
    await Promise.race([
      this.#done,
      poll("timestamps arrive", () => Promise.resolve(this.#count >= targetCount || undefined)),
    ]);
    const maxLatencyMs = Math.round(this.#maxLatencyMs);
    this.#maxLatencyMs = 0;
    return maxLatencyMs;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#done;
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      const startedAt = performance.now();
      const timestamp = await this.#pd.timestamp({ timeoutMs: 60_000 });
      this.#maxLatencyMs = Math.max(this.#maxLatencyMs, performance.now() - startedAt);
      assert.ok(timestamp > this.#last, `${timestamp} after ${this.#last}`);
      this.#last = timestamp;
      this.#count++;
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  }
}

const { binaries, apiVersion } = chaosSpec();

test(
  "[PD-015] [PD-043] timestamps keep increasing across TSO service failovers and PD mode switches",
  async () => {
    await withCluster({ binaries, apiVersion, stores: 1, hasServices: true }, async (servers) => {
      const [member = assert.fail()] = servers.members;
      const { launch } = member;
      let address = "";
      const observe = (event: ClientEvent): void => {
        if (event.type === "timestamps") ({ address } = event);
      };
      await using client = await connect(launch.address, { apiVersion: 2, dataMode: "txn", observe });
      const { pd } = client;
      assert.deepEqual((await pd.clusterInfo()).serviceModes, ["api"]);
      // PD responds only when it has split the keyspace's regions.
      await using admin = await connect(launch.address, {
        apiVersion: 2,
        pdTimeoutMs: 60_000,
        timeoutMs: 60_000,
      });
      const shop = await admin.pd.http("POST", "/pd/api/v2/keyspaces", { body: { name: "shop" } }) as {
        readonly id: number;
      };
      const pollers = [new TsoPoller(pd), new TsoPoller(pd.with({ keys: v2Codec("txn", shop.id) }))];
      const step = async (name: string, body: () => Promise<unknown>): Promise<void> => {
        await body();
        const latencies = await Promise.all(pollers.map((poller) => poller.maxLatency()));
        console.log(`${name}: ${latencies.join(" and ")} ms at most, served by ${address}`);
      };
      // Each keyspace discovers the TSO service separately and uses PD until then.
      const primary = (): Promise<Server> =>
        poll(
          "the service is used",
          () => Promise.resolve(servers.services.find((server) => server.launch.address === address)),
        );
      const defaultGroup = async (): Promise<KeyspaceGroupJson> =>
        await pd.http("GET", "/pd/api/v2/tso/keyspace-groups/0") as KeyspaceGroupJson;

      await step(
        "steady state",
        () => poll("the service is found", () => Promise.resolve(address !== launch.address || undefined)),
      );
      const first = await primary();
      await step("the primary shuts down gracefully", () => first.stop("SIGTERM"));
      await first.start();
      const second = await primary();
      await step("the primary is killed", () => second.stop());
      await second.start();
      await step("a keyspace gets its own group", async () => {
        // PD assigns registered servers to a group once a second, and splits only a group that has two.
        await poll(
          "the default group has both TSO servers",
          async () => (await defaultGroup()).members?.length === 2,
        );
        await pd.http("POST", "/pd/api/v2/tso/keyspace-groups/0/split", {
          body: { "new-id": 1, "keyspaces": [shop.id] },
        });
        await poll("the split ends", async () => (await defaultGroup())["split-state"] === undefined);
      });
      await client.transaction((txn) => txn.put("key", "value"));
      await step("a TSO server is killed after the split", async () => {
        await servers.services[1]?.stop();
        await servers.services[1]?.start();
      });
      await step(
        "the keyspace groups are merged",
        () => pd.http("POST", "/pd/api/v2/tso/keyspace-groups/0/merge", { body: { "merge-list": [1] } }),
      );
      const restartPd = async (hasServices: boolean): Promise<void> => {
        await member.stop("SIGTERM");
        await member.start({
          ...launch,
          args: launch.args.slice(hasServices ? 0 : ["services", "api"].length),
        });
        await servers.leader();
      };
      await step("PD serves TSO itself", async () => {
        await Promise.all(servers.services.map((server) => server.stop()));
        await restartPd(false);
      });
      assert.equal(address, launch.address);
      await step("PD returns to microservice mode", async () => {
        for (const server of servers.services) await server.start();
        await restartPd(true);
      });
      assert.equal((await client.transaction((txn) => txn.get("key")))?.length, 5);
      for (const poller of pollers) await poller.stop();
    });
  },
);
