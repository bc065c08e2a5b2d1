// SPDX-License-Identifier: Apache-2.0
// Runs every scenario with client-go and this client on one playground, in both roles. Skipped if Go is not
// installed.

import assert from "node:assert/strict";
import { test } from "node:test";
import { goProgram } from "../../tools/native_programs.ts";
import { testUnless } from "../helpers/skip.ts";
import { type PairOptions, startPair } from "./pair.ts";
import { REGION_STARTS, type Scenario, type ScenarioContext } from "./scenario.ts";
import { COMMIT_SCENARIOS } from "./scenarios_commit.ts";
import { FAIR_SCENARIOS, GC_SCENARIO, PIPELINED_SCENARIOS } from "./scenarios_go.ts";
import { LOCK_SCENARIOS } from "./scenarios_lock.ts";
import { OUR_SCENARIOS } from "./scenarios_ours.ts";
import { READ_SCENARIOS } from "./scenarios_read.ts";

interface ScenarioRun {
  readonly name: string;
  readonly scenario: Scenario;
  /** Whether client-go plays the scenario's first role. */
  readonly isGoFirst: boolean;
}

const TWO_CLIENT_RUNS: readonly ScenarioRun[] = [...COMMIT_SCENARIOS, ...LOCK_SCENARIOS, ...READ_SCENARIOS]
  .flatMap((
    scenario,
  ) => [
    { name: `client-go, then this client: ${scenario.name}`, scenario, isGoFirst: true },
    { name: `this client, then client-go: ${scenario.name}`, scenario, isGoFirst: false },
  ]);
const THIS_CLIENT_RUNS: readonly ScenarioRun[] = OUR_SCENARIOS.map((scenario) => ({
  name: `this client: ${scenario.name}`,
  scenario,
  isGoFirst: false,
}));
const CLIENT_GO_RUNS: readonly ScenarioRun[] = [...FAIR_SCENARIOS, ...PIPELINED_SCENARIOS].map(
  (
    scenario,
  ) => ({
    name: `client-go: ${scenario.name}`,
    scenario,
    isGoFirst: true,
  }),
);
const GC_RUNS: readonly ScenarioRun[] = [{
  name: `client-go: ${GC_SCENARIO.name}`,
  scenario: GC_SCENARIO,
  isGoFirst: true,
}];

const CONFIGS: Readonly<Record<string, PairOptions & { readonly runs: readonly ScenarioRun[] }>> = {
  "v1": { api: "v1", runs: [...TWO_CLIENT_RUNS, ...THIS_CLIENT_RUNS, ...CLIENT_GO_RUNS] },
  "v2": {
    api: "v2",
    runs: [...TWO_CLIENT_RUNS, ...THIS_CLIENT_RUNS, ...CLIENT_GO_RUNS].filter(({ scenario }) =>
      !PIPELINED_SCENARIOS.includes(scenario)
    ),
  },
  // The pinned client-go has the GC protocol of PD 8.5.
  "v1 on 8.5": { api: "v1", version: "8.5", runs: GC_RUNS },
  "v2 on 8.5": { api: "v2", version: "8.5", runs: GC_RUNS },
  "v1 over mutual TLS": {
    api: "v1",
    withTls: true,
    runs: TWO_CLIENT_RUNS.filter(({ name }) => /a commit|under locks|reads its/.test(name)),
  },
};

const TIMEOUT_MS = 120_000;

const program = await goProgram("tests/interop/go");
if (program.state === "absent") {
  testUnless(program.reason)("transactions interoperate with client-go");
} else {
  const { path } = program;
  // The first test runs all scenarios on all clusters concurrently; each test then checks its result.
  let failuresByConfig: Map<string, Promise<ReadonlyMap<string, unknown>>> | undefined;
  for (const [kind, { runs }] of Object.entries(CONFIGS)) {
    for (const { name } of runs) {
      test(`${name} (${kind})`, { timeout: TIMEOUT_MS }, async () => {
        failuresByConfig ??= new Map(
          Object.entries(CONFIGS).map(([configName, options]) => [configName, runAll(path, options)]),
        );
        const failures = await failuresByConfig.get(kind);
        assert.equal(failures?.has(name), true, "the scenario was not run");
        const failure = failures?.get(name);
        if (failure !== undefined) throw failure;
      });
    }
  }
}

/** Returns each scenario's error, or undefined if it passed. */
async function runAll(
  path: string,
  options: PairOptions & { readonly runs: readonly ScenarioRun[] },
): Promise<ReadonlyMap<string, unknown>> {
  const prefixOf = (index: number): string => `${String(index).padStart(3, "0")}/`;
  const splitKeys = options.runs.flatMap((_, i) =>
    ["", ...REGION_STARTS].map((name) => `${prefixOf(i)}${name}`)
  );
  await using pair = await startPair(path, { ...options, splitKeys });
  const failures = new Map<string, unknown>();
  for (const [i, { name, scenario, isGoFirst }] of options.runs.entries()) {
    const prefix = prefixOf(i);
    const [client1, client2] = isGoFirst ? [pair.go, pair.ours] : [pair.ours, pair.go];
    const context: ScenarioContext = {
      client1,
      client2,
      pair,
      key: (suffix) => prefix + suffix,
      range: { start: prefix, end: prefixOf(i).replace("/", "0") },
    };
    failures.set(name, await scenario.run(context).then(() => undefined, (error: unknown) => error));
    pair.cluster.faults.clear();
  }
  return failures;
}
