// SPDX-License-Identifier: Apache-2.0
// Runs the same seeded transactions through client-go and this client, on separate clusters, and compares
// every result, error kind and snapshot.

import process from "node:process";
import { test } from "node:test";
import { goProgram } from "../../tools/native_programs.ts";
import { testUnless } from "../helpers/skip.ts";
import { type PairOptions, startPair } from "./pair.ts";
import { runTxnHistory } from "./txn_history.ts";
import { assertSameResults, type CallResult } from "./workload.ts";

const CALLS = 500;
const TIMEOUT_MS = 120_000;

const seedOverride = process.env["TIKV_SEED"];
const seeds = seedOverride === undefined ? [1, 2, 3] : [Number(seedOverride)];

const CONFIGS: Readonly<Record<string, PairOptions>> = {
  "v1": { api: "v1", splitKeys: ["k06", "k12"] },
  "v2": { api: "v2", splitKeys: ["k06", "k12"] },
};

const program = await goProgram("tests/interop/go");
if (program.state === "absent") {
  testUnless(program.reason)("both clients return the same transaction results");
} else {
  const { path } = program;
  for (const [kind, options] of Object.entries(CONFIGS)) {
    for (const seed of seeds) {
      test(
        `both clients return the same transaction results, seed ${seed} (${kind})`,
        { timeout: TIMEOUT_MS },
        async () => {
          const [goResults, ourResults] = await Promise.all([
            runHistory(path, { ...options, seed, isOurs: false }),
            runHistory(path, { ...options, seed, isOurs: true }),
          ]);
          assertSameResults(goResults, ourResults, { seed, calls: CALLS, file: "txn_differential_test.ts" });
        },
      );
    }
  }
}

async function runHistory(
  path: string,
  { seed, isOurs, ...options }: PairOptions & { readonly seed: number; readonly isOurs: boolean },
): Promise<CallResult[]> {
  await using pair = await startPair(path, options);
  return await runTxnHistory(isOurs ? pair.ours : pair.go, {
    seed,
    calls: CALLS,
    observer: await pair.connectOurs(),
    split: (key) => pair.split(key),
    transferLeader: (key) => pair.transferLeader(key),
  });
}
