// SPDX-License-Identifier: Apache-2.0

import type { ClientOptions } from "../config/client_options.ts";
import type { ApiKeyCodec } from "../codec/keyspace.ts";
import { checkBoolean, checkMethods, checkNames, checkNumber, checkSignal } from "../config/checks.ts";
import { checkTransport } from "../rpc/http2/settings_transport.ts";
import type { TransportMaker } from "../rpc/http2/transport.ts";
import type { Transport } from "../rpc/transport.ts";
import { resolveSettings, type Settings } from "../config/settings.ts";
import type { ControlTransport } from "./pd_channel.ts";

/** How the connections of a PD client are made; the same names as for a whole client. */
export type PdConnectionOptions = Pick<
  ClientOptions,
  | "timeoutMs"
  | "connectTimeoutMs"
  | "waitForPd"
  | "pdTimeoutMs"
  | "pdCircuitBreaker"
  | "parallelTimestampRequests"
  | "timestampsThroughFollowers"
  | "tls"
  | "addressMap"
  | "resolveAddress"
  | "keepAliveMs"
  | "keepAliveTimeoutMs"
  | "idleCloseMs"
  | "maxResponseBytes"
  | "observe"
  | "logger"
  | "tracer"
  | "expectClusterId"
  | "environment"
>;

/** Options of {@linkcode Pd.connect}. */
export interface PdOptions extends PdConnectionOptions {
  /** Ends connecting when aborted; it has no effect afterwards. */
  readonly signal?: AbortSignal | undefined;
  /**
   * The key codec of the API version and keyspace. Region calls accept and return user keys.
   *
   * @default {v1Codec("raw")} unencoded region boundaries
   */
  readonly keys?: ApiKeyCodec | undefined;
  /**
   * Lets PD followers serve region lookups. Their results may be slightly stale.
   *
   * @default {false}
   */
  readonly allowFollowers?: boolean | undefined;
  /**
   * Sends calls through another member while the leader of PD cannot be reached from here.
   *
   * @default {false}
   */
  readonly allowForwarding?: boolean | undefined;
  /**
   * How long a TSO request waits to batch more callers, up to 10 ms.
   *
   * @default {0} callers are still batched per event loop turn and while a request is in flight
   */
  readonly tsoBatchWaitMs?: number | undefined;
  /** Carries the calls to PD, for example gRPC-web through a proxy: one transport, or one for each address. */
  readonly controlTransport?: ControlTransport | undefined;
  /**
   * A transport, or a factory that creates one from the client's options. Only a factory's transport is
   * closed with the client.
   *
   * @default HTTP/2 of the runtime
   */
  readonly transport?: Transport | TransportMaker | undefined;
}

/** {@linkcode PdOptions} checked and completed. */
export interface PdSettings extends Settings {
  readonly pd: {
    readonly allowFollowers: boolean;
    readonly allowForwarding: boolean;
    readonly tsoBatchWaitMs: number;
    readonly controlTransport: ControlTransport | undefined;
  };
}

/** Checks the options of a PD client and fills in the defaults. */
export function resolvePdSettings(options: PdOptions): PdSettings {
  checkNames("the options", options, NAMES);
  checkSignal(options.signal);
  checkTransport(options.transport);
  checkMethods("keys", options.keys, ["encodeRegionKey", "decodeRegionRange"]);
  const shared = Object.fromEntries(SHARED_NAMES.map((name) => [name, options[name]]));
  return pdSettingsOf(resolveSettings(shared), options);
}

/** Adds the defaults of what only PD clients have to the settings of a client. */
export function pdSettingsOf(settings: Settings, options: PdOptions = {}): PdSettings {
  const { controlTransport = settings.controlTransport } = options;
  if (typeof controlTransport !== "function") {
    checkMethods("controlTransport", controlTransport, ["unary", "stream"]);
  }
  const { allowFollowers = false, allowForwarding = settings.allowForwarding, tsoBatchWaitMs = 0 } = options;
  return Object.freeze({
    ...settings,
    pd: {
      allowFollowers: checkBoolean("allowFollowers", allowFollowers),
      allowForwarding: checkBoolean("allowForwarding", allowForwarding),
      // PD-003.
      tsoBatchWaitMs: checkNumber("tsoBatchWaitMs", tsoBatchWaitMs, { min: 0, max: 10 }),
      controlTransport,
    },
  });
}

const SHARED_NAMES = [
  "timeoutMs",
  "connectTimeoutMs",
  "waitForPd",
  "pdTimeoutMs",
  "pdCircuitBreaker",
  "parallelTimestampRequests",
  "timestampsThroughFollowers",
  "tls",
  "addressMap",
  "resolveAddress",
  "keepAliveMs",
  "keepAliveTimeoutMs",
  "idleCloseMs",
  "maxResponseBytes",
  "observe",
  "logger",
  "tracer",
  "expectClusterId",
  "environment",
] as const satisfies readonly (keyof PdConnectionOptions)[];

const NAMES: ReadonlySet<string> = new Set([
  ...SHARED_NAMES,
  "signal",
  "keys",
  "allowFollowers",
  "allowForwarding",
  "tsoBatchWaitMs",
  "controlTransport",
  "transport",
]);
