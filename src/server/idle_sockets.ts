// SPDX-License-Identifier: Apache-2.0
// Node enforces `headersTimeout` only on a server that listens itself, not on sockets that are handed to it.

import type { Socket } from "node:net";
import type { Clock, Timer } from "../async/time/clock.ts";

interface Connection {
  readonly socket: Socket;
  holds: number;
  timer?: Timer | undefined;
}

/** Closes connections that do not send a complete request in time. */
export class IdleSockets {
  readonly #clock: Clock;
  /** By peer address, because a request's socket is a TLS or HTTP/2 wrapper of the accepted one. */
  readonly #connections = new Map<string, Connection>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Starts the timeout of an accepted socket. */
  add(socket: Socket): void {
    const peer = peerOf(socket);
    const connection: Connection = { socket, holds: 0 };
    this.#connections.set(peer, connection);
    this.#arm(connection);
    socket.once("close", () => {
      connection.timer?.cancel();
      if (this.#connections.get(peer) === connection) this.#connections.delete(peer);
    });
  }

  /** Suspends the timeout until the returned function is called. */
  hold(socket: Socket): () => void {
    const connection = this.#connections.get(peerOf(socket));
    if (connection === undefined) return () => {};
    connection.holds++;
    connection.timer?.cancel();
    return () => {
      if (--connection.holds === 0 && !connection.socket.destroyed) this.#arm(connection);
    };
  }

  #arm(connection: Connection): void {
    connection.timer = this.#clock.timer(IDLE_MS, () => connection.socket.destroy(), { background: true });
  }
}

function peerOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}

/** Node's default `headersTimeout`. */
const IDLE_MS = 60_000;
