// SPDX-License-Identifier: Apache-2.0
// The steps that run on real TiKV and PD, in `deno task cluster`.

import type { ChaosSpec } from "../../tests/chaos/spec.ts";
import type { Binaries } from "../cluster/binaries.ts";
import type { ClusterSpec } from "../cluster/config.ts";
import type { RuntimeName } from "../runtimes.ts";
import { GO } from "./prerequisites.ts";
import { FAILED, type Outcome, type Print, secondsSince, type Step, sum, summary } from "./step.ts";
import { runSuite, RUNTIMES, type Suite, testFiles } from "./suite.ts";

type Mode = "raw" | "txn";

/** The configurations under test. Each gets its own cluster, as API V1 cannot mix raw and transactional keys. */
const CONFIGURATIONS: readonly (readonly [ClusterSpec["apiVersion"], Mode])[] = [
  ["v1", "txn"],
  ["v2", "txn"],
  ["v1", "raw"],
  ["v2", "raw"],
  ["v1ttl", "raw"],
];

/** The contract suite of a mode in one runtime. */
export function contractSuite(mode: Mode, runtime: RuntimeName): Suite {
  const files = testFiles(
    "contract/cluster_test.ts",
    ...mode === "txn" ? ["simulation/cluster_test.ts"] : [],
  );
  return {
    name: `contract (${runtime})`,
    runtime,
    files,
    env: { TIKV_MODE: mode },
  };
}

/** The KV Connect clients, and the test suites of the packages that have an adapter. */
function adapterSuite(): Suite {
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
    const total = sum(outcomes);
    if (total.failed > 0) cluster.keepLogs();
    return total;
  });
}

/**
 * Everything that runs on TiKV, longest first. The short run has every kind of check once, mostly on API V2.
 * The long run repeats each on API V1 and V2, with more rounds.
 */
export function tikvSteps(
  binaries: () => Promise<Binaries>,
  { isLong }: { readonly isLong: boolean },
): Step[] {
  type ApiVersion = ClusterSpec["apiVersion"];
  const step = (
    apiVersion: ApiVersion,
    what: string,
    { suites, stores = 3 }: { readonly suites: readonly Suite[]; readonly stores?: number },
  ): Step => {
    const name = `${apiVersion} ${what}`;
    return {
      name,
      files: suites.flatMap(({ files }) => files),
      run: async (print) =>
        runOnCluster({ binaries: await binaries(), apiVersion, stores }, { name, suites, print }),
    };
  };
  /** `shortEnv` applies only to the short run. */
  const suite = (name: string, file: string, shortEnv: Suite["env"] = {}): Suite => (
    { name, runtime: "deno", files: testFiles(file), env: isLong ? {} : shortEnv }
  );
  const versions: readonly ApiVersion[] = isLong ? ["v1", "v2"] : ["v2"];

  // The configurations take turns through the runtimes. With one store, the tests that kill stores or move
  // leaders are omitted.
  const contracts = CONFIGURATIONS.map(([apiVersion, mode], index): Step => {
    const isWhole = isLong || apiVersion === "v2";
    const contract = contractSuite(mode, RUNTIMES[index % RUNTIMES.length] ?? "deno");
    const suites = mode === "txn" && isWhole ? [contract, adapterSuite()] : [contract];
    return step(apiVersion, mode, { suites, stores: isWhole ? 3 : 1 });
  });
  // The short run has a third of the suite.
  const edge = (["txn", "raw"] as const).map((mode) => {
    const contract = contractSuite(mode, "bun");
    const env = { ...contract.env, TIKV_TRANSPORT: "edge", TIKV_SHARD: isLong ? "1/1" : "1/3" };
    return step("v1", `edge ${mode}`, { suites: [{ ...contract, env }], stores: 1 });
  });
  const differential: Step = {
    ...step("v1ttl", "differential", {
      suites: [suite("client-go", "interop/differential_test.ts")],
      stores: 1,
    }),
    prerequisites: [GO],
  };
  const serializable = versions.map((apiVersion) =>
    step(apiVersion, "serializable", {
      // Four rounds include every kind of fault.
      suites: [suite("Elle and replay", "checkers/serializable_test.ts", { TIKV_TRANSACTIONS: "1000" })],
    })
  );
  // The Go program uses API V1.
  const hotKeys = step("v1", "hot keys", {
    suites: [
      suite("checker", "checkers/contention_test.ts", { TIKV_TRANSACTIONS: "240" }),
      suite("callbacks", "checkers/programs_test.ts", { TIKV_TRANSACTIONS: "180" }),
    ],
  });
  const liveData = versions.map((apiVersion) =>
    step(apiVersion, "live data", {
      suites: [suite("checkers", "simulation/live_data_cluster_test.ts", { TIKV_ROUNDS: "4" })],
    })
  );
  /** A step whose test starts its own servers. */
  const chaosStep = (apiVersion: ApiVersion, what: string, file: string): Step => {
    const [name, files] = [`${apiVersion} ${what}`, testFiles(file)];
    return {
      name,
      files,
      run: async (print) => {
        const spec: ChaosSpec = { binaries: await binaries(), apiVersion, isLong };
        return runSuite(
          { name, runtime: "deno", files, env: { TIKV_CHAOS_SPEC: JSON.stringify(spec) } },
          print,
        );
      },
    };
  };
  const chaos = versions.map((apiVersion) => chaosStep(apiVersion, "chaos", "chaos/processes_test.ts"));
  const microservices = chaosStep("v2", "microservices", "chaos/services_test.ts");
  // The guide is written for a new cluster with the default API version.
  const guide = suite("guide", "cli/production_guide_test.ts");
  const memory = suite("memory", "cli/backup/memory_test.ts", { TIKV_BACKUP_ROWS: "200" });
  const drill = suite("restore drill", "cli/backup/drill_test.ts", { TIKV_ROUNDS: "1" });
  // Last, because it restarts the cluster from a copy of its disks.
  const accidents = suite("accidents", "cli/backup/accidents_test.ts");
  const backups = [
    step(
      "v1",
      "backup",
      isLong ? { suites: [guide, drill, accidents] } : { suites: [guide, accidents], stores: 1 },
    ),
    step("v2", "backup", { suites: isLong ? [memory, drill, accidents] : [memory, drill] }),
  ];
  const [txnContracts, rawContracts] = [contracts.slice(0, 2).toReversed(), contracts.slice(2)];
  const steps = [
    ...txnContracts,
    ...chaos,
    microservices,
    ...backups,
    ...serializable,
    ...liveData,
    ...rawContracts,
    ...edge,
    hotKeys,
    differential,
  ];
  // The steps wait for failovers and resolved timestamps much of the time, so three share two cores.
  return steps.map((one) => ({ ...one, load: 0.9 }));
}

/** The rolling upgrade drill. */
export function upgradeStep(from: Binaries, to: Binaries): Step {
  const name = "rolling upgrade";
  const env = { TIKV_UPGRADE_SPEC: JSON.stringify({ from, to }) };
  const files = testFiles("chaos/upgrade_test.ts");
  return { name, files, run: (print) => runSuite({ name, runtime: "deno", files, env }, print) };
}
