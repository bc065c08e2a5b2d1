// SPDX-License-Identifier: Apache-2.0

import { checkNames, optionNames } from "../../config/checks.ts";
import { type Clock, type Environment, microtask } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { TikvError } from "../../errors.ts";
import { errorOfStatus, GRPC } from "../grpc_status.ts";
import { type CallNetwork, MemoryCall } from "./call.ts";
import { HTTP_STATUS, type Listener, type Service } from "../server.ts";
import type {
  ConnectionId,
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

/** One direction between a client and an address. */
export interface MemoryLink {
  readonly address: string;
  readonly direction: "request" | "reply";
}

/** Options of a {@linkcode MemoryNetwork}. */
export interface MemoryNetworkOptions {
  /** Returns the latency of each message on a link. 0 delivers it in a microtask. */
  readonly latencyMs?: ((link: MemoryLink) => number) | undefined;
  /** Copies messages on delivery, to expose mutation after sending. Slower. */
  readonly copiesMessages?: boolean | undefined;
  /** `send` returns false once a stream has this many undelivered messages. Unlimited by default. */
  readonly windowMessages?: number | undefined;
}

/** Whether an address serves calls, refuses connections, or accepts calls without responding. */
export type LinkState = "up" | "refusing" | "silent";

interface Host {
  readonly address: string;
  service: Service | undefined;
  state: LinkState;
  /** The last connection version, shared by all transports. */
  versions: number;
  readonly calls: Set<MemoryCall>;
}

/**
 * An in-memory network, in which services listen at addresses and transports call them. Messages arrive
 * asynchronously and in order, without timers at the default latency.
 *
 * Messages are not copied, so neither side may modify one after sending it.
 */
export class MemoryNetwork {
  readonly #environment: Environment;
  readonly #options: MemoryNetworkOptions;
  readonly #hosts = new Map<string, Host>();

  constructor(environment: Environment, options: MemoryNetworkOptions = {}) {
    checkNames("the options of the network", options, NETWORK_NAMES);
    this.#environment = environment;
    this.#options = options;
  }

  /** Serves an address. Throws a `TypeError` if it is in use. */
  listen(address: string, service: Service): Listener {
    const host = this.#host(address);
    if (host.service !== undefined) throw new TypeError(`Cannot listen: "${address}" is in use`);
    host.service = service;
    return {
      address,
      close: (): Promise<void> => {
        if (host.service === service) {
          host.service = undefined;
          this.cut(address);
        }
        return Promise.resolve();
      },
      disconnectAll: () => this.cut(address),
    };
  }

  /** Creates a client transport for this network. */
  transport(): Transport {
    return new MemoryTransport(this.#environment, (address) => this.#host(address), this.#options);
  }

  /** Drops every connection to an address, as a crash would. New connections succeed. */
  cut(address: string): void {
    for (const call of [...this.#host(address).calls]) call.abort("the connection was lost");
  }

  /**
   * Sets the state of an address. `"silent"` holds all messages in both directions until it is `"up"` again;
   * `"refusing"` fails new calls and leaves open ones intact.
   */
  setLink(address: string, state: LinkState): void {
    const host = this.#host(address);
    host.state = state;
    if (state !== "silent") { for (const call of [...host.calls]) call.resume(); }
  }

  /** Drops an address's connections and refuses new ones, until `setLink(address, "up")`. */
  isolate(address: string): void {
    this.setLink(address, "refusing");
    this.cut(address);
  }

  /** Returns the number of open calls to an address. */
  openCalls(address: string): number {
    return this.#host(address).calls.size;
  }

  #host(address: string): Host {
    let host = this.#hosts.get(address);
    if (host === undefined) {
      host = { address, service: undefined, state: "up", versions: 0, calls: new Set() };
      this.#hosts.set(address, host);
    }
    return host;
  }
}

class MemoryTransport implements Transport {
  readonly #environment: Environment;
  readonly #getHost: (address: string) => Host;
  readonly #options: MemoryNetworkOptions;
  readonly #links = new Map<string, CallNetwork>();
  readonly #scheduler: DeliveryScheduler;
  // This transport's calls, by connection.
  readonly #connections = new Map<string, { readonly id: ConnectionId; readonly calls: Set<MemoryCall> }>();
  #isClosed = false;

  constructor(environment: Environment, getHost: (address: string) => Host, options: MemoryNetworkOptions) {
    this.#environment = environment;
    this.#scheduler = new DeliveryScheduler(environment.clock);
    this.#getHost = getHost;
    this.#options = options;
  }

  unary(endpoint: Endpoint, path: string, message: Uint8Array, options: WireOptions): Promise<UnaryResponse> {
    return new Promise((resolve, reject) => {
      let response: Uint8Array | undefined;
      let headers: Metadata = {};
      let messageCount = 0;
      const stream = this.stream(endpoint, path, {
        onHeaders: (metadata) => {
          headers = metadata;
        },
        onMessage: (message) => {
          messageCount++;
          response = message;
        },
        onClose: (status) => {
          const end = status.code === GRPC.OK && messageCount !== 1
            ? messageCountError(status, messageCount)
            : status;
          if (end.code === GRPC.OK && response !== undefined) {
            resolve({ headers, trailers: status.trailers, message: response });
          } else if (end.origin === "caller" && options.deadline.isAborted) {
            reject(options.deadline.signal?.reason);
          } else {
            reject(errorOfStatus(end, path, endpoint.address));
          }
        },
      }, options);
      stream.send(message);
      stream.end();
    });
  }

  stream(endpoint: Endpoint, path: string, handlers: StreamHandlers, options: WireOptions): WireStream {
    const { address } = endpoint;
    const connection = this.#connection(endpoint);
    const call = new MemoryCall(
      { address, path, connection: connection.id, connectionCalls: connection.calls },
      this.#link(address),
      handlers,
      options,
    );
    this.#getHost(address).calls.add(call);
    if (this.#isClosed) call.abort("the transport is closed", closedError());
    return call;
  }

  async http(endpoint: Endpoint, request: HttpRequest, options: WireOptions): Promise<HttpResponse> {
    const { method, target, body = EMPTY } = request;
    const { trailers, message } = await this.unary(endpoint, `${method} ${target}`, body, options);
    return { status: Number(trailers[HTTP_STATUS]), body: message };
  }

  connect(endpoint: Endpoint, deadline: Deadline): Promise<void> {
    // Probe with an empty method: any status from the peer proves that it is serving.
    return new Promise((resolve, reject) => {
      this.stream(endpoint, "", {
        onMessage: () => {},
        onClose: (status) => {
          if (status.origin === "peer") resolve();
          else if (deadline.isAborted) reject(deadline.signal?.reason);
          else reject(errorOfStatus(status, "connect", endpoint.address));
        },
      }, { deadline });
    });
  }

  closeAddress(address: string, version: number = Infinity): void {
    for (const [key, { id, calls }] of [...this.#connections]) {
      if (id.address !== address || id.version > version) continue;
      this.#connections.delete(key);
      for (const call of [...calls]) call.abort("the connection was closed");
    }
  }

  close(): Promise<void> {
    this.#isClosed = true;
    for (const { calls } of this.#connections.values()) {
      for (const call of [...calls]) call.abort("the transport is closed", closedError());
    }
    this.#connections.clear();
    return Promise.resolve();
  }

  #connection(endpoint: Endpoint): { readonly id: ConnectionId; readonly calls: Set<MemoryCall> } {
    const { address, lane = 0 } = endpoint;
    const key = `${lane} ${address}`;
    let connection = this.#connections.get(key);
    if (connection === undefined) {
      connection = { id: { address, version: ++this.#getHost(address).versions }, calls: new Set() };
      this.#connections.set(key, connection);
    }
    return connection;
  }

  #link(address: string): CallNetwork {
    let link = this.#links.get(address);
    if (link !== undefined) return link;
    const host = this.#getHost(address);
    const { clock } = this.#environment;
    const { latencyMs = () => 0, copiesMessages = false, windowMessages = Infinity } = this.#options;
    const isPaused = (): boolean => host.state === "silent";
    const createPipeConfig = (direction: MemoryLink["direction"]) => {
      const memoryLink: MemoryLink = { address, direction };
      const defer = (deliver: () => void): void => this.#scheduler.defer(deliver);
      return { clock, delayMs: () => latencyMs(memoryLink), defer, isPaused };
    };
    link = {
      request: createPipeConfig("request"),
      response: createPipeConfig("reply"),
      windowMessages,
      copiesMessages,
      serviceOf: () => host.state === "refusing" ? undefined : serviceWithProbe(host.service),
      onSettled: (call) => host.calls.delete(call),
    };
    this.#links.set(address, link);
    return link;
  }
}

/** Wraps a service to handle the probe of `connect()`. */
function serviceWithProbe(service: Service | undefined): Service | undefined {
  if (service === undefined) return undefined;
  return (call) => {
    if (call.path !== "") return service(call);
    call.end();
    return { onMessage: () => {} };
  };
}

function messageCountError(status: WireStatus, messageCount: number): WireStatus {
  const cause = new TikvError(
    "protocol",
    `Invalid response: it has ${messageCount} messages instead of one`,
  );
  return {
    ...status,
    code: GRPC.INTERNAL,
    message: cause.message,
    origin: "transport",
    isMaybeExecuted: true,
    cause,
  };
}

function closedError(): TikvError {
  return new TikvError("closed", "Cannot call: the transport is closed");
}

/**
 * Schedules in-memory deliveries as microtasks, which are fast and, on a simulated clock, deterministic. A
 * loop of requests would starve timers that way, so on the system clock the scheduler yields to the event
 * loop every few milliseconds.
 */
class DeliveryScheduler {
  readonly #clock: Clock;
  #yieldedAt: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#yieldedAt = clock.now();
  }

  defer(deliver: () => void): void {
    const clock = this.#clock;
    if (clock.turn === undefined || clock.now() - this.#yieldedAt < YIELD_INTERVAL_MS) {
      microtask(deliver);
      return;
    }
    clock.turn(() => {
      this.#yieldedAt = clock.now();
      deliver();
    });
  }
}

/** Short enough that the delay it adds to timers stays below their usual jitter. */
const YIELD_INTERVAL_MS = 4;

const NETWORK_NAMES = optionNames<MemoryNetworkOptions>({
  latencyMs: true,
  copiesMessages: true,
  windowMessages: true,
});
