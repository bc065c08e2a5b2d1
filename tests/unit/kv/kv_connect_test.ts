// SPDX-License-Identifier: Apache-2.0
// Message-level tests of the KV Connect handler. `tests/integrations/` tests it with real clients.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, TikvError, UndeterminedError } from "../../../mod.ts";
import { ProtoWriter } from "../../../src/bytes/writer.ts";
import { openKv } from "../../../src/kv/mod.ts";
import { createKvHandler } from "../../../src/kv_connect/mod.ts";
import { Playground } from "../../../src/playground/mod.ts";

const TOKEN = "a-long-secret";
type Handler = (request: Request) => Promise<Response>;

function post(path: string, body: BodyInit, headers: Record<string, string>): Request {
  return new Request(`http://kv${path}`, {
    method: "POST",
    body,
    headers: { authorization: `Bearer ${TOKEN}`, ...headers },
  });
}

async function metadata(handler: Handler, path = "/", versions = [1, 2, 3]): Promise<Record<string, string>> {
  const body = JSON.stringify({ supportedVersions: versions });
  const response = await handler(post(path, body, { "content-type": "application/json" }));
  assert.deepEqual([response.status, response.headers.get("content-type")], [200, "application/json"]);
  return await response.json();
}

/** Sends a data path request and returns the status and body. */
async function call(handler: Handler, method: string, message: Uint8Array): Promise<[number, string]> {
  const { databaseId = "" } = await metadata(handler);
  const headers = { "x-denokv-version": "3", "x-denokv-database-id": databaseId };
  const response = await handler(post(`/v2/${method}`, message as Uint8Array<ArrayBuffer>, headers));
  return [response.status, await response.text()];
}

/** Encodes an AtomicWrite with one mutation. */
function mutation(type: number, key: string, value?: Uint8Array, encoding = 3): Uint8Array {
  const out = new ProtoWriter();
  const message = out.tag(2, 2).fork();
  out.tag(1, 2).string(key);
  if (value !== undefined) {
    const nested = out.tag(2, 2).fork();
    out.tag(1, 2).bytes(value).tag(2, 0).varint(encoding).join(nested);
  }
  return out.tag(3, 0).varint(type).join(message).finish();
}

test("the metadata response is valid for any path and protocol version", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const handler = createKvHandler(client, { accessToken: ["another-secret", TOKEN] });
  const { databaseId = "", expiresAt = "", ...otherFields } = await metadata(handler, "/shop/");
  const endpoints = [{ url: "./v2", consistency: "strong" }];
  assert.deepEqual(otherFields, { version: 3, endpoints, token: TOKEN });
  assert.match(databaseId, /^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-8[0-9a-f]{3}-[0-9a-f]{12}$/);
  assert.ok(Date.parse(expiresAt) > Date.now());
  assert.equal((await metadata(handler, "/", [2])).version, 2);
  const other = createKvHandler(client, { accessToken: TOKEN, prefix: "other/" });
  assert.notEqual((await metadata(other)).databaseId, databaseId);
});

test("invalid requests get the status codes that the protocol specifies", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const handler = createKvHandler(client, { accessToken: TOKEN });
  const status = async (path: string, headers: Record<string, string>, body = ""): Promise<number> =>
    (await handler(post(path, body, headers))).status;
  const json = { "content-type": "application/json" };
  assert.equal(await status("/", { ...json, authorization: "Bearer wrong" }), 401);
  assert.equal(await status("/", { ...json, authorization: TOKEN }), 401);
  assert.equal(await status("/", json, '{"supportedVersions":[1]}'), 400);
  assert.equal(await status("/", json, "{"), 400);
  assert.equal(await status("/nothing", {}), 404);
  assert.equal((await handler(new Request("http://kv/"))).status, 404);
  assert.equal(await status("/v2/watch", { "x-denokv-version": "3", "x-denokv-database-id": "x" }), 400);
  assert.equal(await status("/v2/watch", {}), 400);
  const bytes = new Uint8Array(8);
  for (
    const [method, message] of [
      ["snapshot_read", new Uint8Array([10, 0])],
      ["snapshot_read", new Uint8Array([10, 200])],
      ["atomic_write", mutation(1, "a", new Uint8Array(65_537))],
      ["atomic_write", mutation(1, "a".repeat(2_049), bytes)],
      ["atomic_write", mutation(1, "a", bytes, 7)],
      ["atomic_write", mutation(8, "a", bytes)],
      ["atomic_write", mutation(1, "a")],
      ["atomic_write", mutation(3, "a", bytes)], // Invalid: a sum with a bytes operand.
      ["atomic_write", new Uint8Array([26, 2, 10, 0])],
    ] as const
  ) assert.equal((await call(handler, method, message))[0], 400, `${method} ${message.length}`);
  assert.equal((await call(handler, "nothing", bytes))[0], 404);
  assert.throws(() => createKvHandler(client, { accessToken: "short" }), RangeError);
});

