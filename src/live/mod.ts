// SPDX-License-Identifier: Apache-2.0

/**
 * Live queries: {@linkcode live} yields the result of a read-only callback, and a new one whenever something that the
 * callback has read changes.
 *
 * @experimental
 * @module
 */

export { live } from "./live.ts";
export type { LiveOptions } from "./live.ts";
export type { LiveResult } from "./shared_query.ts";
