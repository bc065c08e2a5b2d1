// SPDX-License-Identifier: Apache-2.0

import type { ClientEvent } from "../../mod.ts";
import { systemClock } from "../../src/async/time/clock.ts";
import { throttleMessages } from "../../src/async/time/throttle_messages.ts";
import { escapeUnprintable } from "../formats/encoding.ts";

/** Prints a warning to standard error. */
export function warn(message: string): void {
  console.error(`tikv: warning: ${escapeUnprintable(message)}`);
}

/** Returns a function that prints each distinct warning at most once a minute. */
export function createWarningLog(): (message: string) => void {
  return throttleMessages({ clock: systemClock, intervalMs: 60_000 }, warn);
}

/**
 * Returns an observer that logs client warnings, connection failures and recoveries, so that a stall of a
 * long-running command is visible.
 */
export function createConnectionLog(): (event: ClientEvent) => void {
  const failedAddresses = new Set<string>();
  const warnOncePerMinute = createWarningLog();
  return (event) => {
    if (event.type === "warning") {
      const { message, cause } = event;
      const hasCause = cause instanceof Error && !message.includes(cause.message);
      warn(hasCause ? `${message}: ${cause.message}` : message);
    } else if (event.type === "connection" && event.isError === true) {
      failedAddresses.add(event.address);
      warnOncePerMinute(`the connection to ${event.address} failed: ${event.reason}`);
    } else if (
      event.type === "connection" && event.state === "ready" && failedAddresses.delete(event.address)
    ) {
      const outage = event.outageMs === undefined ? "" : ` after ${(event.outageMs / 1000).toFixed(1)} s`;
      console.error(`tikv: connected to ${escapeUnprintable(event.address)} again${outage}`);
    }
  };
}
