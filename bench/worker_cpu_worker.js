// SPDX-License-Identifier: Apache-2.0
// The Worker of `worker_cpu.ts`. `/read` connects, reads one key and closes; `/empty` does nothing; `/floor` opens
// as many TCP sockets and makes as many round trips as `/read`, with HTTP/2 pings and no client.

import { connect as connectSocket } from "cloudflare:sockets";
import { connect } from "../mod.ts";
import { cloudflareDialer, streamTransport, webSocketDialer } from "../src/rpc/edge/mod.ts";

let transport;

const PREFACE = Uint8Array.of(
  ...new TextEncoder().encode("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
  0,
  0,
  0,
  4,
  0,
  0,
  0,
  0,
  0,
);
const PING = Uint8Array.of(0, 0, 8, 6, ...new Uint8Array(13));

async function ping(address, count) {
  const socket = connectSocket(address);
  await socket.opened;
  const [reader, writer] = [socket.readable.getReader(), socket.writable.getWriter()];
  for (const bytes of [PREFACE, ...Array(count).fill(PING)]) {
    await writer.write(bytes);
    await reader.read();
  }
  await socket.close();
}

// deno-lint-ignore style/explicit-exports -- the platform requires a default export
export default {
  async fetch(request, env) {
    if (request.url.endsWith("/empty")) return new Response("hello");
    if (request.url.endsWith("/floor")) {
      for (const count of [1, 0]) await ping(env.PD_ADDRESS, count);
      return new Response("hello");
    }
    transport ??= streamTransport(
      env.RELAY_URL
        ? webSocketDialer(env.RELAY_URL, { token: env.RELAY_TOKEN })
        : cloudflareDialer(connectSocket),
    );
    const client = await connect(env.PD_ADDRESS, { transport });
    try {
      return new Response(await client.transaction((txn) => txn.get("greeting")));
    } finally {
      await client.close();
    }
  },
};
