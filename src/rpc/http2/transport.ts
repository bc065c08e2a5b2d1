// SPDX-License-Identifier: Apache-2.0

import { Canceler } from "../../async/sync/canceler.ts";
import { type Environment, systemEnvironment } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { DialTarget } from "../../config/client_options.ts";
import { TikvError } from "../../errors.ts";
import { noopObserver, type Observer } from "../../observe/events.ts";
import { VERSION } from "../../version.ts";
import { type Gzip, loadGzip } from "../grpc_gzip.ts";
import { assertMetadata } from "../grpc_metadata.ts";
import { errorOfStatus, GRPC } from "../grpc_status.ts";
import type {
  Endpoint,
  HttpRequest,
  HttpResponse,
  Metadata,
  StreamHandlers,
  Transport,
  UnaryResponse,
  WireOptions,
  WireStatus,
  WireStream,
} from "../transport.ts";
import { parseAddress } from "./address.ts";
import { type CallConfig, Http2Call } from "./call.ts";
import { ConnectionLost } from "./connection_lost.ts";
import { type Connector, type SessionLimits, SocketTracker } from "./connector.ts";
import { createNativeSession, dial, type SessionFactory } from "./dial.ts";
import { callHttp, exchangeOverSocket } from "./http1_call.ts";
import { Subchannel } from "./subchannel.ts";
import type { SessionConfig, SessionState } from "./session.ts";
import { createTlsSource, type TlsSource, type TransportTlsOptions } from "./tls.ts";

/** Resolves an advertised address to an endpoint. Called for each dial. */
export type ResolveEndpoint = (
  address: string,
  context: { readonly kind: Endpoint["kind"] },
) => DialTarget | Promise<DialTarget>;

/** Called when a connection attempt starts. The returned callback receives its outcome. */
export type DialWatcher = (address: string) => (failure: Error | undefined) => void;

/** Options of the HTTP/2 transport. */
export interface Http2TransportOptions {
  readonly environment?: Environment | undefined;
  readonly observer?: Observer | undefined;
  /** If set, every connection uses TLS. */
  readonly tls?: TransportTlsOptions | undefined;
  /** Maps advertised addresses. By default they are dialed unchanged. */
  readonly resolve?: ResolveEndpoint | undefined;
  /**
   * Timeout from the start of a dial to the peer's SETTINGS. The default is client-go's dial timeout.
   *
   * @default {5000}
   */
  readonly connectTimeoutMs?: number | undefined;
  /**
   * Time without received data after which the peer is pinged, while calls are open or before a call on an
   * idle connection. TiKV and PD accept pings at the default interval.
   *
   * @default {10000}
   */
  readonly pingIntervalMs?: number | undefined;
  /** @default {3000} */
  readonly pingTimeoutMs?: number | undefined;
  /**
   * Time after which a connection without calls is closed. The default is client-go's, well below the five or
   * more minutes after which load balancers and firewalls drop idle connections.
   *
   * @default {180000}
   */
  readonly idleCloseMs?: number | undefined;
  /** The HTTP/2 receive window of a connection and of each stream, at least 65,535.
   * @default {4194304} */
  readonly windowBytes?: number | undefined;
  /**
   * Maximum calls waiting for one connection; further ones are rejected with `overloaded`.
   *
   * @default {65536}
   */
  readonly maxWaitingCalls?: number | undefined;
  /** Maximum size of a received message, unless the call overrides it.
   * @default {268435456} */
  readonly maxMessageBytes?: number | undefined;
  /**
   * `send` returns false while a stream has more than this many unsent bytes.
   *
   * @default {1048576}
   */
  readonly sendBufferBytes?: number | undefined;
  /** Compresses the calls to stores. PD does not support it.
   * @default {"none"} */
  readonly compression?: "none" | "gzip" | undefined;
  readonly userAgent?: string | undefined;
  /** Called for each dial, in the context of the call that caused it. */
  readonly watchDial?: DialWatcher | undefined;
}

/** A factory that creates a client's transport from its options. */
export type TransportFactory = (options: Http2TransportOptions) => Transport | Promise<Transport>;

