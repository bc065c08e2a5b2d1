// SPDX-License-Identifier: Apache-2.0
// Waits for its client to become idle on a timer that does not keep the process alive.

import process from "node:process";
import { setInterval } from "node:timers";
import { connect } from "../../mod.ts";
import { createHttp2Transport, type Http2Transport } from "../../src/rpc/http2/transport.ts";

let transport: Http2Transport | undefined;
const client = await connect(process.argv[2] ?? "", {
  idleCloseMs: 50,
  transport: (options) => transport = createHttp2Transport(options),
});
await client.raw.put("k", "v");
let quietTicks = 0;
setInterval(() => {
  if (transport?.stats().sockets !== 0 || ++quietTicks !== 5) return;
  console.log("alive without sockets");
  void client.close();
}, 20).unref();
