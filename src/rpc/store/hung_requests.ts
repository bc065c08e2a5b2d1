// SPDX-License-Identifier: Apache-2.0

import type { ClientEvent } from "../../observe/events.ts";
import type { RequestPurpose } from "../batch/request_purpose.ts";
import type { Descriptor } from "../commands/descriptor.ts";

/** A request that waits for its answer. */
export interface UnansweredRequest {
  readonly command: Descriptor<unknown, unknown>;
  readonly purpose: RequestPurpose | undefined;
  readonly startedAt: number;
}

type HungEvent = Extract<ClientEvent, { type: "hung-request" }>;

/**
 * Requests to one store that hang: one event for each kind of them, and the next one when the oldest has waited
 * for twice as long. A store that is dead has thousands of them at once.
 */
export class HungRequests {
  /** How old the oldest one was when it was told, by the name of the command. */
  readonly #told = new Map<string, number>();

  find(
    waiting: Iterable<UnansweredRequest>,
    { address, now, longerThanMs }: {
      readonly address: string;
      readonly now: number;
      readonly longerThanMs: number;
    },
  ): HungEvent[] {
    const found = new Map<string, { oldest: UnansweredRequest; count: number }>();
    for (const request of waiting) {
      const { command: { name, isLong }, startedAt } = request;
      if (now - startedAt < (isLong === true ? LONG_FACTOR : 1) * longerThanMs) continue;
      const kind = found.get(name);
      if (kind === undefined) found.set(name, { oldest: request, count: 1 });
      else {
        kind.count++;
        if (startedAt < kind.oldest.startedAt) kind.oldest = request;
      }
    }
    for (const name of [...this.#told.keys()]) if (!found.has(name)) this.#told.delete(name);
    const events: HungEvent[] = [];
    for (const [method, { oldest, count }] of found) {
      const waitedMs = now - oldest.startedAt;
      if (waitedMs < 2 * (this.#told.get(method) ?? 0)) continue;
      this.#told.set(method, waitedMs);
      const { operation, storeId, regionId } = oldest.purpose ?? {};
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

/** What walks a whole region may take as much longer. */
const LONG_FACTOR = 10;
