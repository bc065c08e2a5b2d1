// SPDX-License-Identifier: Apache-2.0
// The playground's PD serves plain HTTP on its gRPC port, for tools and other clients.

import assert from "node:assert/strict";
import http2 from "node:http2";
import https from "node:https";
import { test } from "node:test";
import { Pd } from "../../src/pd/mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { createAuthority } from "../helpers/certificates.ts";

const MEMBERS = "/pd/api/v1/members";

test("PD serves HTTP/1.1 and gRPC on one port", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const url = cluster.members()[0]?.url ?? "";
  const pd = await Pd.connect(url);
  const response = await fetch(url + MEMBERS);
  const type = response.headers.get("content-type");
  assert.deepEqual([response.status, type], [200, "application/json"]);
  assert.match(await response.text(), new RegExp(`"cluster_id":${pd.clusterId}`));
  const setting = `{"max-replicas":${"1".padStart(300_000)}}`;
  const updateResponse = await fetch(`${url}/pd/api/v1/config`, { method: "POST", body: setting });
  assert.equal(await updateResponse.text(), '"The config is updated."\n');
  const notFoundResponse = await fetch(`${url}/nothing`);
  assert.deepEqual([notFoundResponse.status, await notFoundResponse.text()], [404, "404 page not found\n"]);
  assert.equal(typeof await pd.timestamp(), "bigint");
  await pd.close();
});

test("[RPC-005] PD with mutual TLS serves HTTP/1.1, HTTP/2 and gRPC on one port, and requires a certificate", async () => {
  const ca = createAuthority();
  const server = ca.issue({ ips: ["127.0.0.1"] });
  const client = ca.issue({ commonName: "client" });
  await using cluster = await Playground.start({ ports: { tls: { ...server, ca: ca.cert } } });
  const url = cluster.members()[0]?.url ?? "";
  const tls = { ca: ca.cert, cert: client.cert, key: client.key };
  const pd = await Pd.connect(url, { tls });
  const clusterId = new RegExp(`"cluster_id":${pd.clusterId}`);
  assert.match(await getByHttp1(url, tls), clusterId);
  assert.match(await getByHttp2(url, tls), clusterId);
  await assert.rejects(getByHttp1(url, { ca: ca.cert }));
  await pd.close();
});

interface Tls {
  readonly ca: string;
  readonly cert?: string;
  readonly key?: string;
}

function getByHttp1(url: string, tls: Tls): Promise<string> {
  return new Promise((resolve, reject) => {
    const request = https.get(url + MEMBERS, { ...tls, agent: false }, (response) => {
      let body = "";
      response.on("data", (chunk) => body += chunk);
      response.on("end", () => resolve(body));
      response.on("error", reject);
    });
    request.on("error", reject);
  });
}

async function getByHttp2(url: string, tls: Tls): Promise<string> {
  const session = http2.connect(url, tls);
  try {
    return await new Promise((resolve, reject) => {
      session.on("error", reject);
      const stream = session.request({ ":path": MEMBERS });
      let body = "";
      stream.on("data", (chunk) => body += chunk);
      stream.on("end", () => resolve(body));
      stream.on("error", reject);
      stream.end();
    });
  } finally {
    // Deno 2.9.6 crashes if the server stops while the session is still closing.
    await new Promise<void>((resolve) => {
      session.on("close", () => resolve());
      session.close();
    });
  }
}
