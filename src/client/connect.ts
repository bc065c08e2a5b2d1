// SPDX-License-Identifier: Apache-2.0

import { resolveSettings } from "../config/settings.ts";
import type { Client } from "./client.ts";
import { type ConnectOptions, connectWith, type EmbeddedCluster } from "./connect_with.ts";
import { assemble, type ClientLayers } from "./layers.ts";
import { runGcSchedule } from "../admin/gc/schedule.ts";
import { runDetached } from "../async/context.ts";
import { ConnectedClient } from "./connected_client.ts";

export type { ConnectOptions, EmbeddedCluster };

/**
 * Connects to a cluster and resolves once PD has responded. A wrong address, wrong cluster or unknown
 * keyspace fails immediately. If PD is unresponsive or still starting, the call retries for
 * `connectTimeoutMs`. With `waitForPd`, it also retries refused connections.
 *
 * @param pd addresses of PD: `host:port`, `http://host:port`, `https://host:port`, several of them in
 * an array or separated by commas, or `tikv://host:port,host:port?keyspaceName=name`; or a cluster in
 * this process
 *
 * @example Connect to a cluster in this process
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { Playground } from "@tikv/client/playground";
 *
 * const cluster = await Playground.start({ stores: 3 });
 * const client = await connect(cluster);
 * await client.raw.put("greeting", "hello");
 * assert.deepEqual(await client.raw.get("greeting"), new TextEncoder().encode("hello"));
 * await client.close();
 * await cluster.close();
 * ```
 */
export async function connect(
  pd: string | readonly string[] | EmbeddedCluster,
  options: ConnectOptions = {},
): Promise<Client> {
  return clientWithGc(await connectWith(pd, options, { resolve: resolveSettings, assemble }));
}

/** Creates the client, and starts periodic GC if `gcSchedule` is set. */
function clientWithGc(layers: ClientLayers): Client {
  const { gcSchedule: gc, environment, observe } = layers.settings;
  if (gc === undefined) return new ConnectedClient(layers, {});
  const gcAbort = new AbortController();
  // Stop GC first: a graceful close waits for running calls, and a GC run takes minutes.
  const close = (timeoutMs?: number): Promise<void> => {
    gcAbort.abort();
    return layers.close(timeoutMs);
  };
  const client = new ConnectedClient({ ...layers, close }, {});
  // Add jitter, so that processes deployed together do not run GC together.
  const delayMs = environment.random.next() * Math.min(gc.everyMs, MAX_FIRST_GC_DELAY_MS);
  const warn = (message: string, cause?: unknown): void => void observe({ type: "warning", message, cause });
  void runDetached(() =>
    runGcSchedule(client, { ...gc, delayMs, environment, warn, signal: gcAbort.signal })
  );
  return client;
}

const MAX_FIRST_GC_DELAY_MS = 60_000;
