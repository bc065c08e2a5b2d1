// SPDX-License-Identifier: Apache-2.0
// Code shared by `connect()` and `connectTxn()`. It must not import the full client: the npm package groups
// modules into files by their imports, and a bundler cannot drop all of a file that is partly used.

import { type Environment, systemClock } from "../async/time/clock.ts";
import { Deadline } from "../async/time/deadline.ts";
import { describeType } from "../bytes/utf8.ts";
import { checkSignal } from "../config/checks.ts";
import type { ClientOptions } from "../config/client_options.ts";
import type { Settings } from "../config/settings.ts";
import { spanFor } from "../observe/lifecycle.ts";
import { checkTransport } from "../rpc/http2/settings_transport.ts";
import type { TransportFactory } from "../rpc/http2/transport.ts";
import type { Transport } from "../rpc/transport.ts";
import type { ApiVersionInput } from "../types.ts";
import type { AssembleOptions } from "./layers.ts";
import { splitTikvUrl, uniqueKeyspace } from "./url.ts";

/** Options for `connect()`. */
export interface ConnectOptions extends ClientOptions {
  /** Cancels connecting; it has no effect afterwards. */
  readonly signal?: AbortSignal | undefined;
  /**
   * A transport factory, such as `createConnectNodeTransport`, or an existing transport. The client closes
   * only a transport that the factory created.
   *
   * @default HTTP/2 of the runtime
   */
  readonly transport?: Transport | TransportFactory | undefined;
}

/**
 * An in-process cluster, such as the playground.
 *
 * Its clients have shorter default timeouts, below those of most test runners: 1 second per request
 * (`attemptTimeoutMs`, `pdTimeoutMs`) and for `close()`, and 4 seconds per call (`timeoutMs`). With a custom
 * clock, the standard defaults apply.
 */
export interface EmbeddedCluster {
  /** Returns the options for connecting in-process. */
  connectOptions(): {
    readonly pd: readonly string[];
    readonly transport: Transport;
    readonly environment: Environment;
    readonly apiVersion: ApiVersionInput;
    readonly mode?: "raw" | "txn" | undefined;
  };
}

/** The steps that differ between `connect()` and `connectTxn()`. */
interface ClientFactory<P> {
  readonly resolve: (options: ClientOptions) => Settings;
  readonly assemble: (options: AssembleOptions, deadline: Deadline) => Promise<P>;
}

/** Validates the arguments of a connect function, and assembles the client's layers. */
export async function connectWith<P>(
  pd: string | readonly string[] | EmbeddedCluster,
  options: ConnectOptions,
  { resolve, assemble }: ClientFactory<P>,
): Promise<P> {
  // An iterable, such as a `Map`, would be read as empty options.
  if (typeof options !== "object" || options === null || Symbol.iterator in options) {
    throw new TypeError(`Cannot use ${describeType(options)} as the options: expected an object`);
  }
  const target = parseTarget(pd);
  const { signal, transport = target.transport, ...clientOptions } = options;
  checkSignal(signal);
  checkTransport(transport);
  // Only undefined selects a default; a null keyspace is an error.
  const { keyspace = target.keyspace, environment = target.environment } = clientOptions;
  const { mode = target.mode, dataMode = mode } = clientOptions;
  const { apiVersion = clientOptions.keyspace === undefined ? target.apiVersion : undefined } = clientOptions;
  const isEmbedded = target.environment?.clock === systemClock && clientOptions.environment === undefined;
  const timeouts = isEmbedded ? embeddedTimeouts(clientOptions) : {};
  const settings = resolve({ ...clientOptions, ...timeouts, keyspace, apiVersion, dataMode, environment });
  const deadline = Deadline.after(settings.environment.clock, settings.connectTimeoutMs, signal);
  // Prefetching only saves network round trips, so skip it for an in-process cluster.
  const prefetches = target.transport === undefined;
  const open = () => assemble({ endpoints: target.endpoints, settings, transport, prefetches }, deadline);
  const runInSpan = settings.tracer?.nested && spanFor({ settings }, "connect");
  return await (runInSpan === undefined ? open() : runInSpan(open));
}

interface ConnectTarget {
  readonly endpoints: readonly string[];
  readonly keyspace: string | undefined;
  readonly apiVersion: ApiVersionInput | undefined;
  readonly mode: "raw" | "txn" | undefined;
  readonly transport: Transport | undefined;
  readonly environment: Environment | undefined;
}

function parseTarget(pd: string | readonly string[] | EmbeddedCluster): ConnectTarget {
  if (typeof pd === "object" && pd !== null && "connectOptions" in pd) {
    const { pd: endpoints, ...clientOptions } = pd.connectOptions();
    return { mode: undefined, ...clientOptions, endpoints, keyspace: undefined };
  }
  const addresses: readonly unknown[] = typeof pd === "string" ? [pd] : pd;
  if (!Array.isArray(addresses)) {
    throw new TypeError(
      `Cannot connect to ${describeType(pd)}: expected an address of PD, an array of them, or a cluster`,
    );
  }
  let keyspace: string | undefined;
  const endpoints = addresses.map((text: unknown) => {
    if (typeof text !== "string") {
      throw new TypeError(`Cannot connect to ${describeType(text)}: expected an address of PD`);
    }
    const parsedUrl = splitTikvUrl(text);
    keyspace = uniqueKeyspace([keyspace, parsedUrl.keyspace]);
    return parsedUrl.endpoints;
  });
  return {
    endpoints,
    keyspace,
    apiVersion: undefined,
    mode: undefined,
    transport: undefined,
    environment: undefined,
  };
}

/** The default timeouts for an {@linkcode EmbeddedCluster}. */
function embeddedTimeouts(
  { timeoutMs = 4_000, attemptTimeoutMs = 1_000, pdTimeoutMs = 1_000, closeTimeoutMs = 1_000 }:
    ConnectOptions,
): ConnectOptions {
  return { timeoutMs, attemptTimeoutMs, pdTimeoutMs, closeTimeoutMs };
}
