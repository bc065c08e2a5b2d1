// SPDX-License-Identifier: Apache-2.0

import { runGcSchedule } from "../admin/gc/schedule.ts";
import { outside } from "../async/context.ts";
import type { Client } from "./client.ts";
import { ConnectedClient } from "./connected_client.ts";
import type { ClientParts } from "./layers.ts";

/** Creates the client, and starts the schedule of its `gc` option. */
export function clientWithGc(parts: ClientParts): Client {
  const { gcSchedule: gc, environment, observe } = parts.session.settings;
  if (gc === undefined) return new ConnectedClient(parts, {});
  const stop = new AbortController();
  // A graceful close waits for running calls, and a run takes minutes.
  const close = (timeoutMs?: number): Promise<void> => {
    stop.abort();
    return parts.close(timeoutMs);
  };
  const client = new ConnectedClient({ ...parts, close }, {});
  // Add jitter, so that processes deployed together do not run GC together.
  const delayMs = environment.random.next() * Math.min(gc.everyMs, FIRST_RUN_MS);
  const warn = (message: string, cause?: unknown): void => void observe({ type: "warning", message, cause });
  void outside(() => runGcSchedule(client, { ...gc, delayMs, environment, warn, signal: stop.signal }));
  return client;
}

const FIRST_RUN_MS = 60_000;
