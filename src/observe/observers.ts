// SPDX-License-Identifier: Apache-2.0
// Fans events out to the user's observer, logger and meter. Their errors are reported, but never fail a call.

import { isPromise } from "../async/runtime.ts";
import { attachToJson } from "../bytes/json_form.ts";
import type { DialTimes } from "./dial_times.ts";
import { type ClientEvent, METRICS_ONLY, noopObserver, type Observer } from "./events.ts";
import { type LoggerLike, loggingObserver } from "./logger.ts";

export interface EventSinks {
  readonly observe?: Observer | undefined;
  readonly logger?: LoggerLike | undefined;
  readonly meter?: Observer | undefined;
}

interface ObserverEntry {
  readonly name: keyof EventSinks;
  readonly emit: (event: ClientEvent) => unknown;
}

/**
 * Combines the sinks into one observer that never throws. A sink's error becomes a warning to the other sinks
 * (or to itself, if it is the only one), once per event type.
 */
export function createObserver(
  { observe, logger, meter, dials }: EventSinks & {
    readonly dials?: DialTimes | undefined;
  },
): Observer {
  const listeners: ObserverEntry[] = [];
  if (logger !== undefined) listeners.push({ name: "logger", emit: loggingObserver(logger) });
  if (meter !== undefined) listeners.push({ name: "meter", emit: meter });
  if (observe !== undefined) listeners.push({ name: "observe", emit: observe });
  // Record dial times even without a sink, because error contexts include them.
  if (listeners.length === 0) return dials === undefined ? noopObserver : (event) => dials.record(event);
  const needsToJson = observe !== undefined && !(METRICS_ONLY in observe);
  const reportedErrors = new Set<string>();
  const onError = (listener: ObserverEntry, event: ClientEvent, cause: unknown): void => {
    const message = `Ignored an error from "${listener.name}" on an event of type "${event.type}"`;
    if (reportedErrors.has(message)) return;
    reportedErrors.add(message);
    const warning: ClientEvent = attachToJson({ type: "warning", message, cause });
    const otherListeners = listeners.filter((other) => other !== listener);
    for (const other of otherListeners.length > 0 ? otherListeners : listeners) {
      // If reporting the warning fails too, use the console as a last resort. This is the library's only
      // direct output.
      // deno-lint-ignore style/no-runtime
      emitTo(other, warning, () => console.error(`tikv: ${message}`, cause));
    }
  };
  return (event) => {
    // Skip `toJSON()` where it is not needed: `call` events have no bigints, and `rpc` events are not logged.
    if (event.type === "rpc" ? needsToJson : event.type !== "call") attachToJson(event);
    dials?.record(event);
    for (const listener of listeners) emitTo(listener, event, onError);
  };
}

function emitTo(
  listener: ObserverEntry,
  event: ClientEvent,
  onError: (listener: ObserverEntry, event: ClientEvent, cause: unknown) => void,
): void {
  try {
    const result = listener.emit(event);
    // An async observer's rejection would otherwise crash the process.
    if (isPromise(result)) result.then(undefined, (cause) => onError(listener, event, cause));
  } catch (cause) {
    onError(listener, event, cause);
  }
}
