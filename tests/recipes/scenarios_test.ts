// SPDX-License-Identifier: Apache-2.0
// Runs the modules of recipes through the failures that they are written for.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { Playground } from "../../src/playground/mod.ts";
import { openRecipe } from "./recipe.ts";

/** Each test starts a process. */
const SLOW = { timeout: 120_000 };

/** Runs a program next to the modules of a page, and returns the lines that it printed. */
async function outputOf(page: string, program: string): Promise<string[]> {
  await using cluster = await Playground.start({ ports: {} });
  await using recipe = await openRecipe(page);
  await writeFile(join(recipe.path, "scenario.ts"), program);
  const run = recipe.run("scenario.ts", {
    env: { TIKV_PD_ADDRS: `http://${cluster.pdAddresses[0]}`, NO_COLOR: "1" },
  });
  assert.equal(await run.exited, 0, run.output());
  return run.output().trim().split("\n");
}

test("cleanUp() removes a stalled upload and a removed file, and keeps the published one", SLOW, async () => {
  const program = `
    import { connect } from "@tikv/client";
    import { cleanUp, download, remove, upload } from "./files.ts";

    const client = await connect(process.env.TIKV_PD_ADDRS);
    const countChunks = async () => await (await client.snapshot()).count({ prefix: "chunk/" });

    async function* video() {
      for (let i = 0; i < 9; i++) yield new Uint8Array(1_000_000).fill(i);
    }
    await upload(client, "video", video());

    async function* stalling() {
      yield new Uint8Array(1_000_000);
      console.log(await countChunks());
      await cleanUp(client, 0);
    }
    await upload(client, "video", stalling()).catch((error) => {
      console.log(error.message);
    });
    console.log(await countChunks());

    let [size, sum] = [0, 0];
    for await (const chunk of download(client, "video")) {
      size += chunk.length;
      sum = chunk.reduce((total, byte) => total + byte, sum);
    }
    console.log(size, sum);

    await client.transaction((txn) => remove(txn, "video"));
    await cleanUp(client);
    console.log(await countChunks());

    await client.close();
  `;
  assert.deepEqual(await outputOf("docs/recipes/large-values.md", program), [
    "38",
    "The upload was idle for too long",
    "35",
    "9000000 36000000",
    "0",
  ]);
});

test("after a takeover, the first owner of a lease cannot write", SLOW, async () => {
  const program = `
    import { connect } from "@tikv/client";
    import { acquire, assertHeld } from "./lease.ts";

    const client = await connect(process.env.TIKV_PD_ADDRS);

    const first = await acquire(client, "invoices", { owner: "server-1", durationMs: 1 });
    await new Promise((resolve) => setTimeout(resolve, 100)); // the first owner stalls
    const second = await acquire(client, "invoices", { owner: "server-2", durationMs: 30_000 });
    console.log(first?.token, second?.token);
    console.log(await acquire(client, "invoices", { owner: "server-1", durationMs: 30_000 }));

    try {
      await client.transaction(async (txn) => {
        if (first !== undefined) await assertHeld(txn, first);
        txn.put("invoice/1", "sent by server-1");
      });
    } catch (error) {
      console.log(String(error));
    }

    await client.close();
  `;
  assert.deepEqual(await outputOf("docs/recipes/lease.md", program), [
    "1 2",
    "undefined",
    'Error: Lease "invoices" has a new owner',
  ]);
});

test("two tenants share an email address, and one is offboarded", SLOW, async () => {
  const program = `
    import { connect } from "@tikv/client";
    import { migrateAll, offboard, prefixOf, sessions, tenants, users } from "./tenants.ts";

    const client = await connect(process.env.TIKV_PD_ADDRS);

    for (const tenant of ["acme", "acme-2"]) {
      await client.transaction(async (txn) => {
        await tenants.in(txn).insert(tenant, { isOpen: true });
        await users.in(txn.sub(prefixOf(tenant))).insert("ada", { email: "ada@example.org" });
        sessions.in(txn).put([tenant, "s1"], "ada", { ttlMs: 3_600_000 });
      });
    }
    console.log(await migrateAll(client));

    await client.transaction((txn) => tenants.in(txn).put("acme", { isOpen: false }));
    await offboard(client, "acme");
    const now = await client.snapshot();
    console.log(await now.count({ prefix: prefixOf("acme") }), await now.count({ prefix: prefixOf("acme-2") }));
    console.log(String(await sessions.in(now).scanKeys({}).toArray()));

    await client.close();
  `;
  assert.deepEqual(await outputOf("docs/recipes/tenants.md", program), ["[]", "0 2", "acme-2,s1"]);
});
