// SPDX-License-Identifier: Apache-2.0
// Runs each layer's workload in the simulator. `TIKV_SEED=7` here is `deno task simulate --seed 7 --with
// '{"layer":"kv"}'`, which also shrinks a failure.

import { test } from "node:test";
import { LAYERS } from "./layers/layers.ts";
import { forEachSeed } from "./seeds.ts";
import { runScenario } from "./simulator/run.ts";
import { generateScenario } from "./simulator/scenario.ts";

for (const layer of Object.keys(LAYERS)) {
  test(
    `${layer}: the invariants hold under faults, and every call succeeds afterwards`,
    { timeout: 900_000 },
    async () => {
      await forEachSeed(3, async (seed) => void await runScenario({ ...generateScenario(seed), layer }), {
        differByRuntime: true,
      });
    },
  );
}
