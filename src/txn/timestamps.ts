// SPDX-License-Identifier: Apache-2.0

/** The maximum timestamp, at which every lock TTL has expired. */
export const MAX_TS = 0xffff_ffff_ffff_ffffn;
