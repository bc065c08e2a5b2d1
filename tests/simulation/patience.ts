// SPDX-License-Identifier: Apache-2.0
// Random timeouts and aborts of individual calls.

import { TikvError } from "../../src/errors.ts";
import type { CallOptions } from "../../src/types.ts";
import type { Simulation } from "./simulation.ts";

/** An application-defined abort reason. */
export class GivenUp extends Error {}

export interface Patience {
  readonly options: CallOptions;
  /** Whether this timeout or abort caused the error. */
  hasEnded(error: unknown): boolean;
}

const ENDLESS: Patience = { options: {}, hasEnded: () => false };

/** Limits one in `oneIn` calls with a short timeout or an abort signal. */
export function patienceOf({ random, clock }: Simulation, oneIn: number): Patience {
  if (oneIn === Infinity || random.int(oneIn) > 0) return ENDLESS;
  const ms = random.pick([0, 1, 3, 8, 30, 200]) + random.next();
  if (random.int(2) === 0) {
    return {
      options: { timeoutMs: Math.max(1, Math.round(ms)) },
      hasEnded: (error) => TikvError.is(error) && error.kind === "timeout",
    };
  }
  // Applications may abort with an error that they caught, so the reason can be a TikvError.
  const reason = random.int(2) === 0
    ? new GivenUp("canceled by the caller")
    : new TikvError("server-busy", "something else has failed");
  const controller = new AbortController();
  clock.timer(ms, () => controller.abort(reason));
  return { options: { signal: controller.signal }, hasEnded: (error) => error === reason };
}
