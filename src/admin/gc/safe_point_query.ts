// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/time/deadline.ts";
import { Operation } from "../../async/operation/operation.ts";
import { runDetached } from "../../async/context.ts";
import type { Timestamp } from "../../types.ts";
import type { GcBarriersOptions } from "./barriers.ts";

/** Returns the GC safe point, as read from PD after the call began. */
export type SafePointQuery = (operation: Operation) => Promise<Timestamp>;

/**
 * Creates a query that coalesces concurrent calls, so that the load on PD does not depend on the number of
 * callers.
 */
export function createSafePointQuery(
  { gc: { calls, scope }, closing, environment, observe }: GcBarriersOptions,
): SafePointQuery {
  const { clock } = environment;
  /**
   * The next request, not sent yet. Callers never join an in-flight request, whose result could predate their
   * call.
   */
  let nextRequest: Promise<Timestamp> | undefined;
  let previousRequest: Promise<unknown> = Promise.resolve();
  let sentAt = -Infinity;

  const send = async (): Promise<Timestamp> => {
    await previousRequest;
    const deadline = Deadline.after(clock, TIMEOUT_MS, closing);
    const waitMs = sentAt + INTERVAL_MS - clock.now();
    if (waitMs > 0) await deadline.sleep(waitMs, ACTION_TEXT);
    nextRequest = undefined;
    sentAt = clock.now();
    const operation = new Operation("gc.safePoint", { deadline, environment, observer: observe });
    return await calls.effectiveGcSafePoint(scope, { operation, deadline });
  };

  return ({ deadline }) => {
    if (nextRequest === undefined) {
      nextRequest = runDetached(send);
      // This promise only serializes the requests; callers receive the error through `nextRequest`.
      previousRequest = nextRequest.catch(() => {});
    }
    return deadline.race(nextRequest, ACTION_TEXT);
  };
}

const ACTION_TEXT = "read the GC safe point";
const INTERVAL_MS = 100;
const TIMEOUT_MS = 10_000;
