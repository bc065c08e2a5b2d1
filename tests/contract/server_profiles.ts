// SPDX-License-Identifier: Apache-2.0

import type { Capability } from "./backend.ts";

/** Missing capabilities by TIKV_SERVER_PROFILE. The latest TiKV and PD need no profile. */
export const SERVER_PROFILES: Readonly<Record<string, Readonly<Partial<Record<Capability, string>>>>> = {
  "v8.5": { "new-pd": "PD 8.5 has no GC states", "api-v3": "TiKV 8.5 rejects it as an invalid enum value" },
};
