// SPDX-License-Identifier: Apache-2.0
// A Worker program whose bundle size is guarded, with both dialers. It is never run.

import { connect as connectSocket } from "cloudflare:sockets";
import { cloudflareDialer, connectTxn, streamTransport, webSocketDialer } from "@tikv/client/edge";

const { relay, token } = globalThis;
const dial = relay ? webSocketDialer(relay, { token }) : cloudflareDialer(connectSocket);
const client = await connectTxn("127.0.0.1:2379", { transport: streamTransport(dial) });
await client.transaction(async (txn) => txn.put("copy", await txn.get("original") ?? "none"));
await client.close();
