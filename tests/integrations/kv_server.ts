// SPDX-License-Identifier: Apache-2.0
// Runs a KV Connect server until SIGTERM.

import process from "node:process";
import { serveKv } from "../../src/kv_connect/mod.ts";
import { openCluster } from "./cluster.ts";

const cluster = await openCluster();
const server = await serveKv(cluster.client, {
  port: 0,
  prefix: cluster.prefix,
  accessToken: process.env["DENO_KV_ACCESS_TOKEN"] ?? "",
});
console.log(server.url);
process.once("SIGTERM", async () => {
  await server.close();
  await cluster.close();
  process.exit(0);
});
