// SPDX-License-Identifier: Apache-2.0
// A Worker that evaluates the package during its first request, as frameworks do with route modules.

import { connect as connectSocket } from "cloudflare:sockets";

// deno-lint-ignore style/explicit-exports -- the platform requires a default export
export default {
  async fetch(_request, { PD_ADDRESS }, context) {
    const { codec, connect } = await import("@tikv/client");
    const { cloudflareDialer, streamTransport } = await import("@tikv/client/edge");
    const transport = streamTransport(cloudflareDialer(connectSocket));
    const client = await connect(PD_ADDRESS, { transport, mode: "txn" });
    try {
      const watch = client.watch({ prefix: "late/" })[Symbol.asyncIterator]();
      await watch.next();
      const value = await client.transaction(async (txn) => {
        const counters = txn.sub("late/", { value: codec.json() });
        const next = (await counters.get("n") ?? 0) + 1;
        counters.put("n", next);
        return next;
      });
      await watch.return();
      return Response.json({ value });
    } finally {
      context.waitUntil(client.close());
    }
  },
};
