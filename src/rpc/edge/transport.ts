// SPDX-License-Identifier: Apache-2.0

import {
  createPooledTransport,
  type Http2Transport,
  type Http2TransportOptions,
} from "../http2/transport.ts";
import { MetadataCache } from "../metadata_cache.ts";
import type { Metadata, Transport } from "../transport.ts";
import { type Channel, type Dialer, openChannel } from "./dialer.ts";
import { exchangeOverStreams } from "./http1.ts";
import { Canceler } from "../../async/sync/canceler.ts";
import { microtask, systemClock, type Timer } from "../../async/time/clock.ts";
import { joinBytes } from "../../bytes/concat.ts";
import { TikvError } from "../../errors.ts";
import { ConnectionLost, toConnectionLost } from "../http2/connection_lost.ts";
import {
  type DialConfig,
  type DialListener,
  H2_ERROR,
  type Http2Stream,
  type PendingDial,
} from "../http2/connector.ts";
import { peerClosedError, STAGE_TIMEOUT_MESSAGES } from "../http2/dial.ts";
import { describePeer } from "../http2/sniff.ts";
import { Connection } from "./connection.ts";
import { ProtocolViolation } from "./frames.ts";

/**
 * Returns a value for the `transport` option of `connect()` that speaks HTTP/2 on the dialer's streams. It
 * holds no connections, so it can be created at module scope and used for any number of clients. Those
 * clients share store and region metadata and the GC safe point for up to 10 seconds, which saves a new
 * client most of its PD requests. A client's first few requests use no long-lived streams, so that it closes
 * without a round trip.
 *
 * Timeouts, keepalive, errors and undetermined writes behave as with the default transport. TLS is the dialer's
 * responsibility.
 */
export function streamTransport(dial: Dialer): (options?: Http2TransportOptions) => Transport {
  if (typeof dial !== "function") {
    throw new TypeError("Cannot create the transport: expected a dial function");
  }
  const metadataCache = new MetadataCache();
  return (options = {}) =>
    Object.assign(createStreamTransport(dial, options), { metadataCache, isShortLived: true });
}

export function createStreamTransport(dial: Dialer, options: Http2TransportOptions): Http2Transport {
  return createPooledTransport({
    dial: (dialConfig, listener) => new StreamDial(dial, { dialConfig, listener }),
    exchange: (dialConfig, request) => exchangeOverStreams(dial, { config: dialConfig, request }),
  }, options);
}

/** Runs one HTTP/2 connection on a dialer's streams, from dial to close. */
class StreamDial implements PendingDial {
  readonly #config: DialConfig;
  readonly #listener: DialListener;
  readonly #abort = new Canceler();
  readonly #connection: Connection;
  #stage: keyof typeof STAGE_TIMEOUT_MESSAGES = "preparing";
  #channel: Channel | undefined;
  #isFlushing = false;
  /** Whether idle I/O is deferred; see `#defer()`. */
  #defers = false;
  #deferTimer: Timer | undefined;
  #resumeReading: (() => void) | undefined;
  /** The chunks received before SETTINGS, to identify a peer that does not speak HTTP/2. */
  #firstChunks: Uint8Array[] = [];

