// SPDX-License-Identifier: Apache-2.0
// Those who are told what a client does: what they throw fails no call, and does not vanish either.

import { isPromise } from "../async/is_promise.ts";
import { withJson } from "../bytes/json_form.ts";
import type { DialTimes } from "./dial_times.ts";
import { type ClientEvent, noObserver, type Observer, ONLY_COUNTS } from "./events.ts";
import { type LoggerLike, loggingObserver } from "./logger.ts";

/** Who is told, as the options of a client name them. */
export interface Listeners {
  readonly observe?: Observer | undefined;
  readonly logger?: LoggerLike | undefined;
  readonly meter?: Observer | undefined;
}

interface Listener {
  readonly name: keyof Listeners;
  readonly hear: (event: ClientEvent) => unknown;
}

/**
 * One observer for all of them, which never throws. What one of them throws, or rejects with, is a
 * warning for the other, or for itself when it is alone, once for each type of event.
 */
export function observerOf(
  { observe, logger, meter, dials }: Listeners & {
    readonly dials?: DialTimes | undefined;
  },
): Observer {
  const listeners: Listener[] = [];
  if (logger !== undefined) listeners.push({ name: "logger", hear: loggingObserver(logger) });
  if (meter !== undefined) listeners.push({ name: "meter", hear: meter });
  if (observe !== undefined) listeners.push({ name: "observe", hear: observe });
  // Errors have the account of a call also when nobody listens.
  if (listeners.length === 0) return dials === undefined ? noObserver : (event) => dials.hear(event);
  const isWritten = observe !== undefined && !(ONLY_COUNTS in observe);
  const told = new Set<string>();
  const onFault = (listener: Listener, event: ClientEvent, cause: unknown): void => {
    const message = `Ignored an error from "${listener.name}" on an event of type "${event.type}"`;
    if (told.has(message)) return;
    told.add(message);
    const warning: ClientEvent = withJson({ type: "warning", message, cause });
    const others = listeners.filter((other) => other !== listener);
    for (const other of others.length > 0 ? others : listeners) {
      // Nobody else is left, and silence would hide it: the one place where the library writes by itself.
      // deno-lint-ignore style/no-runtime
      tell(other, warning, () => console.error(`tikv: ${message}`, cause));
    }
  };
  return (event) => {
    // Calls have nothing that JSON could not write, and no logger gets requests.
    if (event.type === "rpc" ? isWritten : event.type !== "call") withJson(event);
    dials?.hear(event);
    for (const listener of listeners) tell(listener, event, onFault);
  };
}

function tell(
  listener: Listener,
  event: ClientEvent,
  onFault: (listener: Listener, event: ClientEvent, cause: unknown) => void,
): void {
  try {
    const result = listener.hear(event);
    // An async function is an observer too; what it rejects with would end the process.
    if (isPromise(result)) result.then(undefined, (cause) => onFault(listener, event, cause));
  } catch (cause) {
    onFault(listener, event, cause);
  }
}
