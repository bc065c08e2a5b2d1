// SPDX-License-Identifier: Apache-2.0

import type { Transport as ConnectTransport } from "@connectrpc/connect";
import { type Environment, systemEnvironment } from "../async/clock.ts";
import type { CircuitBreakerSettings } from "../async/circuit_breaker.ts";
import { asBytes, nameOf } from "../bytes/utf8.ts";
import type {
  ClientOptions,
  PdCircuitBreakerOptions,
  ResolveAddress,
  ResourceControlOptions,
  TlsOptions,
  Version2Weights,
} from "./client_options.ts";
import { DialTimes } from "../observe/dial_times.ts";
import type { Observer } from "../observe/events.ts";
import type { Interceptor } from "../observe/interceptor.ts";
import { observerOf } from "../observe/observers.ts";
import { type RequestTracer, requestTracerOf } from "../observe/request_trace.ts";
import { GuardedTracer } from "../observe/tracer.ts";
import {
  checkApiVersion,
  checkBoolean,
  checkFunction,
  checkLabels,
  checkMethods,
  checkNames,
  checkNumber,
  checkText,
  checkTimeout,
  entriesOf,
  namesOf,
  type NumberRule,
} from "./checks.ts";

export type {
  ApiVersion,
  ClientOptions,
  DialTarget,
  ResolveAddress,
  ResourceControlOptions,
  TlsMaterial,
  TlsOptions,
} from "./client_options.ts";

/** {@linkcode ClientOptions} checked, completed and frozen: what every layer reads. */
export interface Settings extends Readonly<Record<NumberSetting, number>> {
  readonly apiVersion: "v1" | "v1ttl" | "v2";
  readonly mode: "raw" | "txn" | "mixed" | undefined;
  /** Set when, and only when, the API version is 2. */
  readonly keyspace: string | undefined;
  readonly tls: TlsOptions | undefined;
  readonly addressMap: ReadonlyMap<string, string>;
  readonly resolveAddress: ResolveAddress | undefined;
  readonly allowForwarding: boolean;
  readonly timestampsThroughFollowers: boolean;
  readonly labels: ReadonlyMap<string, string>;
  readonly resourceGroup: string | undefined;
  /** What units of version 2 are weighed with, where requests keep to their resource groups. */
  readonly resourceControl: false | Version2Weights;
  readonly interceptors: readonly Interceptor[];
  readonly tracer: GuardedTracer | undefined;
  /** What requests say of their trace; absent where nothing could say it. */
  readonly requestTrace: RequestTracer | undefined;
  /** Never throws, whatever was given as `observe` and `logger`. */
  readonly observe: Observer;
  /** When connections were made; only there with `slowCallMs`. */
  readonly dials: DialTimes | undefined;
  readonly revealKeys: boolean;
  readonly waitForPd: boolean;
  readonly pdCircuitBreaker: CircuitBreakerSettings | undefined;
  readonly expectClusterId: bigint | undefined;
  readonly controlTransport: ConnectTransport | ((address: string) => ConnectTransport) | undefined;
  readonly environment: Environment;
}

