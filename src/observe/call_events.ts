// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { kindOf } from "../errors.ts";
import type { Observer } from "./events.ts";

/** Emits `call`, and `slow-call` if it applies, for a finished call that consists of one operation. */
export function emitCall(
  { observe, slowCallMs }: { readonly observe: Observer; readonly slowCallMs: number },
  operation: Operation,
  error: unknown,
): void {
  const { name, times } = operation;
  const call = {
    operation: name,
    durationMs: operation.deadline.elapsedMs(),
    error: error === undefined ? undefined : kindOf(error),
  };
  observe({ type: "call", ...call });
  if (times === undefined || call.durationMs <= slowCallMs) return;
  times.addWaits(operation.causes);
  observe({ type: "slow-call", ...call, requests: times.requests, waits: times.waits, steps: times.steps });
}
