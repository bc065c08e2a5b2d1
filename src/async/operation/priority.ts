// SPDX-License-Identifier: Apache-2.0

/** `CommandPri.High` of TiKV's request context. */
export const HIGH_PRIORITY = 2;
