// SPDX-License-Identifier: Apache-2.0

import type { ClientEvent } from "../../observe/events.ts";
import type { RequestTrace } from "../attempt_record.ts";
import type { Descriptor } from "../commands/descriptor.ts";

export interface PendingRequest {
  readonly command: Descriptor<unknown, unknown>;
  readonly trace: RequestTrace | undefined;
  readonly startedAt: number;
}

type HungEvent = Extract<ClientEvent, { type: "hung-request" }>;

/**
 * Detects hung requests to one store. A dead store can have thousands, so there is one event per command
 * name, repeated each time the oldest request's age doubles.
 */
export class HungRequests {
  /** By command name, the oldest request's age at the last event. */
  readonly #reportedAgeMs = new Map<string, number>();

  find(
    pending: Iterable<PendingRequest>,
    { address, now, thresholdMs }: {
      readonly address: string;
      readonly now: number;
      readonly thresholdMs: number;
    },
  ): HungEvent[] {
    const hungByMethod = new Map<string, { oldest: PendingRequest; count: number }>();
    for (const request of pending) {
      const { command: { name, isLong }, startedAt } = request;
      if (now - startedAt < (isLong === true ? LONG_COMMAND_FACTOR : 1) * thresholdMs) continue;
      const group = hungByMethod.get(name);
      if (group === undefined) hungByMethod.set(name, { oldest: request, count: 1 });
      else {
        group.count++;
        if (startedAt < group.oldest.startedAt) group.oldest = request;
      }
    }
    for (const name of [...this.#reportedAgeMs.keys()]) {
      if (!hungByMethod.has(name)) this.#reportedAgeMs.delete(name);
    }
    const events: HungEvent[] = [];
    for (const [method, { oldest, count }] of hungByMethod) {
      const waitedMs = now - oldest.startedAt;
      if (waitedMs < 2 * (this.#reportedAgeMs.get(method) ?? 0)) continue;
      this.#reportedAgeMs.set(method, waitedMs);
      const { operation, storeId, regionId } = oldest.trace ?? {};
      events.push({
        type: "hung-request",
        method,
        address,
        storeId,
        regionId,
        operation,
        waitedMs,
        requests: count,
      });
    }
    return events;
  }
}

/** Multiplies the threshold for commands that process a whole region. */
const LONG_COMMAND_FACTOR = 10;