/** Current connection, stream and socket counts. */
export interface Http2Stats {
  readonly connections: Readonly<Record<Exclude<SessionState, "closed">, number>>;
  readonly streams: number;
  /** Calls waiting for a connection or a free stream. */
  readonly waitingCalls: number;
  /** Open sockets, including those of pending dials. */
  readonly sockets: number;
}

/** An HTTP/2 transport that reports connection statistics. */
export interface Http2Transport extends Transport {
  stats(): Http2Stats;
}

/** Plugs in an external HTTP/2 implementation, which sends keepalive pings itself according to `limits`. */
export type SessionManagerFactory = (limits: SessionLimits) => SessionFactory;

/**
 * Creates the default transport, which connects lazily.
 * @param managerFactory manages the sessions instead of this transport
 */
export function createHttp2Transport(
  options: Http2TransportOptions = {},
  managerFactory?: SessionManagerFactory,
): Http2Transport {
  return createPooledTransport({
    dial: (config, listener) =>
      dial({ ...config, factory: managerFactory?.(config.limits) ?? createNativeSession }, listener),
    exchange: exchangeOverSocket,
    sendsPings: managerFactory !== undefined,
  }, options);
}

/** Creates the transport over a custom connector instead of the runtime's sockets. */
export function createPooledTransport(connector: Connector, options: Http2TransportOptions): Http2Transport {
  return new PooledTransport(options, connector);
}

class PooledTransport implements Http2Transport {
  readonly waitsForEnds = true;
  readonly #options: Http2TransportOptions;
  readonly #connector: Connector;
  readonly #environment: Environment;
  readonly #observer: Observer;
  readonly #tls: TlsSource | undefined;
  readonly #limits: SessionLimits;
  readonly #pdLimits: SessionLimits;
  readonly #callDefaults: Omit<CallConfig, "path" | "isUnary">;
  readonly #gzip: Gzip | undefined;
  readonly #subchannels: Map<string, Subchannel[]> = new Map();
  readonly #sockets = new SocketTracker();
  /**
   * The last connection version. Shared by all addresses, so that a version is never reused after an
   * address's subchannels are dropped.
   */
  #version = 0;
  readonly #closing = new Canceler();

