// SPDX-License-Identifier: Apache-2.0
// Helpers for the HTTP/2 transport tests.

import assert from "node:assert/strict";
import { systemClock } from "../../src/async/time/clock.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { loadSessionManagerFactory } from "../../src/rpc/connect_node/session_manager.ts";
import { createStreamTransport } from "../../src/rpc/edge/transport.ts";
import { GRPC, RpcError } from "../../src/rpc/grpc_status.ts";
import {
  createHttp2Transport,
  type Http2Transport,
  type Http2TransportOptions,
} from "../../src/rpc/http2/transport.ts";
import { listenHttp2, type ListenOptions } from "../../src/server/server.ts";
import type { Listener, ServerCall, Service } from "../../src/rpc/server.ts";
import type { Endpoint, WireOptions, WireStatus, WireStream } from "../../src/rpc/transport.ts";
import { socketDialer, usesConnectNode, usesEdgeTransport } from "./transports.ts";

const sessionManagerFactory = usesConnectNode ? await loadSessionManagerFactory() : undefined;

/** Runs a test with a transport and asserts that no connection, stream or socket leaks. */
export async function withTransport(
  options: Http2TransportOptions,
  body: (transport: Http2Transport) => Promise<void>,
): Promise<void> {
  const transport = usesEdgeTransport
    ? createStreamTransport(socketDialer, options)
    : createHttp2Transport(options, sessionManagerFactory);
  try {
    await body(transport);
  } finally {
    await transport.close();
  }
  assert.deepEqual(transport.stats(), {
    connections: { connecting: 0, ready: 0, draining: 0 },
    streams: 0,
    waitingCalls: 0,
    sockets: 0,
  });
}

export async function withListener(
  service: Service,
  options: ListenOptions,
  body: (listener: Listener) => Promise<void>,
): Promise<void> {
  const withoutHealthCheck: Service = (call) =>
    call.path === "/grpc.health.v1.Health/Check" ? undefined : service(call);
  const listener = await listenHttp2(usesConnectNode ? withoutHealthCheck : service, options);
  try {
    await body(listener);
  } finally {
    await listener.close();
  }
}

/** `/test/Echo` echoes every message; `/test/Hang` never responds. */
export function echoService(calls: ServerCall[] = []): Service {
  return (call) => {
    calls.push(call);
    if (call.path === "/test/Echo") {
      return {
        onMessage(message): void {
          call.send(message.slice());
        },
        onEnd(): void {
          call.end();
        },
      };
    }
    return call.path === "/test/Hang" ? { onMessage(): void {} } : undefined;
  };
}

export function store(address: string, lane: number = 0): Endpoint {
  return { address, kind: "store", lane };
}

/** Call options with a timeout of `ms`. */
export function wireOptions(ms: number = 20_000, signal?: AbortSignal): WireOptions {
  return { deadline: Deadline.after(systemClock, ms, signal) };
}

/** Asserts that the promise rejects with an `RpcError`, and returns it. */
export async function failureOf(promise: Promise<unknown>): Promise<RpcError> {
  try {
    await promise;
  } catch (error) {
    assert.ok(error instanceof RpcError, `expected an RpcError, got ${error}`);
    return error;
  }
  assert.fail("expected an RpcError, nothing was thrown");
}

/** A stream and the messages it has received. */
export interface CollectedStream {
  readonly stream: WireStream;
  readonly messages: Uint8Array[];
  readonly closed: Promise<WireStatus>;
  /** The number of `onDrain` calls. */
  readonly drains: number;
}

export function collect(
  transport: Http2Transport,
  endpoint: Endpoint,
  path: string,
  options: WireOptions = wireOptions(),
): CollectedStream {
  const messages: Uint8Array[] = [];
  let drains = 0;
  let onClose: (status: WireStatus) => void = () => {};
  const closed = new Promise<WireStatus>((resolve) => {
    onClose = resolve;
  });
  const stream = transport.stream(endpoint, path, {
    onMessage: (message) => messages.push(message.slice()),
    onDrain: () => {
      drains++;
    },
    onClose: (status) => onClose(status),
  }, options);
  return {
    stream,
    messages,
    closed,
    get drains(): number {
      return drains;
    },
  };
}

/** Asserts that `error` is the transport's error for a lost connection. */
export function assertLost(error: RpcError, isMaybeExecuted: boolean): void {
  const { kind, code, origin } = error;
  assert.deepEqual(
    { kind, code, origin, isMaybeExecuted: error.isMaybeExecuted },
    { kind: "connection", code: GRPC.UNAVAILABLE, origin: "transport", isMaybeExecuted },
    error.message,
  );
}
