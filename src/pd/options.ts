// SPDX-License-Identifier: Apache-2.0

import {
  type CheckedClientOptions,
  CLIENT_SCHEMA,
  type ClientOptions,
  type CurrentOptions,
  RENAMED_OPTIONS,
} from "../config/client_options.ts";
import type { ApiKeyCodec } from "../codec/keyspace.ts";
import * as schema from "../config/schema.ts";
import { checkTransport } from "../rpc/http2/settings_transport.ts";
import type { TransportFactory } from "../rpc/http2/transport.ts";
import type { Transport } from "../rpc/transport.ts";
import { buildSettings, type Settings } from "../config/settings.ts";
import type { ControlTransport } from "./connection/channel.ts";

/** The connection options of a PD client, a subset of the full client's options. */
export type PdConnectionOptions = Pick<
  ClientOptions,
  | "timeoutMs"
  | "connectTimeoutMs"
  | "waitForPd"
  | "pdTimeoutMs"
  | "pdCircuitBreaker"
  | "tsoConcurrency"
  | "tsoBatchWaitMs"
  | "tsoFollowerProxy"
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
  | "slowCallMs"
  | "logger"
  | "tracer"
  | "expectClusterId"
  | "environment"
>;

/** Options for {@linkcode Pd.connect}. */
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
   * Forwards calls through a follower while the PD leader is unreachable from this client.
   *
   * @default {false}
   */
  readonly allowForwarding?: boolean | undefined;
  /**
   * A Connect transport for PD calls, such as gRPC-web through a proxy, or a function that returns one per
   * address.
   */
  readonly controlTransport?: ControlTransport | undefined;
  /**
   * A transport, or a factory that creates one from the client's options. The client closes only a transport
   * that the factory created.
   *
   * @default the runtime's `node:http2`
   */
  readonly transport?: Transport | TransportFactory | undefined;
}

/** The options that {@linkcode Pd.updateOptions} can change. */
export type PdDynamicOptions = Pick<
  PdOptions,
  | "tsoBatchWaitMs"
  | "tsoConcurrency"
  | "tsoFollowerProxy"
  | "allowFollowers"
  | "parallelTimestampRequests"
  | "timestampsThroughFollowers"
>;

/** Validated {@linkcode PdOptions} with defaults applied. */
export interface PdSettings extends Settings {
  readonly allowFollowers?: boolean | undefined;
}

export function resolvePdSettings(options: PdOptions): PdSettings {
  const checked = PD_OPTIONS.read("the options", options);
  return { ...checked, ...buildSettings({ ...CLIENT_SCHEMA.read("the options", {}), ...checked }) };
}

/** Validates an update and returns only the options that it sets. */
export function checkUpdate(
  options: PdDynamicOptions,
): Partial<schema.Checked<CurrentOptions<PdDynamicOptions>>> {
  const checked = Object.entries(DYNAMIC_OPTIONS.read("the options to update", options));
  const aliases: schema.Aliases = RENAMED_OPTIONS;
  const providedNames = [...DYNAMIC_OPTIONS.names].filter((name) =>
    options[name as keyof PdDynamicOptions] !== undefined
  )
    .map((name) => aliases[name] ?? name);
  return Object.fromEntries(checked.filter(([name]) => providedNames.includes(name)));
}

const PD_OPTIONS = schema.object<
  CurrentOptions<PdOptions>,
  Pick<CheckedClientOptions, keyof PdOptions & keyof CurrentOptions>
>({
  ...CLIENT_SCHEMA.pick(
    "timeoutMs",
    "connectTimeoutMs",
    "waitForPd",
    "pdTimeoutMs",
    "pdCircuitBreaker",
    "tsoConcurrency",
    "tsoBatchWaitMs",
    "tsoFollowerProxy",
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
}, RENAMED_OPTIONS);

const DYNAMIC_OPTIONS = schema.object<CurrentOptions<PdDynamicOptions>>(
  PD_OPTIONS.pick("tsoBatchWaitMs", "tsoConcurrency", "tsoFollowerProxy", "allowFollowers"),
  RENAMED_OPTIONS,
);
