// SPDX-License-Identifier: Apache-2.0

import type { Observer } from "../../src/observe/events.ts";
import { LockClock } from "../../src/txn/locks/lock_clock.ts";
import type { Oracle } from "../../src/txn/session.ts";

/** Creates a lock clock that takes its timestamps from a fake oracle. */
export function createLockClock(oracle: Oracle, observe: Observer): LockClock {
  return new LockClock((operation, listener) => {
    const requestedAt = operation.environment.clock.now();
    return oracle.timestamp(operation).then((ts) => {
      listener.onTimestamp(ts, requestedAt);
      return ts;
    });
  }, observe);
}