  constructor(options: Http2TransportOptions, connector: Connector) {
    this.#options = options;
    this.#gzip = options.compression === "gzip" ? loadGzip() : undefined;
    this.#connector = connector;
    this.#environment = options.environment ?? systemEnvironment;
    this.#observer = options.observer ?? noopObserver;
    this.#tls = options.tls === undefined ? undefined : createTlsSource(options.tls);
    this.#limits = {
      connectTimeoutMs: options.connectTimeoutMs ?? 5000,
      pingIntervalMs: options.pingIntervalMs ?? 10_000,
      pingTimeoutMs: options.pingTimeoutMs ?? 3000,
      idleCloseMs: options.idleCloseMs ?? 180_000,
      windowBytes: options.windowBytes ?? 4 * 1024 * 1024,
    };
    this.#pdLimits = {
      ...this.#limits,
      pingIntervalMs: Math.max(this.#limits.pingIntervalMs, PD_PING_INTERVAL_MS),
    };
    this.#callDefaults = {
      scheme: options.tls === undefined ? "http" : "https",
      userAgent: options.userAgent ?? USER_AGENT,
      maxMessageBytes: options.maxMessageBytes ?? 256 * 1024 * 1024,
      sendBufferBytes: options.sendBufferBytes ?? 1024 * 1024,
    };
  }

  unary(endpoint: Endpoint, path: string, message: Uint8Array, options: WireOptions): Promise<UnaryResponse> {
    return new Promise((resolve, reject) => {
      let headers: Metadata = {};
      let response: Uint8Array | undefined;
      let responseCount = 0;
      const stream = this.#start(endpoint, { path, isUnary: true }, {
        onHeaders(metadata): void {
          headers = metadata;
        },
        onMessage(bytes): void {
          // The caller keeps the message, so copy it: a view would retain the whole chunk.
          response = bytes.byteLength < bytes.buffer.byteLength ? bytes.slice() : bytes;
          responseCount++;
        },
        onClose(status): void {
          if (status.code === GRPC.OK && response !== undefined && responseCount === 1) {
            resolve({ headers, trailers: status.trailers, message: response });
          } else reject(unaryError(status, responseCount, path, endpoint.address));
        },
      }, options);
      stream.send(message);
      stream.end();
    });
  }

  stream(endpoint: Endpoint, path: string, handlers: StreamHandlers, options: WireOptions): WireStream {
    return this.#start(endpoint, { path, isUnary: false }, handlers, options);
  }

  #start(
    endpoint: Endpoint,
    { path, isUnary }: Pick<CallConfig, "path" | "isUnary">,
    handlers: StreamHandlers,
    options: WireOptions,
  ): WireStream {
    if (options.metadata !== undefined) assertMetadata(options.metadata);
    const subchannel = this.#getSubchannel(endpoint);
    const gzip = endpoint.kind === "store" ? this.#gzip : undefined;
    const call = new Http2Call(subchannel, { ...this.#callDefaults, path, isUnary, gzip }, handlers, options);
    if (this.#closing.aborted) call.reject(CLIENT_CLOSED, undefined);
    else subchannel.submit(call);
    return call;
  }

  async http({ address, kind }: Endpoint, request: HttpRequest, options: WireOptions): Promise<HttpResponse> {
    if (options.metadata !== undefined) assertMetadata(options.metadata);
    const { userAgent, maxMessageBytes } = this.#callDefaults;
    return await callHttp(
      {
        address,
        clock: this.#environment.clock,
        target: () => this.#resolveTarget(address, kind),
        tls: this.#tls,
        headers: { "user-agent": userAgent, ...options.metadata },
        maxBodyBytes: options.maxMessageBytes ?? maxMessageBytes,
        closing: this.#closing.native,
        connector: this.#connector,
      },
      request,
      options.deadline,
    );
  }

  async connect(endpoint: Endpoint, deadline: Deadline): Promise<void> {
    deadline.throwIfExpired(`connect to ${endpoint.address}`);
    if (this.#closing.aborted) throw closedError();
    const subchannel = this.#getSubchannel(endpoint);
    await new Promise<void>((resolve, reject) => {
      const waiter = {
        start: (): boolean => {
          stop();
          resolve();
          return true;
        },
        reject: (connectionError: ConnectionLost, connection: WireStatus["connection"]): void => {
          stop();
          reject(errorOfStatus(connectionError.status(connection, false), "connect", endpoint.address));
        },
      };
      const stop = deadline.onExpired(`connect to ${endpoint.address}`, (reason) => {
        subchannel.dequeue(waiter);
        reject(reason);
      });
      subchannel.submit(waiter);
    });
  }

  closeAddress(address: string, version: number = Infinity): void {
    const subchannels = this.#subchannels.get(address);
    if (subchannels === undefined) return;
    const connectionError = new ConnectionLost("the connection was closed by this client as unusable");
    for (const subchannel of subchannels) subchannel.closeSessions(version, connectionError);
    if (subchannels.every((subchannel) => subchannel.isDisposable())) this.#subchannels.delete(address);
  }

  mayStall(address: string): boolean {
    return "Bun" in globalThis &&
      (this.#subchannels.get(address)?.[0]?.firstWindowBytes ?? 0) < SAFE_WINDOW_BYTES;
  }

  drain(): void {
    for (const subchannel of [...this.#subchannels.values()].flat()) {
      for (const session of [...subchannel.sessions]) session.drain("the client is idle");
    }
  }

  keepsProcessAlive(): boolean {
    // In Bun, connect-node's sockets do not keep the process alive.
    return this.#sockets.count > 0 && !(this.#connector.sendsPings === true && "Bun" in globalThis);
  }

  async close(): Promise<void> {
    this.#closing.abort(CLIENT_CLOSED);
    for (const subchannels of this.#subchannels.values()) {
      for (const subchannel of subchannels) subchannel.close(CLIENT_CLOSED);
    }
    this.#subchannels.clear();
    await this.#sockets.allClosed();
  }

  stats(): Http2Stats {
    const connections = { connecting: 0, ready: 0, draining: 0 };
    let streams = 0;
    let waitingCalls = 0;
    for (const subchannels of this.#subchannels.values()) {
      for (const subchannel of subchannels) {
        waitingCalls += subchannel.waitingCalls;
        for (const session of subchannel.sessions) {
          streams += session.streams;
          if (session.state !== "closed") connections[session.state]++;
        }
      }
    }
    return { connections, streams, waitingCalls, sockets: this.#sockets.count };
  }

  #getSubchannel(endpoint: Endpoint): Subchannel {
    const { address } = endpoint;
    const index = endpoint.lane ?? 0;
    let subchannels = this.#subchannels.get(address);
    if (subchannels === undefined) {
      subchannels = [];
      this.#subchannels.set(address, subchannels);
    }
    while (subchannels.length <= index) subchannels.push(this.#createSubchannel(endpoint));
    return subchannels[index] ?? this.#createSubchannel(endpoint);
  }

  #sessionConfig({ address, kind }: Endpoint): SessionConfig {
    const { clock } = this.#environment;
    const limits = kind === "pd" ? this.#pdLimits : this.#limits;
    const target = (): DialTarget | Promise<DialTarget> => this.#resolveTarget(address, kind);
    const config = { address, clock, sockets: this.#sockets, target, tls: this.#tls, limits };
    return {
      id: { address, version: ++this.#version },
      clock,
      limits: this.#connector.sendsPings ? { ...limits, pingIntervalMs: Infinity } : limits,
      dial: (listener) => this.#connector.dial(config, listener),
    };
  }

  #resolveTarget(address: string, kind: Endpoint["kind"]): DialTarget | Promise<DialTarget> {
    const { resolve } = this.#options;
    return resolve === undefined ? parseAddress(address) : resolve(address, { kind });
  }

  #createSubchannel(endpoint: Endpoint): Subchannel {
    const { address } = endpoint;
    const { clock, random } = this.#environment;
    return new Subchannel({
      address,
      clock,
      random,
      observer: this.#observer,
      watchDial: this.#options.watchDial,
      maxWaitingCalls: this.#options.maxWaitingCalls ?? 65_536,
      sessionConfig: () => this.#sessionConfig(endpoint),
    });
  }
}

function unaryError(status: WireStatus, responseCount: number, path: string, address: string): unknown {
  const { origin, cause, code } = status;
  if (code === GRPC.OK) {
    const error = new TikvError(
      "protocol",
      `Invalid response: it has ${responseCount} messages instead of one`,
    );
    return errorOfStatus(
      { ...status, code: GRPC.INTERNAL, message: error.message, origin: "transport", cause: error },
      path,
      address,
    );
  }
  // Return the caller's abort reason unchanged.
  if (origin === "caller" && code === GRPC.CANCELLED) return cause;
  return errorOfStatus(status, path, address);
}

function closedError(): TikvError {
  return new TikvError("closed", "Cannot send the request: the client is closed");
}

/** Shared, because capturing a stack trace is expensive. Each call wraps it in an error of its own. */
const CLIENT_CLOSED = /* @__PURE__ */ new ConnectionLost("the client is closed", {
  cause: /* @__PURE__ */ closedError(),
});

/**
 * The minimum ping interval for PD. It uses etcd's gRPC server, which closes connections that ping more often
 * (`DefaultGRPCKeepAliveMinTime`). TiKV has no such limit.
 */
const PD_PING_INTERVAL_MS = 5_000;

const USER_AGENT = `tikv-client-ts/${VERSION}`;

/**
 * The smallest initial window at which a stream cannot stall in Bun, which does not apply a larger initial
 * window to an open stream. gRPC-Go starts at 64 KiB, raises the window later, and then waits for more bytes
 * than Bun will send. TiKV's initial window fits a whole batch.
 */
const SAFE_WINDOW_BYTES = 1024 * 1024;
