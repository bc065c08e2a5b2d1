// SPDX-License-Identifier: Apache-2.0

/**
 * Returned when the cached region is stale. The caller must look up its keys again, which may now span
 * several regions, and resend.
 */
export const STALE: unique symbol = Symbol("stale region");

export type Stale = typeof STALE;
