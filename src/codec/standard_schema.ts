// SPDX-License-Identifier: Apache-2.0
// The part of Standard Schema 1 (https://standardschema.dev) that codecs use, typed structurally.

import { isPromise } from "../async/runtime.ts";

/** A validation issue reported by a schema. */
export interface SchemaIssue {
  /** The error message. */
  readonly message: string;
  /** The path of the invalid field. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The result of a schema's validation. */
export type SchemaResult<O> =
  | { readonly value: O; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

/** A schema of Zod, Valibot, ArkType or another Standard Schema library, with input `I` and output `O`. */
export interface StandardSchema<I = unknown, O = I> {
  /** The Standard Schema properties. */
  readonly "~standard": {
    readonly validate: (value: unknown) => SchemaResult<O> | Promise<SchemaResult<O>>;
    readonly types?: { readonly input: I; readonly output: O } | undefined;
  };
}

/**
 * A value does not match its schema. A write throws this error directly; a read throws a `DecodeError` with
 * it as the `cause`.
 */
export class ValidationError extends TypeError {
  /** The schema's issues. Not enumerable, because some libraries attach the whole value. */
  declare readonly issues: readonly SchemaIssue[];

  /** Creates the error. */
  constructor(issues: readonly SchemaIssue[]) {
    const { path = [], message = "rejected" } = issues[0] ?? {};
    const fieldPath = Array.from(path, (item) => String(typeof item === "object" ? item.key : item)).join(
      ".",
    );
    const suffix = issues.length > 1 ? ` (and ${issues.length - 1} more)` : "";
    super(`Invalid value${fieldPath && ` at ${JSON.stringify(fieldPath)}`}: ${message}${suffix}`);
    this.name = "ValidationError";
    Object.defineProperty(this, "issues", { value: issues });
  }
}

/** Returns the schema's output for a value, or throws a {@linkcode ValidationError}. */
export function validate<O>(schema: StandardSchema<unknown, O>, value: unknown): O {
  const result = assertSynchronous(schema["~standard"].validate(value), "The schema");
  if (result.issues) throw new ValidationError(result.issues);
  return result.value;
}

/** Throws if a user's function returned a promise. */
export function assertSynchronous<T>(result: T | Promise<T>, source: string): T {
  if (!isPromise(result)) return result;
  // Suppresses an unhandled rejection; the error below is reported instead.
  result.then(undefined, () => {});
  throw new TypeError(`${source} returned a promise, but codecs are synchronous: it is async, or it threw`);
}
