// SPDX-License-Identifier: Apache-2.0
// Recipes that need several processes, a test runner or a bundler.

import assert from "node:assert/strict";
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { openRecipe } from "./recipe.ts";

test("the testing guide's example passes in the current runtime's test runner", async () => {
  await using recipe = await openRecipe("docs/guides/testing.md");
  const run = recipe.run("orders.test.ts", { isTest: true });
  assert.equal(await run.exited, 0, run.output());
  assert.match(run.output(), /\b2 pass|pass 2\b/);
});

test("the serverless handler serves concurrent invocations", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using client = await connect(cluster);
  await client.transaction((txn) => txn.put("user/ada", "Ada"));
  await using recipe = await openRecipe("docs/recipes/serverless-and-threads.md");
  const platform = [
    'import process from "node:process";',
    'import { handler } from "./handler.ts";',
    'const responses = await Promise.all([handler({ id: "ada" }), handler({ id: "bob" })]);',
    "console.log(responses.map((response) => response.statusCode).join());",
    "process.exit();",
  ];
  await writeFile(join(recipe.path, "platform.ts"), platform.join("\n"));
  const run = recipe.run("platform.ts", { env: { TIKV_PD_ADDRS: `http://${cluster.pdAddresses[0]}` } });
  assert.equal(await run.exited, 0, run.output());
  assert.match(run.output(), /^200,404$/m);
});

test("each worker thread uses a separate client", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using recipe = await openRecipe("docs/recipes/serverless-and-threads.md");
  const run = recipe.run("threads.ts", { env: { TIKV_PD_ADDRS: `http://${cluster.pdAddresses[0]}` } });
  assert.equal(await run.exited, 0, run.output());
  const countLines = run.output().match(/counted \d/g) ?? [];
  assert.deepEqual(countLines.sort(), ["counted 1", "counted 2"]);
});

if ("Bun" in globalThis) {
  test(
    "the bundling recipe's output runs without node_modules",
    async () => {
      await using recipe = await openRecipe("docs/recipes/bundling.md");
      const bundler = recipe.start(["build", "app.ts", "--target=node", "--outfile=app.mjs"]);
      assert.equal(await bundler.exited, 0, bundler.output());
      await rm(join(recipe.path, "node_modules"), { recursive: true });
      const run = recipe.run("app.mjs");
      assert.equal(await run.exited, 0, run.output());
      assert.equal(run.output(), "true\n");
    },
  );
}

if ("Deno" in globalThis) {
  test("the README's test passes in deno test without permissions", async () => {
    await using recipe = await openRecipe("README.md");
    const run = recipe.start(["test", "--no-check", "hello_test.ts"]);
    assert.equal(await run.exited, 0, run.output());
    assert.match(run.output(), /1 passed/);
  });
}