/** Checks options and fills in the defaults; see {@linkcode ClientOptions} for each. */
export function resolveSettings(options: ClientOptions = {}): Settings {
  const loose = Object.keys(options ?? {}).find((name) => TLS_NAMES.has(name));
  if (loose !== undefined) {
    throw new TypeError(`Cannot use the options: unknown option "${loose}", did you mean "tls.${loose}"`);
  }
  checkNames("the options", options, OPTION_NAMES);
  const numbers = Object.fromEntries(
    Object.entries(NUMBERS).map(([name, rule]) => {
      const value = options[name as NumberSetting];
      if (value === undefined) return [name, rule.value];
      // A close that waits for nothing is one.
      const isTimeout = name.endsWith("Ms") && name !== "closeTimeoutMs";
      return [name, isTimeout ? checkTimeout(name, value) : checkNumber(name, value, rule)];
    }),
  ) as Record<NumberSetting, number>;
  checkFunction("resolveAddress", options.resolveAddress);
  checkFunction("observe", options.observe);
  checkMethods("logger", options.logger, ["debug", "info", "warn", "error"]);
  checkMethods("tracer", options.tracer, ["startSpan"]);
  checkMethods("meter", options.meter, ["createHistogram", "createCounter"]);
  if (typeof options.controlTransport !== "function") {
    checkMethods("controlTransport", options.controlTransport, ["unary", "stream"]);
  }
  const environment = checkEnvironment(options.environment);
  const dials = numbers.slowCallMs === Infinity ? undefined : new DialTimes(environment.clock);
  const observe = observerOf({ ...options, dials });
  return Object.freeze({
    ...numbers,
    ...checkApi(options.apiVersion, options.keyspace),
    mode: checkMode(options.mode),
    tls: checkTls(options.tls),
    addressMap: checkAddressMap(options.addressMap),
    resolveAddress: options.resolveAddress,
    allowForwarding: options.allowForwarding === undefined
      ? false
      : checkBoolean("allowForwarding", options.allowForwarding),
    timestampsThroughFollowers: options.timestampsThroughFollowers === undefined
      ? false
      : checkBoolean("timestampsThroughFollowers", options.timestampsThroughFollowers),
    labels: checkPlace(options),
    resourceGroup: checkText("resourceGroup", options.resourceGroup),
    resourceControl: checkResourceControl(options.resourceControl),
    interceptors: checkInterceptors(options.interceptors),
    tracer: options.tracer === undefined
      ? undefined
      : new GuardedTracer(options.tracer, { observe, clock: environment.clock }),
    requestTrace: options.tracer === undefined && options.requestTrace === undefined
      ? undefined
      : requestTracerOf(options.requestTrace, observe),
    observe,
    revealKeys: options.revealKeys === undefined ? false : checkBoolean("revealKeys", options.revealKeys),
    waitForPd: options.waitForPd === undefined ? false : checkBoolean("waitForPd", options.waitForPd),
    pdCircuitBreaker: checkBreaker(options.pdCircuitBreaker),
    expectClusterId: checkClusterId(options.expectClusterId),
    controlTransport: options.controlTransport,
    environment,
    dials,
  });
}

function checkApi(
  version: unknown,
  keyspace: unknown,
): Pick<Settings, "apiVersion" | "keyspace"> {
  if (keyspace !== undefined && typeof keyspace !== "string") {
    throw new TypeError(`Cannot use ${nameOf(keyspace)} as "keyspace": expected a string`);
  }
  if (keyspace === "") {
    throw new RangeError('Cannot use an empty "keyspace": expected a name, or none for "DEFAULT"');
  }
  const apiVersion = version === undefined && keyspace !== undefined ? "v2" : checkApiVersion(version);
  if (apiVersion === "v2") return { apiVersion, keyspace: keyspace ?? "DEFAULT" };
  if (keyspace !== undefined) {
    throw new TypeError(
      'Cannot use "keyspace" without API version 2: expected "apiVersion" to be 2 or absent',
    );
  }
  return { apiVersion, keyspace: undefined };
}

function checkMode(mode: unknown): Settings["mode"] {
  if (mode === undefined || mode === "raw" || mode === "txn" || mode === "mixed") return mode;
  const wanted = 'expected "raw", "txn" or "mixed"';
  if (typeof mode === "string") throw new RangeError(`Cannot use "${mode}" as "mode": ${wanted}`);
  throw new TypeError(`Cannot use ${nameOf(mode)} as "mode": ${wanted}`);
}

function checkTls(tls: TlsOptions | undefined): TlsOptions | undefined {
  if (tls === undefined) return undefined;
  checkNames("the TLS options", tls, TLS_NAMES);
  checkFunction("tls.reload", tls.reload);
  for (const name of ["ca", "cert", "key"] as const) {
    const value: unknown = tls[name];
    if (value !== undefined && typeof value !== "string" && asBytes(value) === undefined) {
      throw new TypeError(`Cannot use ${nameOf(value)} as "tls.${name}": expected PEM text or bytes`);
    }
  }
  if ((tls.cert === undefined) !== (tls.key === undefined)) {
    throw new TypeError('Cannot use one of "tls.cert" and "tls.key": expected both or none');
  }
  if (tls.serverName !== undefined && typeof tls.serverName !== "string") {
    throw new TypeError(`Cannot use ${nameOf(tls.serverName)} as "tls.serverName": expected a string`);
  }
  return Object.freeze({ ...tls });
}

