// SPDX-License-Identifier: Apache-2.0
// Prints the traces of seeds, so that runtimes can be compared: `print_traces.ts 1 2 3`.

import { argv } from "node:process";
import { runScenario } from "./run.ts";
import { generateScenario } from "./scenario.ts";

for (const seed of argv.slice(2).map(Number)) {
  const { trace, requests } = await runScenario(generateScenario(seed));
  console.log(`${seed} ${trace} ${requests}`);
}
