// SPDX-License-Identifier: Apache-2.0

import { once } from "node:events";
import net from "node:net";
import { concatBytes } from "../../src/bytes/concat.ts";

/** A TCP proxy that holds responses, so that a test decides when they reach the client's socket. */
export interface HoldingProxy extends AsyncDisposable {
  readonly address: string;
  readonly isHolding: boolean;
  /**
   * Writes the held bytes to the clients' sockets and stops holding. Calls `then` before the event loop can
   * read them.
   */
  release(then: () => void): void;
}

/** Starts a proxy for `target` (`host:port`) that holds the target's bytes once `shouldHold()` is true. */
export async function startHoldingProxy(target: string, shouldHold: () => boolean): Promise<HoldingProxy> {
  const [host = "", port] = target.split(":");
  const sockets: net.Socket[] = [];
  const held = new Map<net.Socket, Uint8Array[]>();
  let isReleased = false;
  const server = net.createServer((client) => {
    const upstream = net.connect({ host, port: Number(port) });
    for (const socket of [client, upstream]) sockets.push(socket.setNoDelay(true).on("error", () => {}));
    client.pipe(upstream);
    upstream.on("close", () => client.destroy());
    upstream.on("data", (chunk: Uint8Array) => {
      if (isReleased || !shouldHold()) client.write(chunk);
      else held.set(client, [...held.get(client) ?? [], chunk]);
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${(server.address() as net.AddressInfo).port}`,
    get isHolding(): boolean {
      return !isReleased && held.size > 0;
    },
    release(then): void {
      // After the check phase, timers run before the next poll for I/O.
      setImmediate(() => {
        isReleased = true;
        for (const [client, chunks] of held) client.write(concatBytes(...chunks));
        then();
      });
    },
    async [Symbol.asyncDispose](): Promise<void> {
      for (const socket of sockets) socket.destroy();
      await once(server.close(), "close");
    },
  };
}
