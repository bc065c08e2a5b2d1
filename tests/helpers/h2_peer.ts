// SPDX-License-Identifier: Apache-2.0
// A frame-level HTTP/2 server that tests can script, including protocol violations. It does not decode HPACK.

import net from "node:net";
import { usesConnectNode } from "./transports.ts";

/** Frame types of RFC 9113 6. */
export const FRAME = {
  DATA: 0,
  HEADERS: 1,
  RST_STREAM: 3,
  SETTINGS: 4,
  PING: 6,
  GOAWAY: 7,
  WINDOW_UPDATE: 8,
} as const;

/** END_STREAM of DATA and HEADERS, ACK of SETTINGS and PING. */
export const END_STREAM_OR_ACK = 1;
const END_HEADERS = 4;

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly streamId: number;
  readonly payload: Uint8Array;
}

export class PeerConnection {
  readonly socket: net.Socket;
  /** Received frames that `next()` has not consumed, in order. */
  readonly frames: Frame[] = [];
  isClosed = false;
  /** Whether PING and SETTINGS frames are acknowledged automatically. */
  autoAck = true;
  #buffer: Uint8Array = new Uint8Array(0);
  #prefaceRemaining = 24;
  #hasSentSettings = false;
  #isAckPending = false;
  #waiters: (() => void)[] = [];

  constructor(socket: net.Socket) {
    this.socket = socket;
    socket.on("data", (chunk: Uint8Array) => this.#feed(chunk));
    socket.on("error", () => {});
    socket.on("close", () => {
      this.isClosed = true;
      this.#notify();
    });
  }

  /** Waits for the next frame of a type and consumes it. */
  async next(type: number): Promise<Frame> {
    for (;;) {
      const index = this.frames.findIndex((frame) => frame.type === type);
      const found = this.frames[index];
      if (found !== undefined) {
        this.frames.splice(index, 1);
        return found;
      }
      if (this.isClosed) throw new Error(`The connection closed before a frame of type ${type}`);
      await new Promise<void>((resolve) => this.#waiters.push(resolve));
    }
  }

  send(type: number, flags: number, streamId: number, payload: Uint8Array = new Uint8Array(0)): void {
    const head = Uint8Array.of(
      payload.length >>> 16,
      payload.length >>> 8,
      payload.length,
      type,
      flags,
      ...uint32(streamId),
    );
    this.socket.write(Uint8Array.from([...head, ...payload]));
  }

  /** Sends a SETTINGS frame of [identifier, value] pairs. */
  settings(...pairs: readonly (readonly [number, number])[]): void {
    const payload = pairs.flatMap(([id, value]) => [id >>> 8, id & 0xff, ...uint32(value)]);
    this.send(FRAME.SETTINGS, 0, 0, Uint8Array.from(payload));
    this.#hasSentSettings = true;
    this.#acknowledge();
  }

  goaway(lastStreamId: number, code: number = 0): void {
    this.send(FRAME.GOAWAY, 0, 0, Uint8Array.from([...uint32(lastStreamId), ...uint32(code)]));
  }

  reset(streamId: number, code: number): void {
    this.send(FRAME.RST_STREAM, 0, streamId, Uint8Array.from(uint32(code)));
  }

  headers(streamId: number, fields: Readonly<Record<string, string>>, isLast: boolean = false): void {
    const block: number[] = [];
    for (const [name, value] of Object.entries(fields)) {
      // HPACK: literal without indexing, new name (RFC 7541 6.2.2).
      block.push(0, name.length, ...ascii(name), value.length, ...ascii(value));
    }
    const flags = END_HEADERS | (isLast ? END_STREAM_OR_ACK : 0);
    this.send(FRAME.HEADERS, flags, streamId, Uint8Array.from(block));
  }

  /** Sends a complete gRPC response with one message and status OK. */
  respond(streamId: number, message: Uint8Array = new Uint8Array(0)): void {
    this.headers(streamId, { ":status": "200", "content-type": "application/grpc" });
    this.send(FRAME.DATA, 0, streamId, Uint8Array.from([0, ...uint32(message.length), ...message]));
    this.headers(streamId, { "grpc-status": "0" }, true);
  }

  #feed(chunk: Uint8Array): void {
    const skipped = Math.min(this.#prefaceRemaining, chunk.length);
    this.#prefaceRemaining -= skipped;
    const joined = new Uint8Array(this.#buffer.length + chunk.length - skipped);
    joined.set(this.#buffer);
    joined.set(chunk.subarray(skipped), this.#buffer.length);
    let offset = 0;
    while (joined.length - offset >= 9) {
      const view = new DataView(joined.buffer, offset);
      const length = view.getUint32(0) >>> 8;
      if (joined.length - offset - 9 < length) break;
      this.#onFrame({
        type: view.getUint8(3),
        flags: view.getUint8(4),
        streamId: view.getUint32(5) & 0x7fffffff,
        payload: joined.slice(offset + 9, offset + 9 + length),
      });
      offset += 9 + length;
    }
    this.#buffer = joined.slice(offset);
  }

  #onFrame(frame: Frame): void {
    // connect-node opens each connection with a health check on stream 1, which tests ignore.
    if (usesConnectNode && frame.streamId === 1) return;
    const isAck = (frame.flags & END_STREAM_OR_ACK) !== 0;
    if (this.autoAck && !isAck) {
      if (frame.type === FRAME.SETTINGS) {
        this.#isAckPending = true;
        this.#acknowledge();
      }
      if (frame.type === FRAME.PING) this.send(FRAME.PING, END_STREAM_OR_ACK, 0, frame.payload);
    }
    this.frames.push(frame);
    this.#notify();
  }

  /** The server's SETTINGS must be its first frame (RFC 9113 3.4). */
  #acknowledge(): void {
    if (!this.#hasSentSettings || !this.#isAckPending) return;
    this.#isAckPending = false;
    this.send(FRAME.SETTINGS, END_STREAM_OR_ACK, 0);
  }

  #notify(): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const resolve of waiters) resolve();
  }
}

export interface Peer extends AsyncDisposable {
  readonly address: string;
  readonly connections: readonly PeerConnection[];
  close(): Promise<void>;
}

/** Starts a peer. By default it sends empty SETTINGS on each new connection. */
export async function startPeer(
  onConnection: (connection: PeerConnection) => void = (connection) => connection.settings(),
): Promise<Peer> {
  const connections: PeerConnection[] = [];
  const server = net.createServer((socket) => {
    const connection = new PeerConnection(socket);
    connections.push(connection);
    onConnection(connection);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const close = (): Promise<void> =>
    new Promise((resolve) => {
      server.close(() => resolve());
      for (const { socket } of connections) socket.destroy();
    });
  const address = `127.0.0.1:${(server.address() as net.AddressInfo).port}`;
  return { address, connections, close, [Symbol.asyncDispose]: close };
}

/** Encodes a big-endian uint32. */
export function uint32(value: number): number[] {
  return [value >>> 24, (value >>> 16) & 0xff, (value >>> 8) & 0xff, value & 0xff];
}

function ascii(text: string): number[] {
  return Array.from(text, (char) => char.charCodeAt(0));
}
