// SPDX-License-Identifier: Apache-2.0
// A Durable Object that keeps a client, called by RPC. The path names the method.

import { connect as connectSocket } from "cloudflare:sockets";
import { DurableObject } from "cloudflare:workers";
import { TikvError } from "@tikv/client";
import { cloudflareDialer, connectTxn, streamTransport } from "@tikv/client/edge";

const dial = cloudflareDialer(connectSocket);

export class Keeper extends DurableObject {
  #client;
  #sockets = new Set();
  #timers = new Set();

  constructor(state, env) {
    super(state, env);
    const transport = streamTransport((address, options) => {
      this.#sockets.add(options.signal);
      options.signal.addEventListener("abort", () => this.#sockets.delete(options.signal));
      return dial(address, options);
    });
    const timer = (ms, callback) => {
      const id = setTimeout(() => (this.#timers.delete(id), callback()), ms);
      this.#timers.add(id);
      return { cancel: () => (this.#timers.delete(id), clearTimeout(id)) };
    };
    const environment = { clock: { now: Date.now, wallNow: Date.now, timer }, random: { next: Math.random } };
    state.blockConcurrencyWhile(async () => {
      this.#client = await connectTxn(env.PD_ADDRESS, { transport, environment, idleCloseMs: 200 });
    });
  }

  async write() {
    await this.#client.transaction((txn) => txn.put("k", "v"));
    return this.held();
  }

  held() {
    return { sockets: this.#sockets.size, timers: this.#timers.size };
  }

  /** Connects and uses a client inside blockConcurrencyWhile(). */
  block() {
    return this.ctx.blockConcurrencyWhile(async () => {
      const client = await connectTxn(this.env.PD_ADDRESS, { transport: streamTransport(dial) });
      try {
        return await client.transaction(async (txn) => ({ isFound: await txn.get("k") !== undefined }));
      } finally {
        await client.close();
      }
    });
  }

  async conflict() {
    const txn = await this.#client.begin();
    txn.put("k", "late");
    await this.write();
    await txn.commit();
  }
}

// deno-lint-ignore style/explicit-exports -- the platform requires a default export
export default {
  async fetch(request, { COUNTERS }) {
    try {
      const method = new URL(request.url).pathname.slice(1);
      return Response.json(await COUNTERS.get(COUNTERS.idFromName("main"))[method]());
    } catch (error) {
      return Response.json({ isTikvError: TikvError.is(error), kind: error.kind, message: error.message });
    }
  },
};
