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

test("the outbox delivers every message, including messages written while it was stopped", async () => {
  await withProgram("outbox.ts", async (client, start) => {
    await put(client, "outbox/1", '{"to":"ada","text":"hello"}');
    const first = start();
    await first.waitFor(/ready\n/);
    await put(client, "outbox/2", '{"to":"ada","text":"good night"}');
    assert.equal(await first.exited, 0, first.output());
    await put(client, "outbox/3", '{"to":"bob","text":"good night"}');
    await client.gc({ keepMs: 0 }, { waitMs: 0 });
    const second = start();
    assert.equal(await second.exited, 0, second.output());
    const sentMessages = `${first.output()}${second.output()}`.match(/\d to \w+/g);
    assert.deepEqual(sentMessages, ["1 to ada", "2 to ada", "3 to bob"]);
  });
});

/** Reads server-sent events up to the first one with data, and returns their text. */
function listen(port: number, lastId?: string, onCursor?: () => void): Promise<string> {
  return new Promise((resolve, reject) => {
    const headers = lastId === undefined ? {} : { "last-event-id": lastId };
    const call = request({ host: "127.0.0.1", port, headers }, (response) => {
      let text = "";
      response.setEncoding("utf8");
      response.on("data", (chunk: string) => {
        text += chunk;
        if (/^id: /m.test(text)) onCursor?.();
        if (!/^data: .*\n\n/m.test(text)) return;
        call.destroy();
        resolve(text);
      });
      response.on("error", () => {});
    });
    call.on("error", reject);
    call.end();
  });
}

test("a reconnecting browser receives the changes it missed", async () => {
  await withProgram("live.ts", async (client, start) => {
    const program = start();
    const port = Number((await program.waitFor(/port: (\d+)/))[1]);
    let isFollowing = false;
    const first = listen(port, undefined, () => isFollowing = true);
    await until(() => isFollowing, "the first cursor", 30_000);
    await put(client, "price/tea", "3");
    const text = await first;
    assert.match(text, /data: \[\["tea",3\]\]\n\n/);
    await put(client, "price/tea", "4");
    const id = [...text.matchAll(/^id: (.*)$/gm)].at(-1)?.[1];
    assert.match(await listen(port, id), /data: \[\["tea",4\]\]\n\n/);
    // After GC passes the cursor, the server sends a "late" event and resets the event ID.
    await until(
      async () => (await client.gc({ keepMs: 0 }, { waitMs: 0 })).blocker === undefined,
      "garbage collection",
      30_000,
    );
    assert.match(await listen(port, id), /^id\nevent: late\n/m);
    program.terminate();
    assert.equal(await program.exited, 0, program.output());
  });
});

test("a browser receives heartbeats while the feed is stalled", async () => {
  await withProgram("live.ts", async (_client, start, cluster) => {
    const program = start();
    const port = Number((await program.waitFor(/port: (\d+)/))[1]);
    for (const { id } of cluster.stores()) await cluster.stopStore(id);
    let text = "";
    const call = request({ host: "127.0.0.1", port }, (response) => {
      response.on("data", (chunk) => text += chunk).on("error", () => {});
    }).on("error", () => {}).end();
    try {
      await until(() => text.includes(": heartbeat\n\n"), "a heartbeat");
    } finally {
      call.destroy();
    }
  });
});
