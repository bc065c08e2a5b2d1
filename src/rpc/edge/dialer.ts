// SPDX-License-Identifier: Apache-2.0

import { nativeSignal } from "../../async/sync/abort.ts";
import type { DialTarget } from "../../config/client_options.ts";
import { TikvError } from "../../errors.ts";
import { toConnectionLost } from "../http2/connection_lost.ts";
import type { PemMaterial } from "../http2/tls.ts";

/** A bidirectional byte stream, such as a TCP socket. */
export interface Duplex {
  /** Bytes from the server. The transport keeps the chunks, so they must not be reused. */
  readonly readable: ReadableStream<Uint8Array>;
  /** Bytes to the server. The transport waits for each write before the next. */
  readonly writable: WritableStream<Uint8Array>;
  /** Closes the connection. If this method is absent, the transport cancels both streams instead. */
  close?(): void | Promise<void>;
}

/** Connection parameters passed to a {@linkcode Dialer}. */
export interface DialOptions {
  /** The host name or IP address. An IPv6 address has no brackets. */
  readonly host: string;
  /** The TCP port. */
  readonly port: number;
  /** The application protocol, for ALPN. Only PD's HTTP API uses `"http/1.1"`. */
  readonly protocol: "h2" | "http/1.1";
  /**
   * The client's `tls` option as PEM, if the cluster uses TLS. The dialer must then open a TLS connection.
   */
  readonly tls: DialTls | undefined;
  /** Aborted when the connection is no longer needed, whether it was established or not. */
  readonly signal: AbortSignal;
}

/**
 * The client's TLS settings for one connection. All fields are absent if TLS is enabled only by `https://`
 * addresses.
 */
export interface DialTls {
  /** Trusted certificates. */
  readonly ca?: string | undefined;
  /** The client's certificate chain. */
  readonly cert?: string | undefined;
  /** The client's private key. */
  readonly key?: string | undefined;
  /** The name that the server's certificate must have, instead of the host. */
  readonly serverName?: string | undefined;
  /** If true, the dialer skips verification of the server's certificate. */
  readonly dangerouslyDisableVerification?: boolean | undefined;
}

/** Opens a connection to `host:port`, after `addressMap` and `resolveAddress` were applied. */
export type Dialer = (address: string, options: DialOptions) => Duplex | Promise<Duplex>;

export interface ChannelConfig extends Pick<DialOptions, "protocol" | "signal"> {
  readonly target: DialTarget;
  readonly credentials: PemMaterial | undefined;
}

/** A dialed connection, which closes when its signal aborts. */
export interface Channel {
  /** Resolves to undefined at the end of the stream. */
  read(): Promise<Uint8Array | undefined>;
  write(chunk: Uint8Array): Promise<void>;
}

/** Dials a connection. Every failure, including those of later reads and writes, is a `ConnectionLost`. */
export async function openChannel(dial: Dialer, config: ChannelConfig): Promise<Channel> {
  const { target: { host, port, serverName }, credentials, protocol, signal } = config;
  const tls = credentials && { ...credentials, serverName: credentials.serverName ?? serverName };
  const address = `${host.includes(":") ? `[${host}]` : host}:${port}`;
  try {
    signal.throwIfAborted();
    const dialSignal = BUILT_IN_DIALERS.has(dial) ? signal : nativeSignal(signal);
    const duplex = await dial(address, { host, port, protocol, tls, signal: dialSignal });
    if (
      typeof duplex?.readable?.getReader !== "function" || typeof duplex.writable?.getWriter !== "function"
    ) {
      throw new TikvError(
        "unsupported",
        '"dial" must return an object with the web streams "readable" and "writable"',
      );
    }
    const reader = duplex.readable.getReader();
    const writer = duplex.writable.getWriter();
    const release = async (): Promise<unknown> =>
      duplex.close === undefined
        ? await Promise.all([reader.cancel(), writer.abort()])
        : await duplex.close();
    // Ignore errors: closing a broken connection repeats the error that a read or write has reported.
    const close = (): void => void release().catch(() => {});
    if (signal.aborted) close();
    signal.throwIfAborted();
    signal.addEventListener("abort", close, { once: true });
    return {
      // Convert to a plain Uint8Array, because Buffer.slice() does not copy.
      read: () => reader.read().then(({ value }) => value && toPlainBytes(value), rethrow),
      write: (chunk) => writer.write(chunk).catch(rethrow),
    };
  } catch (error) {
    rethrow(error);
  }
}

/** Marks a dialer that only listens to its signal, and so accepts a `Canceler`'s. */
export function builtInDialer(dial: Dialer): Dialer {
  BUILT_IN_DIALERS.add(dial);
  return dial;
}

/**
 * Throws if a dialer was passed directly as `transport`, in which case it receives options instead of an
 * address.
 */
export function assertAddressArgument(address: unknown): void {
  if (typeof address === "string") return;
  throw new TypeError('Cannot use a dialer as "transport": pass streamTransport(dialer)');
}

function toPlainBytes(chunk: Uint8Array): Uint8Array {
  if (ArrayBuffer.isView(chunk)) return new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength);
  rethrow(new TikvError("unsupported", 'the chunks of the dialer\'s "readable" must be Uint8Arrays'));
}

function rethrow(error: unknown): never {
  throw toConnectionLost(error);
}

const BUILT_IN_DIALERS = /* @__PURE__ */ new WeakSet<Dialer>();