function checkBreaker(options: PdCircuitBreakerOptions | undefined): CircuitBreakerSettings | undefined {
  if (options === undefined) return undefined;
  checkNames('"pdCircuitBreaker"', options, BREAKER_NAMES);
  const { errorPercent, windowMs = 30_000, minCallsPerSecond = 10, coolDownMs = 10_000, probes = 1 } =
    options;
  const name = (field: keyof PdCircuitBreakerOptions) => `pdCircuitBreaker.${field}`;
  return Object.freeze({
    errorPercent: checkNumber(name("errorPercent"), errorPercent, { min: 1, max: 100 }),
    windowMs: checkTimeout(name("windowMs"), windowMs),
    minCallsPerSecond: checkNumber(name("minCallsPerSecond"), minCallsPerSecond, { min: 0, max: Infinity }),
    coolDownMs: checkTimeout(name("coolDownMs"), coolDownMs),
    probes: checkNumber(name("probes"), probes, COUNT),
  });
}

function checkAddressMap(map: ClientOptions["addressMap"]): ReadonlyMap<string, string> {
  if (map === undefined) return new Map();
  const entries = entriesOf("addressMap", map);
  for (const [from, to] of entries) {
    for (const address of [from, to]) {
      if (typeof address !== "string") {
        throw new TypeError(`Cannot use ${nameOf(address)} in "addressMap": expected strings`);
      }
      const port = Number(HOST_AND_PORT.exec(address)?.[2]);
      if (!(port > 0 && port < 65_536)) {
        throw new RangeError(`Cannot use "${address}" in "addressMap": expected "host:port"`);
      }
    }
  }
  return new Map(entries as [string, string][]);
}

/** The labels, with that of the zone. */
function checkPlace({ zone, labels }: Pick<ClientOptions, "zone" | "labels">): ReadonlyMap<string, string> {
  const place = checkLabels("labels", labels);
  const name = checkText("zone", zone);
  if (name === undefined) return place;
  if (name === "") throw new RangeError('Cannot use an empty "zone": expected its name, or none');
  const other = place.get("zone");
  if (other === undefined || other === name) return new Map([...place, ["zone", name]]);
  throw new TypeError(`Cannot use "${name}" as "zone": "labels" has "${other}", expected one of them`);
}

function checkResourceControl(value: ClientOptions["resourceControl"] = false): Settings["resourceControl"] {
  if (typeof value !== "object" || value === null) {
    return checkBoolean("resourceControl", value) && VERSION_2_WEIGHTS;
  }
  checkNames('"resourceControl"', value, CONTROL_NAMES);
  const { version2 = {} } = value;
  checkNames('"resourceControl.version2"', version2, new Set(Object.keys(VERSION_2_WEIGHTS)));
  const own = Object.entries(version2).filter(([, weight]) => weight !== undefined);
  for (const [name, weight] of own) checkNumber(`resourceControl.version2.${name}`, weight, WEIGHT);
  return Object.freeze({ ...VERSION_2_WEIGHTS, ...Object.fromEntries(own) });
}

function checkInterceptors(interceptors: readonly Interceptor[] | undefined): readonly Interceptor[] {
  if (interceptors === undefined) return [];
  if (!Array.isArray(interceptors)) {
    throw new TypeError(`Cannot use ${nameOf(interceptors)} as "interceptors": expected an array`);
  }
  for (const interceptor of interceptors) {
    if (typeof interceptor !== "function") {
      throw new TypeError(`Cannot use ${nameOf(interceptor)} in "interceptors": expected functions`);
    }
  }
  return Object.freeze([...interceptors]);
}

function checkClusterId(id: bigint | undefined): bigint | undefined {
  if (id === undefined) return id;
  if (typeof id !== "bigint") {
    throw new TypeError(`Cannot use ${nameOf(id)} as "expectClusterId": expected a bigint`);
  }
  if (id > 0n && id < 1n << 64n) return id;
  throw new RangeError(`Cannot use ${id} as "expectClusterId": expected a positive 64-bit number`);
}

function checkEnvironment(environment: Environment | undefined): Environment {
  if (environment === undefined) return systemEnvironment;
  const { clock = null, random = null } = environment ?? {};
  checkMethods("environment.clock", clock, ["now", "wallNow", "timer"]);
  checkMethods("environment.random", random, ["next"]);
  return environment;
}

const HOST_AND_PORT = /^(\[[0-9a-fA-F:.]+\]|[^\s:/@[\]]+):(\d{1,5})$/;

