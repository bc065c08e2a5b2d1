// SPDX-License-Identifier: Apache-2.0
// Counters in TiKV, served by a Cloudflare Worker. `POST /NAME` increments one and `GET /NAME` reads it, with a
// client per request. Under `/durable/`, a Durable Object does the same with a client that stays connected.

import { connect as connectSocket } from "cloudflare:sockets";
import { codec, TikvError } from "@tikv/client";
import {
  cloudflareDialer,
  connectTxn,
  streamTransport,
  type TxnClient,
  webSocketDialer,
} from "@tikv/client/edge";

interface Env {
  readonly TIKV_PD_ADDRS?: string;
  /** @deprecated Use `TIKV_PD_ADDRS`. */
  readonly PD_ADDRESS?: string;
  /** If set, connections go through `tikv relay`. */
  readonly RELAY_URL?: string;
  readonly RELAY_TOKEN: string;
  readonly COUNTERS: {
    idFromName(name: string): unknown;
    get(id: unknown): { fetch(request: Request): Promise<Response> };
  };
}

interface Context {
  waitUntil(work: Promise<unknown>): void;
}

/** Global, so that each client reuses the cluster metadata of earlier ones. It holds no connections. */
let transport: ReturnType<typeof streamTransport> | undefined;

function connectTo(env: Env): Promise<TxnClient> {
  transport ??= streamTransport(
    env.RELAY_URL
      ? webSocketDialer(env.RELAY_URL, { token: env.RELAY_TOKEN })
      : cloudflareDialer(connectSocket),
  );
  return connectTxn(env.TIKV_PD_ADDRS ?? env.PD_ADDRESS ?? [], { transport });
}

async function count(client: TxnClient, request: Request): Promise<Response> {
  const name = new URL(request.url).pathname.split("/").at(-1) ?? "";
  const value = await client.transaction(async (txn) => {
    const counters = txn.sub("counter/", { key: codec.utf8, value: codec.json<number>() });
    const current = await counters.get(name) ?? 0;
    if (request.method !== "POST") return current;
    counters.put(name, current + 1);
    return current + 1;
  });
  return Response.json({ value });
}

function failure(error: unknown): Response {
  if (!TikvError.is(error)) throw error;
  console.error(error.message);
  // After "undetermined" the increment may have been applied, so the caller must not simply repeat it.
  return Response.json({ error: error.kind }, { status: 503 });
}

/**
 * A Durable Object keeps its sockets between requests, so it can share one client. After 10 seconds without a call
 * the client drops its sockets and timers, so that the object can hibernate.
 */
export class Counters {
  readonly #env: Env;
  #client: Promise<TxnClient> | undefined;

  constructor(_state: unknown, env: Env) {
    this.#env = env;
  }

  fetch(request: Request): Promise<Response> {
    this.#client ??= connectTo(this.#env).catch((error) => {
      this.#client = undefined; // the next request reconnects
      throw error;
    });
    return this.#client.then((client) => count(client, request)).catch(failure);
  }
}

// deno-lint-ignore style/explicit-exports -- the platform requires a default export
export default {
  async fetch(request: Request, env: Env, context: Context): Promise<Response> {
    if (new URL(request.url).pathname.startsWith("/durable/")) {
      return await env.COUNTERS.get(env.COUNTERS.idFromName("main")).fetch(request);
    }
    let client: TxnClient | undefined;
    try {
      client = await connectTo(env);
      return await count(client, request);
    } catch (error) {
      return failure(error);
    } finally {
      // Closing finishes background work, such as committing secondary keys, after the response is sent.
      if (client !== undefined) context.waitUntil(client.close());
    }
  },
};
