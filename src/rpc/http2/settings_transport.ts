// SPDX-License-Identifier: Apache-2.0

import { IdleDetector } from "../../async/time/idle_detector.ts";
import { keepProcessAlive } from "../../async/runtime.ts";
import { TikvError } from "../../errors.ts";
import { TRACING_CHANNELS } from "../../observe/channels.ts";
import { serverAttributes } from "../../observe/tracer.ts";
import { checkMethods } from "../../config/checks.ts";
import type { DialTarget, Settings } from "../../config/settings.ts";
import type { Endpoint, Transport } from "../transport.ts";
import { parseAddress } from "./address.ts";
import type { Http2TransportOptions, TransportFactory } from "./transport.ts";

export type TransportSettings = Pick<
  Settings,
  | "environment"
  | "observe"
  | "tls"
  | "addressMap"
  | "resolveAddress"
  | "connectTimeoutMs"
  | "keepAliveMs"
  | "keepAliveTimeoutMs"
  | "idleCloseMs"
  | "windowBytes"
  | "maxResponseBytes"
  | "compression"
  | "tracer"
>;

export interface ClientTransport {
  readonly transport: Transport;
  readonly idleDetector: IdleDetector;
  /** Closes the transport if the client created it. */
  close(): Promise<void> | undefined;
}

/** Throws unless the value is a transport, a function or undefined. */
export function checkTransport(value: unknown): void {
  if (typeof value !== "function") checkMethods("transport", value, METHODS);
}

/**
 * Returns the given transport, or creates one from the settings if a factory is given.
 * @param isTls enables TLS even without TLS options, using the runtime's CAs
 */
export async function openTransport(
  settings: TransportSettings,
  isTls: boolean,
  transportOrFactory: Transport | TransportFactory,
): Promise<ClientTransport> {
  const ownsTransport = typeof transportOrFactory === "function";
  const transport = ownsTransport
    ? await transportOrFactory(toTransportOptions(settings, isTls))
    : transportOrFactory;
  if (ownsTransport) checkMethods("transport", transport ?? null, METHODS);
  const idleDetector = new IdleDetector(settings.environment, settings.idleCloseMs);
  let releaseKeepAlive: (() => void) | undefined;
  idleDetector.onIdle(() => {
    if (transport.keepsProcessAlive?.()) releaseKeepAlive ??= keepProcessAlive();
    if (ownsTransport) transport.drain?.();
  });
  const close = (): Promise<void> | undefined => {
    idleDetector.close();
    releaseKeepAlive?.();
    return ownsTransport ? transport.close() : undefined;
  };
  return { transport, idleDetector, close };
}

function toTransportOptions(settings: TransportSettings, isTls: boolean): Http2TransportOptions {
  return {
    environment: settings.environment,
    observer: settings.observe,
    tls: settings.tls ?? (isTls ? {} : undefined),
    resolve: (address, context) => resolveDialTarget(settings, address, context),
    // Use half of the timeout per dial, so that `connect()` has time to try a second address.
    connectTimeoutMs: settings.connectTimeoutMs / 2,
    pingIntervalMs: settings.keepAliveMs,
    pingTimeoutMs: settings.keepAliveTimeoutMs,
    idleCloseMs: settings.idleCloseMs,
    windowBytes: settings.windowBytes,
    maxMessageBytes: settings.maxResponseBytes,
    compression: settings.compression,
    watchDial: (address) => watchDial(settings, address),
  };
}

/** Reports a dial to the tracer and the diagnostics channel. */
function watchDial(
  { tracer }: TransportSettings,
  address: string,
): (failure: Error | undefined) => void {
  const { connect: channel } = TRACING_CHANNELS;
  const tracing = tracer?.nested;
  if (tracing === undefined && !channel.isActive) return () => {};
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const attributes = serverAttributes(address);
  const work = () =>
    tracing === undefined
      ? promise
      : tracing.run("dial", { isClient: true, attributes, work: () => promise });
  const serverAddress = `${attributes["server.address"]}`;
  const serverPort = Number(attributes["server.port"]);
  // Waiting calls receive the failure separately.
  channel.run({ operation: "dial", serverAddress, serverPort }, work).catch(() => {});
  return (failure) => {
    if (failure === undefined) return resolve();
    reject(
      new TikvError("connection", `Cannot connect to ${address}: ${failure.message}`, { cause: failure }),
    );
  };
}

async function resolveDialTarget(
  settings: TransportSettings,
  address: string,
  context: { readonly kind: Endpoint["kind"] },
): Promise<DialTarget> {
  const mapped = settings.addressMap.get(address);
  if (mapped !== undefined) return parseAddress(mapped);
  const resolved = await settings.resolveAddress?.(address, context) ?? address;
  if (typeof resolved === "string") return parseAddress(resolved);
  const { host, port, serverName } = resolved;
  if (typeof host === "string" && host !== "" && Number(port) > 0 && Number(port) < 65_536) {
    return { host, port: Number(port), serverName };
  }
  throw new TypeError(
    '"resolveAddress" returned neither undefined, ' +
      `"host:port" nor an object with "host" and "port" for ${address}`,
  );
}

const METHODS = ["unary", "stream", "connect", "closeAddress", "close"] satisfies (keyof Transport)[];
