// SPDX-License-Identifier: Apache-2.0
// Resolves interdependent client options. Individual options are validated in `client_options.ts`.

import { DialTimes } from "../observe/dial_times.ts";
import type { Observer } from "../observe/events.ts";
import { meteringObserver } from "../observe/meter.ts";
import { createObserver } from "../observe/observers.ts";
import { createRequestTracer, type RequestTracer } from "../observe/request_trace.ts";
import { GuardedTracer } from "../observe/tracer.ts";
import {
  type CheckedClientOptions,
  CLIENT_SCHEMA,
  type ClientOptions,
  TLS_SCHEMA,
} from "./client_options.ts";

export type { ClientOptions, DialTarget, ResolveAddress } from "./client_options.ts";

/** Validated and frozen {@linkcode ClientOptions} with defaults applied, shared by all layers. */
export interface Settings
  extends Omit<CheckedClientOptions, "zone" | "logger" | "meter" | "tracer" | "requestTrace"> {
  readonly apiVersion: "v1" | "v1ttl" | "v2";
  /** Set if and only if the API version is 2. */
  readonly keyspace: string | undefined;
  readonly tracer: GuardedTracer | undefined;
  /** Supplies the trace fields of requests; undefined without `tracer` and `requestTrace`. */
  readonly requestTrace: RequestTracer | undefined;
  /** Never throws, even if the user's `observe` or `logger` does. */
  readonly observe: Observer;
  /** Connection timings; present only with `slowCallMs`. */
  readonly dials: DialTimes | undefined;
}

/** Checks options and fills in the defaults; see {@linkcode ClientOptions} for each. */
export function resolveSettings(options: ClientOptions = {}): Settings {
  return buildSettings(checkOptions(options), meteringObserver);
}

/** Validates each option individually, and applies its default. */
export function checkOptions(options: ClientOptions): CheckedClientOptions {
  const misplacedTlsOption = Object.keys(options ?? {}).find((name) => TLS_SCHEMA.names.has(name));
  if (misplacedTlsOption !== undefined) {
    throw new TypeError(
      `Cannot use the options: unknown option "${misplacedTlsOption}", did you mean "tls.${misplacedTlsOption}"`,
    );
  }
  return CLIENT_SCHEMA.read("the options", options);
}

/**
 * Combines validated options into settings. `createMeterObserver` is injected to keep its code out of the
 * `connectTxn()` bundle.
 */
export function buildSettings(
  { zone, logger, meter, tracer, requestTrace, ...checked }: CheckedClientOptions,
  createMeterObserver?: typeof meteringObserver,
): Settings {
  if (checked.gcSchedule !== undefined && checked.dataMode === "raw") {
    throw new TypeError('Cannot use "gcSchedule" with "dataMode" "raw": GC needs a client for transactions');
  }
  const { clock } = checked.environment;
  const dials = checked.slowCallMs === Infinity ? undefined : new DialTimes(clock);
  const observe = createObserver({
    observe: checked.observe,
    logger,
    meter: meter && createMeterObserver?.(meter, checked.keyspace),
    dials,
  });
  return Object.freeze({
    ...checked,
    ...resolveApiVersion(checked),
    labels: withZone(checked.labels, zone),
    tracer: tracer === undefined ? undefined : new GuardedTracer(tracer, { observe, clock }),
    requestTrace: tracer === undefined && requestTrace === undefined
      ? undefined
      : createRequestTracer(requestTrace, observe),
    observe,
    dials,
  });
}

function resolveApiVersion(
  { keyspace, apiVersion = keyspace === undefined ? "v1" : "v2" }: Pick<
    CheckedClientOptions,
    "apiVersion" | "keyspace"
  >,
): Pick<Settings, "apiVersion" | "keyspace"> {
  if (apiVersion === "v2") return { apiVersion, keyspace: keyspace ?? "DEFAULT" };
  if (keyspace === undefined) return { apiVersion, keyspace };
  throw new TypeError('Cannot use "keyspace" without API version 2: expected "apiVersion" to be 2 or absent');
}

function withZone(labels: Settings["labels"], zone: string | undefined): Settings["labels"] {
  if (zone === undefined) return labels;
  const labelZone = labels.get("zone");
  if (labelZone === undefined || labelZone === zone) return new Map([...labels, ["zone", zone]]);
  throw new TypeError(`Cannot use "${zone}" as "zone": "labels" has "${labelZone}", expected one of them`);
}
