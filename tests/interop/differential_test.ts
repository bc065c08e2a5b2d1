// SPDX-License-Identifier: Apache-2.0
// Runs the same seeded raw workload through client-go and this client, each on a new cluster, and compares
// every result and the final data. With TIKV_PD_ADDRS, both run on that cluster in turn instead.

import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { type ApiVersion, type Client, connect } from "../../mod.ts";
import { hex } from "../../src/bytes/hex.ts";
import { Playground } from "../../src/playground/mod.ts";
import { goProgram } from "../../tools/native_programs.ts";
import { testUnless } from "../helpers/skip.ts";
import { clusterActions, runGoSession } from "./go_session.ts";
import { assertSameResults, type CallResult, type ClusterChanges, runWorkload } from "./workload.ts";

type Api = "v1" | "v1ttl" | "v2";

const CALLS = 300;
const TIMEOUT_MS = 120_000;
const API_VERSIONS: Readonly<Record<Api, ApiVersion>> = { v1: 1, v1ttl: "v1ttl", v2: 2 };

const seedOverride = process.env["TIKV_SEED"];
const seeds = seedOverride === undefined ? [1, 2, 3] : [Number(seedOverride)];
const servers = process.env["TIKV_PD_ADDRS"];

const program = await goProgram("tests/interop/go");
if (program.state === "absent") {
  testUnless(program.reason)("both clients return the same raw results");
} else if (servers === undefined) {
  for (const api of ["v1", "v1ttl", "v2"] as const) {
    for (const seed of seeds) {
      const name = `both clients return the same raw results, seed ${seed} (${api})`;
      test(name, { timeout: TIMEOUT_MS }, async () => {
        const [goResults, ourResults] = await Promise.all([
          runWithClientGo(program.path, api, seed),
          runWithThisClient(api, seed),
        ]);
        assertSameResults(goResults, ourResults, { seed, calls: CALLS, file: "differential_test.ts" });
      });
    }
  }
} else {
  for (const seed of seeds) {
    test(
      `both clients return the same raw results on a real cluster, seed ${seed}`,
      { timeout: TIMEOUT_MS },
      async () => {
        const [goResults, ourResults] = await runOnRealCluster(program.path, servers, seed);
        assertSameResults(goResults, ourResults, { seed, calls: CALLS, file: "differential_test.ts" });
      },
    );
  }
}

async function runWithClientGo(path: string, api: Api, seed: number): Promise<CallResult[]> {
  await using cluster = await Playground.start({
    stores: 3,
    apiVersion: api,
    ports: {},
    crashAction: "reject",
  });
  return await goHistory(path, ["--pd", cluster.pdAddresses.join(","), "--api", api], { seed, cluster });
}

async function goHistory(
  path: string,
  args: readonly string[],
  { seed, cluster }: { readonly seed: number; readonly cluster?: Playground },
): Promise<CallResult[]> {
  const actions = cluster === undefined ? {} : clusterActions(cluster);
  const workloadArgs = ["workload", ...args, "--seed", String(seed), "--calls", String(CALLS)];
  const { lines, stderr } = await runGoSession(path, workloadArgs, { actions, timeoutMs: TIMEOUT_MS });
  const last = lines.at(-1);
  assert.equal(last?.["ok"], true, `client-go did not finish: ${JSON.stringify(last)} ${stderr}`);
  return lines.slice(0, -1) as unknown as CallResult[];
}

async function runWithThisClient(api: Api, seed: number): Promise<CallResult[]> {
  await using cluster = await Playground.start({
    stores: 3,
    apiVersion: api,
    ports: {},
    crashAction: "reject",
  });
  await using client = await connect(cluster.pdAddresses, { apiVersion: API_VERSIONS[api] });
  const changes = {
    split: (key: Uint8Array) => cluster.split(key),
    transferLeader: (key: Uint8Array) => cluster.transferLeader(key),
  };
  return await runWorkload(client, { seed, calls: CALLS, changes });
}

/** Runs the clients in turn, clearing the key range before each. */
async function runOnRealCluster(
  path: string,
  pd: string,
  seed: number,
): Promise<[CallResult[], CallResult[]]> {
  await using client = await connect(pd.split(","), { apiVersion: "v1ttl" });
  await client.raw.deleteRange({ start: "k", end: "l" });
  const goResults = await goHistory(path, ["--pd", pd, "--api", "v1ttl", "--control", "pd"], { seed });
  await client.raw.deleteRange({ start: "k", end: "l" });
  return [goResults, await runWorkload(client, { seed, calls: CALLS, changes: splitOnlyChanges(client) })];
}

/** Skips existing boundaries, where SplitRegions blocks for seconds. PD has no RPC to transfer a leader. */
function splitOnlyChanges(client: Client): ClusterChanges {
  return {
    split: async (key) => {
      for await (const region of client.pd.regions({ start: key })) {
        if (hex(region.start) !== hex(key)) await client.pd.splitRegions([key]);
        break;
      }
    },
    transferLeader: () => {},
  };
}
