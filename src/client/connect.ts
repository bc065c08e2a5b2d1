// SPDX-License-Identifier: Apache-2.0

import { resolveSettings } from "../config/settings.ts";
import type { Client } from "./client.ts";
import { type ConnectOptions, connectWith, type EmbeddedCluster } from "./connect_with.ts";
import { assemble } from "./layers.ts";
import { clientWithGc } from "./scheduled_gc.ts";

export type { ConnectOptions, EmbeddedCluster };

/**
 * Connects to a cluster and resolves once PD has responded. A wrong address, wrong cluster or unknown
 * keyspace fails immediately. A server that is unresponsive or still starting is awaited for
 * `connectTimeoutMs`; with `waitForPd`, so is one that is not listening yet.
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
