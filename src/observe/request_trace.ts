// SPDX-License-Identifier: Apache-2.0
// The `requestTrace` option: the trace ID and flags in the context of store requests.

import { copyBytes } from "../bytes/concat.ts";
import { parseHex } from "../bytes/hex.ts";
import { asBytes, describeType } from "../bytes/utf8.ts";
import { checkNames, checkOneOf, optionNames } from "../config/checks.ts";
import type { Observer } from "./events.ts";

/** A category of store-side trace logging. */
export type RequestLog = "requests" | "reads" | "writes" | "immediately";

/** The trace of a request, and the categories that stores log for it. */
export interface RequestTrace {
  /**
   * The trace ID, as bytes or a hex string.
   *
   * @default the trace ID of the active span, if the client has a `tracer`
   */
  readonly id?: string | Uint8Array | undefined;
  /**
   * The categories that stores log: the request, read details, write details. `"immediately"` logs
   * unconditionally instead of selectively.
   *
   * @default {["requests"]}
   */
  readonly log?: readonly RequestLog[] | undefined;
}

/** The corresponding fields of `kvrpcpb.Context`. */
export interface RequestTraceFields {
  readonly traceId: Uint8Array | undefined;
  readonly traceControlFlags: bigint;
}

/** Returns a request's trace fields, given the trace ID of the active span. */
export type RequestTracer = (activeTraceId: string | undefined) => RequestTraceFields | undefined;

/** Converts the `requestTrace` option. If it is a function, it is called for each request. */
export function createRequestTracer(
  option: RequestTrace | (() => RequestTrace | undefined) | undefined,
  observe: Observer,
): RequestTracer {
  if (typeof option !== "function") {
    const staticFields = option === undefined ? undefined : parseTrace(option);
    return (activeTraceId) => withActiveTraceId(staticFields, activeTraceId);
  }
  return (activeTraceId) => {
    try {
      const trace = option();
      return withActiveTraceId(trace === undefined ? undefined : parseTrace(trace), activeTraceId);
    } catch (cause) {
      // Tracing must not fail the request.
      observe({ type: "warning", message: 'Ignored an error from "requestTrace"', cause });
      return undefined;
    }
  };
}

function withActiveTraceId(
  fields: RequestTraceFields | undefined,
  activeTraceId: string | undefined,
): RequestTraceFields | undefined {
  if (fields?.traceId !== undefined || activeTraceId === undefined) return fields;
  const { traceControlFlags } = fields ?? DEFAULT_FIELDS;
  return { traceId: parseHex(activeTraceId), traceControlFlags };
}

function parseTrace(trace: RequestTrace): RequestTraceFields {
  if (typeof trace !== "object" || trace === null) {
    throw new TypeError(`Cannot use ${describeType(trace)} as "requestTrace": expected an object`);
  }
  checkNames('"requestTrace"', trace, OPTION_NAMES);
  const { id, log = ["requests"] } = trace;
  if (!Array.isArray(log)) {
    throw new TypeError(`Cannot use ${describeType(log)} as "requestTrace.log": expected an array`);
  }
  const bits = log.map((category) => checkOneOf("requestTrace.log", category, LOG_BITS));
  return { traceId: parseTraceId(id), traceControlFlags: bits.reduce((flags, bit) => flags | bit, 0n) };
}

function parseTraceId(id: unknown): Uint8Array | undefined {
  if (id === undefined) return undefined;
  if (typeof id === "string") return parseHex(id);
  const bytes = asBytes(id);
  if (bytes !== undefined) return copyBytes(bytes);
  throw new TypeError(
    `Cannot use ${describeType(id)} as "requestTrace.id": expected bytes or hexadecimal digits`,
  );
}

/** The bits of `trace_control_flags`, as `trace/flags.go` of client-go names them. */
const LOG_BITS = { immediately: 1n, requests: 2n, writes: 4n, reads: 8n } as const satisfies Record<
  RequestLog,
  bigint
>;
const OPTION_NAMES: ReadonlySet<string> = optionNames<RequestTrace>({ id: true, log: true });
const DEFAULT_FIELDS = parseTrace({});
