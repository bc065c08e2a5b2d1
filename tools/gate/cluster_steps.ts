// SPDX-License-Identifier: Apache-2.0
// The steps that run on server processes: the Go test servers in the gate, TiKV in `deno task cluster test`.

import type { Binaries } from "../cluster/binaries.ts";
import type { ClusterSpec } from "../cluster/config.ts";
import type { RuntimeName } from "../runtimes.ts";
import { FAILED, type Outcome, type Print, secondsSince, type Step, sum, summary } from "./step.ts";
import { runSuite, RUNTIMES, type Suite, testFiles } from "./suite.ts";

type Mode = "raw" | "txn";

/** The configurations under test. Each gets its own cluster, as API V1 cannot mix raw and transactional keys. */
export const CONFIGURATIONS: readonly (readonly [ClusterSpec["apiVersion"], Mode])[] = [
  ["v1", "txn"],
  ["v2", "txn"],
  ["v1", "raw"],
  ["v2", "raw"],
  ["v1ttl", "raw"],
];

/** The contract suite of a mode in one runtime. */
export function contractSuite(mode: Mode, runtime: RuntimeName, shard?: string): Suite {
  const files = testFiles(
    "contract/cluster_test.ts",
    ...mode === "txn" ? ["simulation/cluster_test.ts"] : [],
  );
  return {
    name: `contract (${runtime})`,
    runtime,
    files,
    env: { TIKV_MODE: mode, ...shard && { TIKV_SHARD: shard } },
  };
}

/** The KV Connect clients, and the test suites of the packages that have an adapter. */
export function adapterSuite(): Suite {
  const files = testFiles("integrations/kv_connect_test.ts", "integrations/packages_test.ts");
  return { name: "KV and adapters", runtime: "deno", files };
}

/** Runs suites one after another on a new cluster. It fails if a store panics or a server exits. */
export async function runOnCluster(
  spec: ClusterSpec,
  { name, suites, print }: {
    readonly name: string;
    readonly suites: readonly Suite[];
    readonly print: Print;
  },
): Promise<Outcome> {
  // It imports the client, and a syntax error there must not prevent the static checks.
  const { withCluster } = await import("../cluster/local_cluster.ts");
  return await withCluster(spec, async (cluster) => {
    const outcomes: Outcome[] = [];
    for (const suite of suites) {
      const start = performance.now();
      const env = { ...cluster.environment, ...suite.env };
      const outcome = await runSuite({ ...suite, name: `${name} ${suite.name}`, env }, print);
      print(`  ${suite.name}: ${summary(outcome)}, ${secondsSince(start)}`);
      const crashes = cluster.crashes();
      for (const crash of crashes) print(`  FAILED: ${crash}`);
      outcomes.push(outcome, ...crashes.map(() => FAILED));
      if (crashes.length > 0) break;
    }
    return sum(outcomes);
  });
}

/** Everything that runs on TiKV, with three stores. The configurations take turns through the runtimes. */
export function tikvSteps(binaries: () => Promise<Binaries>): Step[] {
  const contracts = CONFIGURATIONS.map(([apiVersion, mode], index): Step => {
    const name = `${apiVersion} ${mode}`;
    const contract = contractSuite(mode, RUNTIMES[index % RUNTIMES.length] ?? "deno");
    const suites = mode === "txn" ? [contract, adapterSuite()] : [contract];
    return {
      name,
      run: async (print) =>
        runOnCluster({ binaries: await binaries(), apiVersion, stores: 3 }, { name, suites, print }),
    };
  });
  const chaos = ["v1", "v2"].map((apiVersion): Step => {
    const name = `${apiVersion} chaos`;
    return {
      name,
      load: 2,
      run: async (print) => {
        const env = { TIKV_CHAOS_SPEC: JSON.stringify({ binaries: await binaries(), apiVersion }) };
        return runSuite({ name, runtime: "deno", files: testFiles("chaos/processes_test.ts"), env }, print);
      },
    };
  });
  const serializable = (["v1", "v2"] as const).map((apiVersion): Step => {
    const name = `${apiVersion} serializable`;
    const suites: Suite[] = [{
      name: "Elle and replay",
      runtime: "deno",
      files: testFiles("checkers/serializable_test.ts"),
    }];
    // The Go program uses API V1.
    if (apiVersion === "v1") {
      suites.push({ name: "hot keys", runtime: "deno", files: testFiles("checkers/contention_test.ts") });
    }
    return {
      name,
      run: async (print) =>
        runOnCluster({ binaries: await binaries(), apiVersion, stores: 3 }, { name, suites, print }),
    };
  });
  const liveData = (["v1", "v2"] as const).map((apiVersion): Step => {
    const name = `${apiVersion} live data`;
    const suites: Suite[] = [{
      name: "checkers",
      runtime: "deno",
      files: testFiles("simulation/live_data_cluster_test.ts"),
    }];
    return {
      name,
      run: async (print) =>
        runOnCluster({ binaries: await binaries(), apiVersion, stores: 3 }, { name, suites, print }),
    };
  });
  const drills = (["v1", "v2"] as const).map((apiVersion): Step => {
    const name = `${apiVersion} backup`;
    // The guide is written for a new cluster with the default API version.
    const first = apiVersion === "v1" ? "production_guide" : "backup/memory";
    const files = testFiles(`cli/${first}_test.ts`, "cli/backup/drill_test.ts");
    const suites: Suite[] = [{ name: "restore drill", runtime: "deno", files }, {
      // Last, because it restarts the cluster from a copy of its disks.
      name: "backup accidents",
      runtime: "deno",
      files: testFiles("cli/backup/accidents_test.ts"),
    }];
    return {
      name,
      load: 2,
      run: async (print) =>
        runOnCluster({ binaries: await binaries(), apiVersion, stores: 3 }, { name, suites, print }),
    };
  });
  return [...contracts, ...serializable, ...liveData, ...chaos, ...drills];
}
