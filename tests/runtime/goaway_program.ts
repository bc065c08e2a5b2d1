// SPDX-License-Identifier: Apache-2.0
// Sends GOAWAY to the client transport and to the gRPC server, idle and busy. Prints "survived" at the end.

import { once } from "node:events";
import { connect } from "node:net";
import { FRAME, startPeer } from "../helpers/h2_peer.ts";
import { until } from "../helpers/until.ts";
import { echoService, store, wireOptions, withListener, withTransport } from "../helpers/wire.ts";

for (const isBusy of [false, true]) {
  for (const [lastStreamId, code] of [[0x7fff_ffff, 0], [0, 0], [0, 2]] as const) {
    const peer = await startPeer();
    await withTransport({}, async (transport) => {
      const endpoint = store(peer.address);
      await transport.connect(endpoint, wireOptions().deadline);
      const [connection] = peer.connections;
      const call = isBusy &&
        transport.unary(endpoint, "/test/A", Uint8Array.of(1), wireOptions()).catch(() => {});
      if (isBusy) await connection?.next(FRAME.HEADERS);
      connection?.goaway(lastStreamId, code);
      if (isBusy && lastStreamId > 0) connection?.respond(1);
      await until(() => connection?.isClosed === true, "the client closes the connection");
      await transport.close();
      await call;
    });
    await peer.close();
  }
}

await withListener(echoService(), {}, async ({ address }) => {
  const socket = connect(Number(address.split(":")[1]), "127.0.0.1");
  socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
  socket.write(Uint8Array.of(0, 0, 0, FRAME.SETTINGS, 0, 0, 0, 0, 0));
  await once(socket, "data");
  socket.resume().end(Uint8Array.of(0, 0, 8, FRAME.GOAWAY, ...new Uint8Array(13)));
  await new Promise((resolve) => socket.on("error", () => {}).on("close", resolve));
});
console.log("survived");
