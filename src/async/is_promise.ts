// SPDX-License-Identifier: Apache-2.0

/**
 * Whether `await` would wait for the value. `instanceof Promise` misses the promises of other realms and of
 * libraries, and those of all async functions once a library has replaced the global.
 */
export function isPromise(value: unknown): value is Promise<unknown> {
  return typeof (value as { readonly then?: unknown } | null | undefined)?.then === "function";
}
