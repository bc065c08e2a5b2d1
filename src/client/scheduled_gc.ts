// SPDX-License-Identifier: Apache-2.0

import { runGcSchedule } from "../admin/gc/schedule.ts";
import { runDetached } from "../async/context.ts";
import type { Client } from "./client.ts";
import { ConnectedClient } from "./connected_client.ts";
import type { ClientLayers } from "./layers.ts";

/** Creates the client, and starts the schedule of its `gc` option. */
export function clientWithGc(layers: ClientLayers): Client {
  const { gcSchedule: gc, environment, observe } = layers.session.settings;
  if (gc === undefined) return new ConnectedClient(layers, {});
  const stop = new AbortController();
  // A graceful close waits for running calls, and a run takes minutes.
  const close = (timeoutMs?: number): Promise<void> => {
    stop.abort();
    return layers.close(timeoutMs);
  };
  const client = new ConnectedClient({ ...layers, close }, {});
  // Add jitter, so that processes deployed together do not run GC together.
  const delayMs = environment.random.next() * Math.min(gc.everyMs, FIRST_RUN_MS);
  const warn = (message: string, cause?: unknown): void => void observe({ type: "warning", message, cause });
  void runDetached(() => runGcSchedule(client, { ...gc, delayMs, environment, warn, signal: stop.signal }));
  return client;
}

const FIRST_RUN_MS = 60_000;
