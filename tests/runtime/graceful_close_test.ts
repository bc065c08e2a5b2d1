// SPDX-License-Identifier: Apache-2.0
// Graceful shutdown: reported outcomes stay accurate, and streams end cleanly.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { test } from "node:test";
import { connect, TikvError } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { FRAME } from "../helpers/h2_peer.ts";
import { startTcpProxy } from "../helpers/network_faults.ts";
import { until } from "../helpers/until.ts";

const WORKERS = 16;

test("closing a client under load completes in-flight writes and rejects new ones without applying them", async () => {
  await using cluster = await Playground.start({ stores: 3, apiVersion: "v2" });
  await using verifier = await connect(cluster);
  const client = await connect(cluster);
  cluster.faults.add({ method: ["KvPrewrite", "RawPut"] }, fault.delay(20));
  const unexpected: unknown[] = [];
  const statuses = new Map<string, number>();
  let inFlight = 0;
  let completedWhileClosing = 0;
  const server = createServer((request, response) => {
    const key = (request.url ?? "").slice(1);
    const work = key.startsWith("raw")
      ? client.raw.put(key, "1")
      : client.transaction((txn) => txn.insert(key, "1"));
    inFlight++;
    work.then(() => 200, (error) => {
      const isRejected = TikvError.is(error) && error.kind === "closed";
      if (!isRejected) unexpected.push(error);
      return isRejected ? 503 : 500;
    }).then((status) => {
      inFlight--;
      if (client.isClosed && status === 200) completedWhileClosing++;
      statuses.set(key, status);
      response.writeHead(status).end();
    });
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  assert.ok(typeof address === "object" && address !== null);

  let isStopped = false;
  const workers = Array.from({ length: WORKERS }, async (_, worker) => {
    for (let i = 0; !isStopped; i++) {
      const key = `${i % 2 === 0 ? "raw" : "txn"}-${worker}-${i}`;
      await fetch(`http://127.0.0.1:${address.port}/${key}`).then((response) => response.text());
    }
  });
  await until(() => statuses.size > 5 * WORKERS && inFlight > 0, "the service is under load");
  // The worst order for a SIGTERM handler: close the client while requests still arrive.
  await client.close();
  await until(() => [...statuses.values()].includes(503), "a request is rejected");
  isStopped = true;
  await Promise.all(workers);
  server.closeAllConnections();
  await new Promise((resolve) => server.close(resolve));

  assert.deepEqual(unexpected, []);
  assert.ok(completedWhileClosing > 0, "calls were in flight");
  const snapshot = await verifier.snapshot();
  const [raw, txn] = [
    await verifier.raw.scanKeys({ prefix: "raw" }).toArray(),
    await snapshot.scanKeys({ prefix: "txn" }).toArray(),
  ];
  const stored = [...raw, ...txn].map((key) => new TextDecoder().decode(key)).sort();
  const acknowledged = [...statuses].filter(([, status]) => status === 200).map(([key]) => key).sort();
  assert.deepEqual(stored, acknowledged);
});

/** Returns the HTTP/2 frame types that a client sent on one connection. */
function frameTypes(chunks: readonly Uint8Array[]): number[] {
  const bytes = chunks.flatMap((chunk) => [...chunk]);
  const types: number[] = [];
  for (let offset = PREFACE_BYTES; offset + 9 <= bytes.length;) {
    const [high = 0, middle = 0, low = 0, type = 0] = bytes.slice(offset, offset + 4);
    types.push(type);
    offset += 9 + (high << 16 | middle << 8 | low);
  }
  return types;
}

const PREFACE_BYTES = 24;

test("close() ends long-lived streams without RST_STREAM, which servers log as an error", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  const [pd = ""] = cluster.pdAddresses;
  const [store] = cluster.stores();
  const sent = { pd: [] as Uint8Array[], store: [] as Uint8Array[] };
  const pdProxy = await startTcpProxy(pd, (chunk) => sent.pd.push(chunk.slice()));
  const storeProxy = await startTcpProxy(store?.address ?? "", (chunk) => sent.store.push(chunk.slice()));
  try {
    const addressMap = { [pd]: pdProxy.address, [store?.address ?? ""]: storeProxy.address };
    const client = await connect(pd, { addressMap });
    await client.raw.put("a", "1");
    await client.pd.timestamp();
    await client.close();
    assert.deepEqual([pdProxy.accepted, storeProxy.accepted], [1, 1]);
    for (const chunks of [sent.pd, sent.store]) {
      const types = frameTypes(chunks);
      assert.ok(types.includes(FRAME.DATA), types.join());
      assert.ok(!types.includes(FRAME.RST_STREAM), types.join());
    }
  } finally {
    await pdProxy.close();
    await storeProxy.close();
  }
});

test("close() completes if the server is unresponsive", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  const [pd = ""] = cluster.pdAddresses;
  const proxy = await startTcpProxy(pd);
  try {
    const client = await connect(pd, { addressMap: { [pd]: proxy.address } });
    await client.pd.timestamp();
    proxy.freeze();
    await client.close();
  } finally {
    await proxy.close();
  }
});
