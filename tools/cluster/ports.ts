// SPDX-License-Identifier: Apache-2.0
// Free loopback ports for servers that cannot bind port 0.

import { createServer } from "node:net";

/** Ports that were returned before. Their servers may not be listening yet. */
const reserved = new Set<number>();

/** Returns a free port below the ephemeral range, so that no outgoing connection takes it during a restart. */
export async function freePort(): Promise<number> {
  for (let attempt = 0; attempt < 100; attempt++) {
    const port = 11_000 + Math.floor(Math.random() * 9_000);
    if (reserved.has(port)) continue;
    reserved.add(port);
    if (await isFree(port)) return port;
  }
  throw new Error("No free port between 11000 and 20000");
}

/** Returns `host:port` for a free loopback port. */
export async function freeAddress(): Promise<string> {
  return `127.0.0.1:${await freePort()}`;
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
