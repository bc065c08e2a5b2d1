// SPDX-License-Identifier: Apache-2.0
// Identifies a peer that does not speak HTTP/2. node:http2 reports only "protocol error", so this reads the
// first bytes of a second connection.

import type { Clock } from "../../async/time/clock.ts";
import type { DialTarget } from "../../config/client_options.ts";
import { builtin } from "./builtin.ts";
import type { SocketTracker } from "./connector.ts";
import { type PemMaterial, tlsConnectOptions } from "./tls.ts";

/**
 * Calls back once with a description of the peer's protocol, or undefined if it is inconclusive. The returned
 * function cancels without calling back.
 */
export function sniffPeer(
  config: { readonly clock: Clock; readonly sockets: SocketTracker },
  target: DialTarget,
  credentials: PemMaterial | undefined,
  callback: (diagnosis: string | undefined) => void,
): () => void {
  const socket = credentials === undefined
    ? builtin("node:net").connect({ host: target.host, port: target.port })
    : builtin("node:tls").connect(tlsConnectOptions(target, credentials));
  config.sockets.add(socket);
  let isDone = false;
  const stop = (): void => {
    isDone = true;
    timer.cancel();
    socket.destroy();
  };
  const report = (diagnosis: string | undefined): void => {
    if (isDone) return;
    stop();
    callback(diagnosis);
  };
  const timer = config.clock.timer(SNIFF_MS, () => report(undefined), { background: true });
  socket.on("error", () => report(undefined));
  socket.on("close", () => report(undefined));
  socket.on("data", (bytes: Uint8Array) => report(describePeer(bytes)));
  socket.on(credentials === undefined ? "connect" : "secureConnect", () => socket.write(PREFACE));
  return stop;
}

/** Describes a peer's protocol from its first bytes; undefined if it is HTTP/2. */
export function describePeer(bytes: Uint8Array): string | undefined {
  let text = "";
  for (const byte of bytes.subarray(0, 64)) {
    if (byte < 0x20 || byte > 0x7e) break;
    text += String.fromCharCode(byte);
  }
  if (text.startsWith("HTTP/")) return `the peer responded with "${text}": it is not a gRPC server`;
  // RFC 8446 5.1: a record of type alert (21) with a version that begins with 3.
  if (bytes[0] === 0x15 && bytes[1] === 0x03) return "the peer expects TLS, and the client uses none";
  // RFC 9113 6.5: a 9-byte frame header with type 4 is SETTINGS.
  if (bytes.length >= 9 && bytes[3] === 0x04) return undefined;
  const hex = Array.from(bytes.subarray(0, 8), (byte) => byte.toString(16).padStart(2, "0")).join(" ");
  const preview = text === "" ? `the bytes ${hex}` : `"${text}"`;
  return `the peer responded with ${preview}: it is not a gRPC server`;
}

const SNIFF_MS = 500;

/** The HTTP/2 client preface and an empty SETTINGS frame (RFC 9113 3.4). */
const PREFACE = Uint8Array.from([
  ...new TextEncoder().encode("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
  ...[0, 0, 0, 4, 0, 0, 0, 0, 0],
]);