test("an undetermined write returns 400 so that clients do not retry it", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const write = mutation(1, "a", new Uint8Array(8));
  const makeFailingHandler = (error: Error): Handler => {
    const failingClient = {
      clusterId: 1n,
      transaction: () => Promise.reject(error),
      snapshot: () => client.snapshot(),
    };
    return createKvHandler(failingClient as unknown as Client, { accessToken: TOKEN });
  };
  const unreachable = (): Promise<never> =>
    Promise.reject(new TikvError("timeout", "Cannot check the status"));
  for (const resolve of [undefined, unreachable]) {
    const undetermined = new UndeterminedError("It may have happened", { resolve });
    assert.deepEqual(await call(makeFailingHandler(undetermined), "atomic_write", write), [
      400,
      "It may have happened",
    ]);
  }
  const timeoutError = new TikvError("timeout", "It has not happened");
  assert.deepEqual(await call(makeFailingHandler(timeoutError), "atomic_write", write), [
    503,
    "It has not happened",
  ]);
});

test("openKv() reads data written through KV Connect", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  using kv = openKv(client, { sweepEveryMs: 0 });
  const handler = createKvHandler(client, { accessToken: TOKEN });
  // The encoding of the key ["a"].
  const [status] = await call(handler, "atomic_write", mutation(1, "\x02a\0", new Uint8Array([1, 2])));
  assert.equal(status, 200);
  assert.deepEqual((await kv.get(["a"])).value, new Uint8Array([1, 2]));
});

test("the handler stops reading an oversized body, and never returns an endpoint on another host", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const handler = createKvHandler(client, { accessToken: TOKEN });
  const { databaseId = "", endpoints } = await metadata(handler, "//elsewhere/");
  assert.deepEqual(endpoints, [{ url: "./v2", consistency: "strong" }]);
  let pulls = 0;
  const endlessBody = new ReadableStream({
    pull: (controller) => {
      pulls++;
      controller.enqueue(new Uint8Array(65_536));
    },
  });
  const headers = {
    "authorization": `Bearer ${TOKEN}`,
    "x-denokv-version": "3",
    "x-denokv-database-id": databaseId,
  };
  const init = { method: "POST", headers, body: endlessBody, duplex: "half" };
  assert.equal((await handler(new Request("http://kv/v2/atomic_write", init))).status, 413);
  assert.ok(pulls < 40, String(pulls));
});

test("the data endpoint resolves relative to the client's URL, even behind a path-rewriting proxy", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const handler = createKvHandler(client, { accessToken: TOKEN });
  const paths = [["/", "/"], ["/shop", "/shop"], ["/kv/", "/"], ["/kv/shop", "/shop"], ["/", "/inner/"], [
    "/a:b",
    "/a:b",
  ]];
  for (const [outer = "", inner] of paths) {
    const [{ url }] = Object((await metadata(handler, inner)).endpoints);
    assert.equal(new URL(url, `https://proxy${outer}`).href, `https://proxy${outer.replace(/\/$/, "")}/v2`);
  }
});
