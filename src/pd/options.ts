// SPDX-License-Identifier: Apache-2.0

import { type CheckedClientOptions, CLIENT, type ClientOptions } from "../config/client_options.ts";
import type { ApiKeyCodec } from "../codec/keyspace.ts";
import * as schema from "../config/schema.ts";
import { checkTransport } from "../rpc/http2/settings_transport.ts";
import type { TransportMaker } from "../rpc/http2/transport.ts";
import type { Transport } from "../rpc/transport.ts";
import { type Settings, settingsOf } from "../config/settings.ts";
import type { ControlTransport } from "./connection/channel.ts";

/** How the connections of a PD client are made; the same names as for a whole client. */
export type PdConnectionOptions = Pick<
  ClientOptions,
  | "timeoutMs"
  | "connectTimeoutMs"
  | "waitForPd"
  | "pdTimeoutMs"
  | "pdCircuitBreaker"
  | "parallelTimestampRequests"
  | "tsoBatchWaitMs"
  | "timestampsThroughFollowers"
  | "tls"
  | "addressMap"
  | "resolveAddress"
  | "keepAliveMs"
  | "keepAliveTimeoutMs"
  | "idleCloseMs"
  | "maxResponseBytes"
  | "observe"
  | "slowCallMs"
  | "logger"
  | "tracer"
  | "expectClusterId"
  | "environment"
>;

/** Options of {@linkcode Pd.connect}. */
export interface PdOptions extends PdConnectionOptions {
  /** Cancels connecting; it has no effect afterwards. */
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

/** The options that {@linkcode Pd.updateOptions} can change. */
export type PdDynamicOptions = Pick<
  PdOptions,
  "tsoBatchWaitMs" | "parallelTimestampRequests" | "timestampsThroughFollowers" | "allowFollowers"
>;

/** {@linkcode PdOptions} checked and completed. */
export interface PdSettings extends Settings {
  readonly allowFollowers?: boolean | undefined;
}

/** Checks the options of a PD client and fills in the defaults. */
export function resolvePdSettings(options: PdOptions): PdSettings {
  const checked = PD.read("the options", options);
  return { ...checked, ...settingsOf({ ...CLIENT.read("the options", {}), ...checked }) };
}

/** Checks changes of options, and returns those that are given. */
export function checkUpdate(options: PdDynamicOptions): Partial<schema.Checked<PdDynamicOptions>> {
  const checked = Object.entries(DYNAMIC.read("the options to update", options));
  return Object.fromEntries(
    checked.filter(([name]) => options[name as keyof PdDynamicOptions] !== undefined),
  );
}

const PD = schema.object<PdOptions, Pick<CheckedClientOptions, keyof PdOptions & keyof ClientOptions>>({
  ...CLIENT.pick(
    "timeoutMs",
    "connectTimeoutMs",
    "waitForPd",
    "pdTimeoutMs",
    "pdCircuitBreaker",
    "parallelTimestampRequests",
    "tsoBatchWaitMs",
    "timestampsThroughFollowers",
    "tls",
    "addressMap",
    "resolveAddress",
    "keepAliveMs",
    "keepAliveTimeoutMs",
    "idleCloseMs",
    "maxResponseBytes",
    "observe",
    "slowCallMs",
    "logger",
    "tracer",
    "expectClusterId",
    "environment",
    "allowForwarding",
    "controlTransport",
  ),
  signal: schema.signal,
  keys: schema.methods("encodeRegionKey", "decodeRegionRange"),
  allowFollowers: schema.boolean.default(false),
  transport: schema.asGiven((_, transport) => checkTransport(transport)),
});

const DYNAMIC = schema.object<PdDynamicOptions>(
  PD.pick("tsoBatchWaitMs", "parallelTimestampRequests", "timestampsThroughFollowers", "allowFollowers"),
);
