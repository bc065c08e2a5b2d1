// SPDX-License-Identifier: Apache-2.0

import { once } from "node:events";
import net from "node:net";
import process from "node:process";
import tls from "node:tls";
import type { Dialer } from "../../src/rpc/edge/mod.ts";
import { tlsConnectOptions } from "../../src/rpc/http2/tls.ts";

/** Whether the HTTP/2 transport tests and the cluster contract tests use `@tikv/client/edge`. */
export const usesEdgeTransport: boolean = process.env["TIKV_TRANSPORT"] === "edge";

/** Dials with `node:net` or `node:tls`. */
export const socketDialer: Dialer = async (_address, { host, port, protocol, tls: material, signal }) => {
  const socket = material === undefined ? net.connect({ host, port }) : tls.connect({
    ...tlsConnectOptions({ host, port }, material as Parameters<typeof tlsConnectOptions>[1]),
    ALPNProtocols: [protocol],
  });
  signal.addEventListener("abort", () => socket.destroy());
  // Errors surface through the readable stream.
  socket.on("error", () => {});
  await once(socket, material === undefined ? "connect" : "secureConnect");
  socket.setNoDelay(true);
  const chunks = socket[Symbol.asyncIterator]();
  return {
    readable: new ReadableStream({
      async pull(controller): Promise<void> {
        const { done, value } = await chunks.next();
        if (done) controller.close();
        else controller.enqueue(value);
      },
    }),
    writable: new WritableStream({
      write: (chunk) => new Promise((resolve) => void socket.write(chunk, () => resolve())),
    }),
    close: () => void socket.destroy(),
  };
};

/** Whether the HTTP/2 transport tests use the session manager of `@connectrpc/connect-node`. */
export const usesConnectNode: boolean = process.env["TIKV_TRANSPORT"] === "connect-node";
