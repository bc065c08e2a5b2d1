// SPDX-License-Identifier: Apache-2.0
// `deno task test` runs the quick steps, and `deno task ok` (`--full`) all steps.
//   --only a,b     runs the steps whose names start with one of these
//   --list         prints the steps and their prerequisites
//   --require a,b  fails, instead of skipping, where one of these prerequisites is missing
//   --remaining    leaves out the quick steps, and adds the result of the last `deno task test`

import { existsSync } from "node:fs";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PREREQUISITES } from "./prerequisites.ts";
import { finalReport, type Outcome, runSteps, selectSteps, sum } from "./step.ts";
import { ALL_STEPS, QUICK_STEPS } from "./steps.ts";
import { passedTests, REPORTS } from "./suite.ts";

const QUICK_RESULT = join(REPORTS, "quick.json");

async function loadQuickResult(): Promise<Outcome> {
  if (!existsSync(QUICK_RESULT)) {
    throw new TypeError("--remaining needs a result: run `deno task test` first");
  }
  const { outcome, names } = JSON.parse(await readFile(QUICK_RESULT, "utf8"));
  for (const name of names) passedTests.add(name);
  return outcome;
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    args: Deno.args,
    options: {
      full: { type: "boolean" },
      only: { type: "string" },
      list: { type: "boolean" },
      require: { type: "string" },
      remaining: { type: "boolean" },
    },
  });
  const required = values.require?.split(",") ?? [];
  const known = PREREQUISITES.map(({ name }) => name);
  const unknown = required.find((name) => !known.includes(name));
  if (unknown !== undefined) {
    throw new TypeError(`Unknown prerequisite "${unknown}": expected ${known.join(", ")}`);
  }

  const isQuick = !values.full && !values.remaining && values.only === undefined;
  const steps = isQuick ? QUICK_STEPS : selectSteps(ALL_STEPS, values.only ?? "")
    .filter((step) => !values.remaining || !QUICK_STEPS.includes(step));
  if (values.list) {
    for (const { name, prerequisites } of steps) {
      console.log(
        prerequisites ? `${name} [needs ${prerequisites.map((one) => one.name).join(", ")}]` : name,
      );
    }
    return 0;
  }

  await mkdir(REPORTS, { recursive: true });
  if (isQuick) await rm(QUICK_RESULT, { force: true });
  const earlier = values.remaining ? [await loadQuickResult()] : [];
  const outcome = sum([...earlier, await runSteps(steps, { required })]);
  if (isQuick) await writeFile(QUICK_RESULT, JSON.stringify({ outcome, names: [...passedTests] }));
  console.log(finalReport(outcome));
  return outcome.failed === 0 ? 0 : 1;
}

try {
  Deno.exit(await main());
} catch (error) {
  if (!(error instanceof TypeError)) throw error;
  console.error(error.message);
  Deno.exit(2);
}
