// SPDX-License-Identifier: Apache-2.0

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import tls from "node:tls";
import { createAuthority } from "./certificates.ts";

/** A server that completes the TLS handshake, reads a request, and responds with an invalid TLS record. */
export interface BrokenTlsServer extends AsyncDisposable {
  readonly address: string;
  readonly ca: string;
  readonly requests: number;
}

/** The server supports a single connection. */
export async function startBrokenTlsServer(): Promise<BrokenTlsServer> {
  const authority = createAuthority();
  const sockets: Socket[] = [];
  const tracked = (socket: Socket): Socket => (sockets.push(socket), socket.on("error", () => {}));
  const portOf = (server: Server): number => (server.address() as AddressInfo).port;
  let requests = 0;
  const secure = tls.createServer(authority.issue({ ips: ["127.0.0.1"] }), (socket) => {
    tracked(socket).once("data", () => {
      requests++;
      sockets[0]?.write("this is not a TLS record");
    });
  });
  // A TLS socket cannot write plain bytes, so a proxy does.
  const proxy = createServer((socket) => {
    tracked(socket).pipe(tracked(connect(portOf(secure), "127.0.0.1"))).pipe(socket);
  });
  for (const server of [secure, proxy]) await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${portOf(proxy)}`,
    ca: authority.cert,
    get requests(): number {
      return requests;
    },
    async [Symbol.asyncDispose](): Promise<void> {
      for (const socket of sockets) socket.destroy();
      for (const server of [secure, proxy]) await once(server.close(), "close");
    },
  };
}
