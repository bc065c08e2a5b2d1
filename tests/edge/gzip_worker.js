// SPDX-License-Identifier: Apache-2.0
// A Worker that writes and reads a compressible value with gzip. `/SIZE` sets its length.

import { connect as connectSocket } from "cloudflare:sockets";
import { connect } from "@tikv/client";
import { cloudflareDialer, streamTransport } from "@tikv/client/edge";

const transport = streamTransport(cloudflareDialer(connectSocket));

async function roundTrip(address, options, value) {
  const client = await connect(address, { ...options, transport, compression: "gzip" });
  try {
    await client.transaction((txn) => txn.put("gzip", value));
    return new TextDecoder().decode(await client.transaction((txn) => txn.get("gzip"))) === value;
  } finally {
    await client.close();
  }
}

// deno-lint-ignore style/explicit-exports -- the platform requires a default export
export default {
  async fetch(request, { PD_ADDRESS, STORE_ADDRESS, PROXY_ADDRESS }) {
    const value = "x".repeat(Number(new URL(request.url).pathname.slice(1)));
    const options = { addressMap: { [STORE_ADDRESS]: PROXY_ADDRESS } };
    return Response.json(
      await roundTrip(PD_ADDRESS, options, value).then(
        (isIntact) => ({ isIntact }),
        ({ kind, message }) => ({ error: `${kind}: ${message}` }),
      ),
    );
  },
};
