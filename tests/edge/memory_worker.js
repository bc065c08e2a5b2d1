// SPDX-License-Identifier: Apache-2.0
// A Worker that reads more data than the default response and feed buffer limits.

import { connect as connectSocket } from "cloudflare:sockets";
import { connect } from "../../mod.ts";
import { resolveSettings } from "../../src/config/settings.ts";
import { cloudflareDialer, streamTransport } from "../../src/rpc/edge/mod.ts";

// deno-lint-ignore style/explicit-exports -- the platform requires a default export
export default {
  async fetch(_request, { PD_ADDRESS, SINCE, KEYS }) {
    const warnings = [];
    const client = await connect(PD_ADDRESS, {
      transport: streamTransport(cloudflareDialer(connectSocket)),
      mode: "txn",
      observe: ({ type, message }) => type === "warning" && warnings.push(message),
    });
    try {
      const keys = KEYS.split(",");
      const { size: read } = await (await client.snapshot()).batchGet(keys);
      let followed = 0;
      for await (const { changes } of client.changes({ prefix: "big/" }, { since: BigInt(SINCE) })) {
        if ((followed += changes.length) === keys.length) break;
      }
      const { maxResponseBytes, regionCacheBytes, idleCloseMs } = resolveSettings();
      return Response.json({
        read,
        followed,
        warnings,
        defaults: [maxResponseBytes, regionCacheBytes, idleCloseMs],
      });
    } finally {
      await client.close();
    }
  },
};
