// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "./clock.ts";

/** Returns a function that reports each distinct message at most once per interval. */
export function throttleMessages(
  { clock, intervalMs }: { readonly clock: Clock; readonly intervalMs: number },
  report: (message: string) => void,
): (message: string) => void {
  const reportedAt = new Map<string, number>();
  return (message) => {
    const now = clock.now();
    for (const [oldMessage, time] of reportedAt) {
      if (now - time < intervalMs) break;
      reportedAt.delete(oldMessage);
    }
    if (reportedAt.has(message) || reportedAt.size >= MAX_MESSAGES) return;
    reportedAt.set(message, now);
    report(message);
  };
}

/**
 * Maximum distinct messages per interval. Messages can contain a peer's address, so their number is otherwise
 * unbounded.
 */
const MAX_MESSAGES = 100;
