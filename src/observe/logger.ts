// SPDX-License-Identifier: Apache-2.0

import { toJsonObject } from "../bytes/json_form.ts";
import type { ClientEvent, Observer } from "./events.ts";

/**
 * A structural logger type that accepts `console`, pino, bunyan, winston, `@std/log`, LogTape and others.
 * Event details are passed:
 *
 * - before the message, if it has `child()` with `bindings()` (pino) or `fields` (bunyan);
 * - inside the message, if it has `handlers` or `setup()` (`@std/log`), or `getChild()` (LogTape);
 * - after the message otherwise, as plain data if it has `child()` (winston).
 */
export interface LoggerLike {
  /** Logs diagnostic detail. */
  debug(message: string, ...details: unknown[]): unknown;
  /** Logs a notable event in normal operation. */
  info(message: string, ...details: unknown[]): unknown;
  /** Logs a recoverable problem. */
  warn(message: string, ...details: unknown[]): unknown;
  /** Logs an error. */
  error(message: string, ...details: unknown[]): unknown;
}

type Level = "debug" | "info" | "warn";

/** The log level of each event; `undefined` for those that are not logged, mostly per-request events. */
const LOG_LEVELS = {
  "call": undefined,
  "retry": "debug",
  "rpc": undefined,
  "region-error": undefined,
  "connection": "debug",
  "region-load": "debug",
  "region-invalidated": "debug",
  "region-leader": "debug",
  "store": "info",
  "pd-leader": "info",
  "lock": "debug",
  "large-commit": "info",
  "destroy-failure": undefined,
  "batch": undefined,
  "late-answer": undefined,
  "region-answer": undefined,
  "no-replica": "debug",
  "region-outdated": "debug",
  "probe": "debug",
  "store-slowness": "debug",
  "commit": undefined,
  "validation": undefined,
  "fair-lock": undefined,
  "heartbeat-end": undefined,
  "background": undefined,
  "flush": "debug",
  "latch": undefined,
  "batch-blocked": undefined,
  "admission": undefined,
  "call-rejected": undefined,
  "idle-close": undefined,
  "lock-resolution": undefined,
  "units": undefined,
  "safe-ts": undefined,
  "slow-call": "warn",
  "hung-request": "warn",
  "timestamps": undefined,
  "timestamp-check": undefined,
  "slow-timestamp": "warn",
  "warning": "warn",
} satisfies Record<ClientEvent["type"], Level | undefined>;

export function loggingObserver(logger: LoggerLike): Observer {
  const formatArgs = selectFormatter(logger as LoggerLike & Record<string, unknown>);
  return (event) => {
    const level: Level | undefined = LOG_LEVELS[event.type];
    if (level === undefined) return;
    const message = `tikv: ${formatMessage(event)}`;
    // pino and bunyan take the details first, despite the declared type.
    return logger[level](...formatArgs(message, event) as [string]);
  };
}

function formatMessage(event: ClientEvent): string {
  switch (event.type) {
    case "warning":
      return event.message;
    case "slow-call":
      return `${event.operation} took ${Math.round(event.durationMs)} ms`;
    case "hung-request":
      return `${event.requests} ${event.method} without a response after ${Math.round(event.waitedMs)} ms`;
    case "slow-timestamp":
      return `PD took ${Math.round(event.durationMs)} ms for a timestamp`;
    case "store":
      return `store ${event.storeId} ${STORE_STATES[event.state]} ${event.address}`;
    case "pd-leader":
      return `PD leader is ${event.address}`;
    case "large-commit":
      return `large commit of transaction ${event.startTs}: ${event.keys} keys, ${event.sizeBytes} bytes`;
    case "retry":
      return `retrying ${event.operation} in ${Math.round(event.waitMs)} ms: ${event.reason}`;
    case "connection":
      return `connection to ${event.address} is ${event.state}${event.reason ? `: ${event.reason}` : ""}`;
    case "region-load":
      return `region lookup (${event.reason}) ${event.isError ? "failed" : `found ${event.regions}`}`;
    case "region-invalidated":
      return `cached region ${event.regionId} was invalidated: ${event.reason}`;
    case "region-leader":
      return `leader of region ${event.regionId} is on store ${event.storeId}`;
    case "region-outdated":
      return `PD returned stale ${event.isBuckets ? "buckets" : "metadata"} for region ${event.regionId}`;
    case "no-replica":
      return `region ${event.regionId} has no available replica`;
    case "lock":
      return `${event.operation} encountered a lock of transaction ${event.lockTs} (${event.state})`;
    case "probe":
      return `health check of store ${event.storeId} ${event.isReachable ? "passed" : "failed"}`;
    case "store-slowness":
      return `slow score of store ${event.storeId}: ${event.reported} reported, ${event.measured} measured`;
    case "flush":
      return `transaction ${event.startTs} flushed ${event.keys} keys, ${event.sizeBytes} bytes`;
    default:
      return event.type;
  }
}

const STORE_STATES = {
  reachable: "is reachable at",
  unreachable: "is unreachable at",
  moved: "moved to",
  removed: "was removed from",
};

type LogFormatter = (message: string, event: ClientEvent) => readonly unknown[];

function selectFormatter(
  { child, bindings, fields, handlers, setup, getChild }: Record<string, unknown>,
): LogFormatter {
  if (typeof getChild === "function") {
    // LogTape messages are templates: escape the braces, and print all details with `{*}`.
    return (message, event) => [`${message.replace(/[{}]/g, "$&$&")} {*}`, toLogFields(event)];
  }
  // An `@std/log` logger, or the module itself.
  if (Array.isArray(handlers) || typeof setup === "function") {
    return (message, event) => [`${message} ${JSON.stringify(toLogFields(event))}`, event];
  }
  // Pass a copy without `toJSON()`, which Bun's console would print.
  if (typeof child !== "function") return (message, event) => [message, { ...event }];
  return typeof bindings === "function" || typeof fields === "object"
    ? (message, event) => [toLogFields(event), message]
    : (message, event) => [message, toLogFields(event)];
}

/**
 * Returns the event as plain data. Omits `message`, which loggers would print twice or use in place of the
 * log message.
 */
function toLogFields(event: ClientEvent): Record<string, unknown> {
  const { message: _, ...details } = toJsonObject(event);
  return details;
}
