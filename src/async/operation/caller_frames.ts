// SPDX-License-Identifier: Apache-2.0
// Errors are created deep in the library or in timer and socket callbacks, so the ten stack frames that
// runtimes keep do not reach the caller's code. The stack is therefore captured again where an error leaves
// the library, at no cost to successful calls.

import { TikvError } from "../../errors.ts";

/** Errors that failed an operation and have not yet reached its caller. */
const pendingErrors = new WeakSet<object>();
/** Errors whose stack already includes the caller's frames. */
const errorsWithCallerFrames = new WeakSet<object>();

/** Marks an error for a new stack trace. Unmarked errors belong to the caller and stay unchanged. */
export function markForCallerFrames(error: object): void {
  pendingErrors.add(error);
}

/** Marks an error as thrown by the caller's code, so that its stack is kept. */
export function markThrownByCaller(error: unknown): void {
  if (typeof error === "object" && error !== null) errorsWithCallerFrames.add(error);
}

/**
 * Replaces the error's stack with that of the awaiting caller. For nested calls, such as those in a
 * transaction callback, the outer frames are appended to the inner ones.
 */
export function withCallerFrames<E>(error: E): E {
  if (!TikvError.is(error)) return error;
  const hasFrames = errorsWithCallerFrames.has(error);
  // Codec errors are thrown outside of an operation and are never marked, so accept them unmarked.
  if (!pendingErrors.delete(error) && (hasFrames || error.kind !== "codec")) return error;
  if (hasFrames) appendFrames(error);
  else captureStack(error);
  errorsWithCallerFrames.add(error);
  return error;
}

function appendFrames(error: Error): void {
  const callerTrace = { stack: "" };
  captureStack(callerTrace);
  const descriptor = Object.getOwnPropertyDescriptor(error, "stack");
  // Format lazily, as runtimes do: formatting costs more than the call itself.
  const formatStack = (): string => {
    const innerStack = String(descriptor?.get === undefined ? descriptor?.value : descriptor.get.call(error));
    const frames = callerTrace.stack.split("\n").filter((line) =>
      /^\s+at /.test(line) && !innerStack.includes(line)
    );
    return [innerStack, ...frames].join("\n");
  };
  Object.defineProperty(error, "stack", {
    configurable: true,
    get: formatStack,
    set: (value: unknown) =>
      Object.defineProperty(error, "stack", { value, configurable: true, writable: true }),
  });
}

/** Captures the current stack, starting at the caller of {@linkcode withCallerFrames}. */
function captureStack(target: object): void {
  const { captureStackTrace } = Error as { captureStackTrace?: (target: object, topFrame: unknown) => void };
  captureStackTrace?.(target, withCallerFrames);
}
