// SPDX-License-Identifier: Apache-2.0
// Errors are created deep in the library or in timer and socket callbacks, so the ten stack frames that
// runtimes keep do not reach the caller's code. The stack is therefore captured again where an error leaves
// the library, at no cost to successful calls.

import { TikvError } from "../../errors.ts";

/** Errors that failed an operation and have not yet reached its caller. */
const leaving = new WeakSet<object>();
/** Errors whose stack already includes the caller's frames. */
const told = new WeakSet<object>();

/** Marks an error for a new stack trace. Unmarked errors belong to the caller and stay unchanged. */
export function noteLeaving(error: object): void {
  leaving.add(error);
}

/** Marks an error as thrown by the caller's code, so that its stack is kept. */
export function noteCallers(error: unknown): void {
  if (typeof error === "object" && error !== null) told.add(error);
}

/**
 * Gives the error the stack of the awaiting caller. For nested calls, such as those in a transaction
 * callback, the outer frames are appended to the inner ones.
 */
export function withCallerFrames<E>(error: E): E {
  if (!TikvError.is(error)) return error;
  const isTold = told.has(error);
  // Codecs run outside of operations.
  if (!leaving.delete(error) && (isTold || error.kind !== "codec")) return error;
  if (isTold) appendFrames(error);
  else capture(error);
  told.add(error);
  return error;
}

function appendFrames(error: Error): void {
  const outer = { stack: "" };
  capture(outer);
  const own = Object.getOwnPropertyDescriptor(error, "stack");
  // Format lazily, as runtimes do: formatting costs more than the call itself.
  const read = (): string => {
    const inner = String(own?.get === undefined ? own?.value : own.get.call(error));
    const frames = outer.stack.split("\n").filter((line) => /^\s+at /.test(line) && !inner.includes(line));
    return [inner, ...frames].join("\n");
  };
  Object.defineProperty(error, "stack", {
    configurable: true,
    get: read,
    set: (value: unknown) =>
      Object.defineProperty(error, "stack", { value, configurable: true, writable: true }),
  });
}

/** Captures the current stack, starting at the caller of {@linkcode withCallerFrames}. */
function capture(target: object): void {
  const { captureStackTrace } = Error as { captureStackTrace?: (target: object, above: unknown) => void };
  captureStackTrace?.(target, withCallerFrames);
}
