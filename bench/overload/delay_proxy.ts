// SPDX-License-Identifier: Apache-2.0
// A TCP proxy on loopback that can delay the responses of a server, as a longer route would.

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

export class DelayProxy implements AsyncDisposable {
  delayMs = 0;
  /** Returns the server's address, once it has one. */
  target: () => string | undefined = () => undefined;
  readonly #server: Server = createServer({ noDelay: true }, (socket) => this.#forward(socket));
  readonly #sockets = new Set<Socket>();

  static async start(): Promise<DelayProxy> {
    const proxy = new DelayProxy();
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    return proxy;
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await once(this.#server.close(), "close");
  }

  #forward(client: Socket): void {
    const [host = "", port] = this.target()?.split(":") ?? [];
    if (port === undefined) return void client.destroy();
    const server = connect({ host, port: Number(port), noDelay: true });
    for (const socket of [client, server]) {
      this.#sockets.add(socket);
      // An error also closes the socket.
      socket.on("error", () => {}).on("close", () => {
        this.#sockets.delete(socket);
        client.destroy();
        server.destroy();
      });
    }
    client.pipe(server);
    // Keeps the order when the delay falls.
    let written: Promise<unknown> = Promise.resolve();
    server.on("data", (chunk: Uint8Array) => {
      const due = this.delayMs > 0 && new Promise((resolve) => setTimeout(resolve, this.delayMs));
      written = written.then(() => due).then(() => client.destroyed || client.write(chunk));
    });
  }
}
