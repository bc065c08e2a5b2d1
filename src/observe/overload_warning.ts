// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../async/time/clock.ts";
import type { Observer } from "./events.ts";

/** Returns a function that counts calls rejected with `overloaded`, and warns at most once a minute. */
export function createOverloadWarning(clock: Clock, observe: Observer): (error: Error) => void {
  let warnedAt = -Infinity;
  let rejected = 0;
  return (error) => {
    rejected++;
    if (clock.now() - warnedAt < WARNING_INTERVAL_MS) return;
    const count = warnedAt === -Infinity ? "" : ` (${rejected} since the last warning)`;
    observe({ type: "warning", message: `Rejecting calls because of overload${count}: ${error.message}` });
    warnedAt = clock.now();
    rejected = 0;
  };
}

const WARNING_INTERVAL_MS = 60_000;