type NumberSetting = {
  [N in keyof ClientOptions]-?: number extends ClientOptions[N] ? N : never;
}[keyof ClientOptions];

const COUNT = { min: 1, max: Number.MAX_SAFE_INTEGER, isWhole: true };
const TIME = { min: 0, max: Infinity };

/** Defaults and bounds; the reasons stand at the fields of `ClientOptions`. */
const NUMBERS = {
  timeoutMs: { ...TIME, value: 20_000 },
  attemptTimeoutMs: { ...TIME, value: 5_000 },
  longAttemptTimeoutMs: { ...TIME, value: 60_000 },
  connectTimeoutMs: { ...TIME, value: 10_000 },
  closeTimeoutMs: { ...TIME, value: 5_000 },
  pdTimeoutMs: { ...TIME, value: 3_000 },
  connectionsPerStore: { ...COUNT, max: 256, value: 4 },
  // Ids of one batch stream are plain numbers and its frame has to stay far below 4 GiB.
  maxBatchSize: { min: 0, max: 4096, isWhole: true, value: 128 },
  maxInFlightRequests: { ...COUNT, value: 16_384 },
  maxConcurrentParts: { ...COUNT, value: 32 },
  regionCacheBytes: { ...COUNT, value: 64 * 1024 * 1024 },
  regionCacheTtlMs: { ...TIME, value: 600_000 },
  storeLivenessTimeoutMs: { ...TIME, value: 1_000 },
  parallelTimestampRequests: { ...COUNT, max: 10, value: 1 },
  regionsRefreshMs: { ...TIME, value: 0 },
  storesRefreshMs: { ...TIME, value: 60_000 },
  keepAliveMs: { ...TIME, value: 10_000 },
  keepAliveTimeoutMs: { ...TIME, value: 3_000 },
  idleCloseMs: { ...TIME, value: 180_000 },
  // A gRPC frame cannot announce more than 32 bits.
  maxResponseBytes: { ...COUNT, max: 0xffff_ffff, value: 64 * 1024 * 1024 },
  maxKeyBytes: { ...COUNT, value: 8 * 1024 },
  maxEntryBytes: { ...COUNT, value: 8 * 1024 * 1024 },
  scanPageBytes: { ...COUNT, value: 1024 * 1024 },
  slowCallMs: { ...TIME, value: Infinity },
  hungRequestMs: { ...TIME, value: 3_000 },
  localLatches: { ...COUNT, min: 0, max: 2 ** 20, value: 0 },
} satisfies Record<NumberSetting, NumberRule & { readonly value: number }>;

const OTHER_NAMES = [
  "apiVersion",
  "keyspace",
  "mode",
  "tls",
  "addressMap",
  "resolveAddress",
  "allowForwarding",
  "timestampsThroughFollowers",
  "zone",
  "labels",
  "resourceGroup",
  "resourceControl",
  "interceptors",
  "tracer",
  "requestTrace",
  "observe",
  "meter",
  "logger",
  "revealKeys",
  "waitForPd",
  "pdCircuitBreaker",
  "expectClusterId",
  "controlTransport",
  "environment",
] as const satisfies readonly Exclude<keyof ClientOptions, NumberSetting>[];

const OPTION_NAMES: ReadonlySet<string> = new Set([...Object.keys(NUMBERS), ...OTHER_NAMES]);
/** Those of client-go at b75f6efa, which were fitted to what version 1 says of the usual loads. */
export const VERSION_2_WEIGHTS: Version2Weights = {
  scale: 2.1,
  write: 0.09642181,
  writeByte: 0.000061,
  key: 0.01416829,
  batchKey: 0.00266791,
  cacheMiss: 0.45975389,
  round: 0.05775369,
  row: 0.0000315,
  answerByte: 0.00000087,
};
const WEIGHT = { min: 0, max: Number.MAX_VALUE };
const CONTROL_NAMES = namesOf<ResourceControlOptions>({ version2: true });
const BREAKER_NAMES = namesOf<PdCircuitBreakerOptions>({
  errorPercent: true,
  windowMs: true,
  minCallsPerSecond: true,
  coolDownMs: true,
  probes: true,
});
const TLS_NAMES: ReadonlySet<string> = new Set(["ca", "cert", "key", "serverName", "reload"]);
