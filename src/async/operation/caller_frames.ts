// SPDX-License-Identifier: Apache-2.0
// The stack of an error begins where it was made. Here that is deep inside, or in the turn of a timer or a
// socket, and the ten frames that runtimes keep do not reach the line that the reader of the stack looks
// for. So it is taken once more where the error leaves the library: calls that succeed cost nothing.

import { TikvError } from "../../errors.ts";

/** Errors that an operation has ended with, on their way to its caller. */
const leaving = new WeakSet<object>();
/** Errors whose stack has somebody's call in it. */
const told = new WeakSet<object>();

/** Notes that an operation ends with this error. What is not noted is the caller's, and stays as it is. */
export function noteLeaving(error: object): void {
  leaving.add(error);
}

/** Notes that an error comes from code of the caller's, which its stack tells of. */
export function noteCallers(error: unknown): void {
  if (typeof error === "object" && error !== null) told.add(error);
}

/**
 * The error with the frames of whoever waits for the call that this is in. Of calls in others, as those of
 * the body of a transaction, the frames of the outer one stand behind those of the inner one.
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
  // Written out when somebody reads it, as the runtimes do: it takes longer than the call.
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

/** Gives an object the stack of this moment, from the caller of {@linkcode withCallerFrames} on. */
function capture(target: object): void {
  const { captureStackTrace } = Error as { captureStackTrace?: (target: object, above: unknown) => void };
  captureStackTrace?.(target, withCallerFrames);
}
