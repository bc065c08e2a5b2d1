// SPDX-License-Identifier: Apache-2.0

import { systemClock } from "../../async/time/clock.ts";
import { checkNames, optionNames } from "../../config/checks.ts";
import { TikvError } from "../../errors.ts";
import { ConnectionLost } from "../http2/connection_lost.ts";
import { assertAddressArgument, builtInDialer, type Dialer, type Duplex } from "./dialer.ts";
import {
  isRelayToken,
  RELAY_CLOSE,
  RELAY_PROTOCOL,
  RELAY_TOKEN_FORMAT,
  TOKEN_PREFIX,
} from "./relay_protocol.ts";

/** Options of {@linkcode webSocketDialer}. */
export interface WebSocketDialerOptions {
  /** The relay's `TIKV_RELAY_TOKEN`. It grants full access to the cluster. */
  readonly token: string;
}

/**
 * Returns a dialer that reaches the cluster through `tikv relay`, with the runtime's `WebSocket`.
 *
 * If the cluster uses TLS, pass `https://` addresses to `connect()` and configure the certificates on the
 * relay. A client configured with certificates fails with `unsupported`.
 *
 * @param url the relay's `ws://` or `wss://` URL
 */
export function webSocketDialer(url: string | URL, options: WebSocketDialerOptions): Dialer {
  checkNames("the options of the dialer", options, OPTION_NAMES);
  const { token } = options;
  if (!isRelayToken(token)) throw new TypeError(`Cannot use "token": expected ${RELAY_TOKEN_FORMAT}`);
  if (!/^wss?:\/\/[^#]+$/i.test(String(url)) || !URL.canParse(url)) {
    throw new TypeError('Cannot use the URL of the relay: expected "ws://host:port" or "wss://host"');
  }
  return builtInDialer((address, dialOptions) => {
    assertAddressArgument(address);
    const { protocol, tls = {}, signal } = dialOptions;
    if (Object.values(tls).some((value) => value !== undefined)) {
      throw new TikvError(
        "unsupported",
        'the relay makes the TLS connections: give it the certificates and omit "tls"',
      );
    }
    const target = new URL(url);
    target.searchParams.set("address", address);
    target.searchParams.set("protocol", protocol);
    const socket = new WebSocket(target.href, [RELAY_PROTOCOL, TOKEN_PREFIX + token]);
    return toDuplex(socket, { relay: target.host, signal });
  });
}

/** Resolves when the socket is open, and closes it when the signal aborts. */
function toDuplex(
  socket: WebSocket,
  { relay, signal }: { readonly relay: string; readonly signal: AbortSignal },
): Promise<Duplex> {
  const { promise, resolve, reject } = Promise.withResolvers<Duplex>();
  let isOpen = false;
  let isClosed = false;
  socket.binaryType = "arraybuffer";
  // A WebSocket has no receive backpressure. HTTP/2 flow control bounds the buffered input instead.
  const readable = new ReadableStream<Uint8Array>({
    start(controller): void {
      const end = (connectionError: ConnectionLost | undefined): void => {
        if (isClosed) return;
        isClosed = true;
        reject(connectionError ?? new ConnectionLost(`the connection to the relay at ${relay} was closed`));
        if (connectionError === undefined) controller.close();
        else controller.error(connectionError);
        if (socket.readyState <= OPEN) socket.close(RELAY_CLOSE.ended);
      };
      socket.addEventListener("message", ({ data }) => {
        if (typeof data === "string") end(new ConnectionLost(`${relay} is not a TiKV relay: it sent text`));
        else if (!isClosed) controller.enqueue(new Uint8Array(data));
      });
      socket.addEventListener("close", (event) => end(closeError(relay, event)));
      socket.addEventListener("error", (event) => {
        const detail = "message" in event && event.message ? `: ${event.message}` : "";
        const summary = isOpen ? "the connection broke to" : "cannot open a WebSocket to";
        end(new ConnectionLost(`${summary} the relay at ${relay}${detail}`, { isAbsent: !isOpen }));
      });
      signal.addEventListener("abort", () => end(undefined));
    },
  });
  const writable = new WritableStream<Uint8Array>({
    async write(chunk): Promise<void> {
      // Drop writes to a closed socket; the readable side reports the error.
      if (socket.readyState === OPEN) socket.send(chunk as Uint8Array<ArrayBuffer>);
      // Poll, because a WebSocket has no drain event.
      while (!isClosed && socket.bufferedAmount > MAX_BUFFERED_BYTES) {
        await new Promise<void>((resume) => systemClock.timer(POLL_MS, resume));
      }
    },
  });
  socket.addEventListener("open", () => {
    isOpen = true;
    resolve({ readable, writable, close: () => {} });
  });
  return promise;
}

function closeError(
  relay: string,
  { code, reason }: { readonly code: number; readonly reason: string },
): ConnectionLost | undefined {
  if (code === RELAY_CLOSE.ended) return undefined;
  return new ConnectionLost(`the relay at ${relay} closed the connection: ${reason || `code ${code}`}`, {
    isAbsent: code === RELAY_CLOSE.forbidden || code === RELAY_CLOSE.absent,
    isTlsFailure: code === RELAY_CLOSE.tls,
  });
}

const OPTION_NAMES: ReadonlySet<string> = /* @__PURE__ */ optionNames<WebSocketDialerOptions>({
  token: true,
});
const OPEN = 1;
const MAX_BUFFERED_BYTES = 1024 * 1024;
const POLL_MS = 5;