  constructor(
    dial: Dialer,
    { dialConfig, listener }: { readonly dialConfig: DialConfig; readonly listener: DialListener },
  ) {
    this.#config = dialConfig;
    this.#connection = new Connection(
      dialConfig.limits.windowBytes,
      (canWait) => canWait && this.#defers ? this.#defer() : this.#scheduleFlush(),
    );
    this.#listener = listener;
    this.#connection.on("remoteSettings", () => this.#onSettings());
    this.#run(dial).catch((error) => this.#fail(error));
  }

  cancel(): void {
    this.#end(H2_ERROR.NO_ERROR);
  }

  describeStage(): string {
    return STAGE_TIMEOUT_MESSAGES[this.#stage];
  }

  request(headers: Metadata): Http2Stream {
    this.#defers = true;
    return this.#connection.request(headers);
  }

  async #run(dial: Dialer): Promise<void> {
    const { signal } = this.#abort;
    const target = await this.#config.target();
    const credentials = await this.#config.tls?.();
    if (signal.aborted) return;
    this.#stage = "socket";
    this.#config.sockets.add({ once: (_, closed) => signal.addEventListener("abort", closed) });
    const channel = await openChannel(dial, { target, credentials, protocol: "h2", signal });
    if (signal.aborted) return;
    this.#channel = channel;
    this.#stage = "settings";
    this.#scheduleFlush();
    for (let chunk = await channel.read(); chunk !== undefined; chunk = await channel.read()) {
      if (signal.aborted) return;
      if (this.#stage === "settings") this.#firstChunks.push(chunk);
      this.#connection.receive(chunk);
      if (!this.#defers || this.#connection.streams > 0) continue;
      this.#defer();
      await new Promise<void>((resolve) => this.#resumeReading = resolve);
      if (signal.aborted) return;
    }
    throw peerClosedError();
  }

  #onSettings(): void {
    if (this.#stage !== "settings") return;
    this.#stage = "connected";
    this.#firstChunks = [];
    const h2 = this.#connection;
    const destroy = (): void => this.#end(H2_ERROR.NO_ERROR);
    this.#listener.onConnected({
      h2,
      opener: {
        request: (headers) => h2.request(headers),
        recordRead: () => {},
        destroy,
        canDestroyInMicrotask: true,
      },
      // A placeholder socket: `h2.destroyed` is also set when the channel closes.
      socket: { destroyed: false, destroy },
    });
  }

  /**
   * Postpones an acknowledgement, or the read of a connection without streams, until the next request or
   * `DEFER_MS`. A short-lived client usually closes first, which saves a write and a cancelled read.
   */
  #defer(): void {
    this.#deferTimer ??= systemClock.timer(DEFER_MS, () => this.#scheduleFlush());
  }

  #scheduleFlush(): void {
    this.#deferTimer?.cancel();
    this.#deferTimer = undefined;
    this.#resumeReading?.();
    const channel = this.#channel;
    if (this.#isFlushing || channel === undefined || this.#stage === "over") return;
    this.#isFlushing = true;
    microtask(() => void this.#flush(channel));
  }

  /** Keeps one write in flight. Unsent data stays in the streams, which propagates backpressure. */
  async #flush(channel: Channel): Promise<void> {
    try {
      // Wait for a TSO request, which follows the other requests of a transaction's start by a microtask.
      await undefined;
      for (let bytes; !this.#abort.signal.aborted && (bytes = this.#connection.takeOutput());) {
        await channel.write(bytes);
      }
      this.#isFlushing = false;
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    if (this.#stage === "over") return;
    const firstBytes = joinBytes(this.#firstChunks).subarray(0, SNIFF_BYTES);
    const diagnosis = firstBytes.length > 0 ? describePeer(firstBytes) : undefined;
    const lostError = diagnosis === undefined
      ? toConnectionLost(error)
      : new ConnectionLost(diagnosis, { cause: new TikvError("protocol", diagnosis, { cause: error }) });
    this.#end(error instanceof ProtocolViolation ? error.errorCode : H2_ERROR.NO_ERROR);
    this.#listener.onLost(lostError);
  }

  #end(code: number): void {
    if (this.#stage === "over") return;
    // Send GOAWAY only for errors. A server opens no streams, so a graceful GOAWAY has no effect.
    const canSend = this.#stage === "connected" && code !== H2_ERROR.NO_ERROR;
    this.#stage = "over";
    this.#connection.destroy(code);
    const goaway = canSend ? this.#connection.takeOutput() : undefined;
    // Best effort: the connection closes whether or not the GOAWAY is delivered.
    if (goaway !== undefined) this.#channel?.write(goaway).catch(() => {});
    this.#abort.abort();
  }
}

const SNIFF_BYTES = 64;
const DEFER_MS = 10;
