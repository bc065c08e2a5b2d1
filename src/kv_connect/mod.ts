// SPDX-License-Identifier: Apache-2.0

/**
 * A KV Connect server backed by TiKV, for `Deno.openKv("http://…")` and for `@deno/kv` in Node.
 * {@linkcode serveKv} starts a server. `@tikv/client/kv` uses the same data in process.
 *
 * @example Run a KV Connect server
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { serveKv } from "@tikv/client/kv-connect";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const server = await serveKv(client, { port: 0, accessToken: "a-long-secret" });
 * console.log(`Deno.openKv("${server.url}")`);
 * assert.match(server.url, /^http:/);
 * await server.close(); // on SIGTERM
 * await client.close();
 * ```
 *
 * @module
 */

export { createKvHandler } from "./handler.ts";
export type { KvHandlerOptions } from "./handler.ts";
export { serveKv } from "./serve.ts";
export type { KvServer, ServeKvOptions } from "./serve.ts";
