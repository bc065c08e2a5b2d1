// SPDX-License-Identifier: Apache-2.0
// A node's HTTP status port.

import http from "node:http";
import type { AddressInfo, Socket } from "node:net";
import type { Listener } from "../rpc/server.ts";
import { bind, formatAddress } from "./server.ts";

/** Returns the JSON value for a path, or undefined for 404. */
export type StatusPages = (path: string) => unknown;

/** Serves status pages; resolves when the port is bound. */
export async function listenStatus(
  pages: StatusPages,
  { host, port }: { readonly host: string; readonly port: number },
): Promise<Listener> {
  const sockets = new Set<Socket>();
  const server = http.createServer((request, response) => {
    const { pathname } = new URL(request.url ?? "/", "http://status");
    const page = request.method === "GET" ? pages(pathname) : undefined;
    response.writeHead(page === undefined ? 404 : 200, { "content-type": "application/json" });
    response.end(page === undefined ? undefined : JSON.stringify(page));
  });
  server.on("connection", (socket: Socket) => {
    sockets.add(socket);
    socket.on("error", () => {});
    socket.once("close", () => sockets.delete(socket));
  });
  await bind(server, host, port);
  const disconnectAll = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  return {
    address: formatAddress(server.address() as AddressInfo),
    disconnectAll,
    close: () => {
      const closed = new Promise<void>((resolve) => server.close(() => resolve()));
      disconnectAll();
      return closed;
    },
  };
}
