// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { request } from "node:http";
import { test } from "node:test";
import { type Client, connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { until } from "../helpers/until.ts";
import { openRecipe, type RunningProgram } from "./recipe.ts";

const PAGE = "docs/recipes/following-changes.md";

async function withProgram(
  file: string,
  work: (client: Client, start: () => RunningProgram, cluster: Playground) => Promise<void>,
): Promise<void> {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {}, feedIntervalMs: 50 });
  await using client = await connect(cluster, { dataMode: "txn" });
  await using recipe = await openRecipe(PAGE);
  const env = { TIKV_PD_ADDRS: `http://${cluster.pdAddresses[0]}`, PORT: "0" };
  await work(client, () => recipe.run(file, { env }), cluster);
}

async function put(client: Client, key: string, value: string): Promise<void> {
  await client.transaction((txn) => txn.put(key, value));
}

test("the cache invalidates changed keys", async () => {
  await withProgram("cache.ts", async (client, start) => {
    await put(client, "user/ada", '{"name":"Ada"}');
    const program = start();
    await program.waitFor(/name: Ada\n/);
    await program.waitFor(/cache is warm\n/);
    await put(client, "user/ada", '{"name":"Ada Lovelace"}');
    assert.equal(await program.exited, 0, program.output());
    assert.match(program.output(), /name: Ada Lovelace\n$/);
  });
});

test("the cache is bypassed while the feed is stalled", async () => {
  await withProgram("cache.ts", async (client, start, cluster) => {
    await put(client, "user/ada", '{"name":"Ada"}');
    const program = start();
    await program.waitFor(/name: Ada\n/);
    await program.waitFor(/cache is warm\n/);
    // The split ends the subscription, and the store rejects the next one.
    cluster.setFeedFaults({ busy: 1 });
    await cluster.split("v");
    await put(client, "user/ada", '{"name":"Ada Lovelace"}');
    await program.waitFor(/name: Ada Lovelace\n/);
    cluster.setFeedFaults({});
    assert.equal(await program.exited, 0, program.output());
  });
});

test("the search index includes existing entries and follows changes", async () => {
  await withProgram("search.ts", async (client, start) => {
    await put(client, "article/1", "Green tea");
    const program = start();
    await program.waitFor(/tea: 1\n/);
    await put(client, "article/2", "Tea again");
    await program.waitFor(/tea: 1,2\n/);
    await client.transaction((txn) => ["1", "2"].forEach((id) => txn.put(`article/${id}`, "Coffee")));
    assert.equal(await program.exited, 0, program.output());
  });
});

/** Collects the server-sent events of a path. */
function listen(port: number, path: string): { text: string; status?: number | undefined } & Disposable {
  const page: ReturnType<typeof listen> = { text: "", [Symbol.dispose]: () => void call.destroy() };
  const call = request({ host: "127.0.0.1", port, path }, (response) => {
    page.status = response.statusCode;
    response.setEncoding("utf8").on("data", (chunk) => page.text += chunk).on("error", () => {});
  }).on("error", () => {});
  call.end();
  return page;
}

function dataOf({ text }: { readonly text: string }): unknown[] {
  return [...text.matchAll(/^data: (.*)\n\n/gm)].map(([, json = ""]) => JSON.parse(json));
}

test("a browser receives each new result of its shop, and the current one when it reconnects", async () => {
  await withProgram("live.ts", async (client, start) => {
    const program = start();
    const port = Number((await program.waitFor(/port: (\d+)/))[1]);
    {
      using page = listen(port, "/shops/a");
      await until(() => dataOf(page).length === 1, "the first result", 30_000);
      await put(client, "price/b/tea", "1");
      await put(client, "price/a/tea\n\ndata: 0", "3");
      await until(() => dataOf(page).length === 2, "the second result", 30_000);
      assert.deepEqual(dataOf(page), [[], [["tea\n\ndata: 0", 3]]]);
    }
    await until(
      async () => (await client.pd.safePoints.state()).barriers.length === 0,
      "the end of the query",
      30_000,
    );
    await put(client, "price/a/tea\n\ndata: 0", "4");
    using page = listen(port, "/shops/a");
    using unknownPage = listen(port, "/shops/a/b");
    await until(() => dataOf(page).length === 1 && unknownPage.status !== undefined, "the responses", 30_000);
    assert.deepEqual([dataOf(page), unknownPage.status], [[[["tea\n\ndata: 0", 4]]], 404]);
    program.terminate();
    assert.equal(await program.exited, 0, program.output());
  });
});

test("a browser receives heartbeats during an outage", async () => {
  await withProgram("live.ts", async (_client, start, cluster) => {
    const program = start();
    const port = Number((await program.waitFor(/port: (\d+)/))[1]);
    for (const { id } of cluster.stores()) await cluster.stopStore(id);
    using page = listen(port, "/shops/a");
    await until(() => page.text.includes(": heartbeat\n\n"), "a heartbeat", 30_000);
  });
});
