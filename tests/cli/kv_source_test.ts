// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { InputError } from "../../cli/formats/input.ts";
import { fetchServerEntries } from "../../cli/commands/import_kv.ts";

test("fetchServerEntries() rejects a server that does not implement KV Connect", async () => {
  const bodies = ["<html>", "{}", '{"endpoints":[]}'];
  const server = createServer((_, response) => response.end(bodies.pop()));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  while (bodies.length > 0) {
    await assert.rejects(fetchServerEntries(url, "a-long-secret").next(), (error) => {
      assert.ok(error instanceof InputError);
      assert.match(error.message, /not as a KV Connect server/);
      return true;
    });
  }
  server.closeAllConnections();
  server.close();
});

test("fetchServerEntries() does not take a refused read for the end of the database", async () => {
  const metadata = {
    version: 3,
    databaseId: "a",
    token: "b",
    endpoints: [{ url: "/", consistency: "strong" }],
  };
  const [emptyRange, success, failure] = [[0x0a, 0], [0x40, 1], [0x40, 2]];
  let page: number[] = [];
  const server = createServer(({ url }, response) =>
    response.end(url === "/" ? JSON.stringify(metadata) : Uint8Array.from(page))
  );
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const read = () => Array.fromAsync(fetchServerEntries(url, "a-long-secret"));
  try {
    for (page of [emptyRange, [...emptyRange, ...success]]) assert.deepEqual(await read(), []);
    for (page of [[], failure, [...emptyRange, ...failure]]) await assert.rejects(read, /refused a read/);
  } finally {
    server.closeAllConnections();
    server.close();
  }
});
