// SPDX-License-Identifier: Apache-2.0
// Callers that do not wait for as long as something takes, and go on without it.

import { TikvError } from "../../src/errors.ts";
import type { CallOptions } from "../../src/types.ts";
import type { Simulation } from "./simulation.ts";

/** Why a caller has given up, in its own words. */
export class GivenUp extends Error {}

/** How long one call is waited for. */
export interface Patience {
  /** What the call is made with. */
  readonly options: CallOptions;
  /** Whether a call has failed because nobody waited for it any more. */
  hasEnded(error: unknown): boolean;
}

const ENDLESS: Patience = { options: {}, hasEnded: () => false };

/** Mostly one that waits; one in `oneIn` calls is given up, by a time limit or by a signal. */
export function patienceOf({ random, clock }: Simulation, oneIn: number): Patience {
  if (oneIn === Infinity || random.int(oneIn) > 0) return ENDLESS;
  const ms = random.pick([0, 1, 3, 8, 30, 200]) + random.next();
  if (random.int(2) === 0) {
    return {
      options: { timeoutMs: Math.max(1, Math.round(ms)) },
      hasEnded: (error) => TikvError.is(error) && error.kind === "timeout",
    };
  }
  // People pass on what they have caught, so that it may look like an error of the library.
  const reason = random.int(2) === 0
    ? new GivenUp("enough of waiting")
    : new TikvError("server-busy", "something else has failed");
  const controller = new AbortController();
  clock.timer(ms, () => controller.abort(reason));
  return { options: { signal: controller.signal }, hasEnded: (error) => error === reason };
}
