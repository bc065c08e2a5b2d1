// SPDX-License-Identifier: Apache-2.0
// Runs fake_timers/cases.ts in Jest and Vitest, with fake timers installed before and after the library loads.

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { CACHE_DIR, installPackages, runtimeBinary } from "../../tools/runtimes.ts";

const RUNNERS = [
  {
    name: "jest",
    version: "30.5.2",
    timers: "jest",
    args: ["node_modules/jest/bin/jest.js", "--runInBand", "--json", '--config={"transform":{}}'],
  },
  {
    name: "vitest",
    version: "5.1.2",
    timers: "vi",
    args: ["node_modules/vitest/vitest.mjs", "run", "--globals", "--reporter=json"],
  },
];

for (const { name, version, timers, args } of RUNNERS) {
  test(`client calls complete under the fake timers of ${name}`, async () => {
    const cwd = join(CACHE_DIR, "interfaces", name);
    await installPackages(cwd, { [name]: version });
    await build({
      input: fileURLToPath(new URL("fake_timers/cases.ts", import.meta.url)),
      platform: "node",
      output: { file: join(cwd, "cases.cjs"), format: "cjs", codeSplitting: false },
    });
    const register = `require("./cases.cjs").register(test, ${timers});`;
    await writeFile(join(cwd, "late.test.cjs"), register);
    await writeFile(join(cwd, "early.test.cjs"), `${timers}.useFakeTimers(); ${register}`);
    await writeFile(join(cwd, "report.json"), "");

    const command = new Deno.Command(await runtimeBinary("node"), {
      args: [...args, "--outputFile=report.json"],
      cwd,
    });
    const { code, stderr } = await command.output();
    const report = await readFile(join(cwd, "report.json"), "utf8");
    assert.equal(code, 0, new TextDecoder().decode(stderr) || report);
    assert.equal(JSON.parse(report).numPassedTests, 18);
  });
}
