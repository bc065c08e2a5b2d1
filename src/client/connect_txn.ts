// SPDX-License-Identifier: Apache-2.0

import { buildSettings, checkOptions } from "../config/settings.ts";
import { type ConnectOptions, connectWith, type EmbeddedCluster } from "./connect_with.ts";
import { assembleCore } from "./core_layers.ts";
import { ConnectedTxnClient, type TxnClient } from "./txn_client.ts";

/** Options for {@linkcode connectTxn}. `transport` is required unless the cluster is in this process. */
export type TxnConnectOptions = Omit<ConnectOptions, "meter" | "resourceControl" | "gcSchedule" | "gc">;

/**
 * Like `connect()`, for a client that has only transactions and snapshots. A bundle that imports only this
 * function omits raw data, change feeds, pipelined transactions, administration, metrics and the `node:http2`
 * transport.
 *
 * @example Run a transaction
 * ```ts
 * import assert from "node:assert/strict";
 * import { connectTxn } from "@tikv/client/edge";
 * import { Playground } from "@tikv/client/playground";
 *
 * const cluster = await Playground.start();
 * const client = await connectTxn(cluster);
 * await client.transaction((txn) => txn.put("greeting", "hello"));
 * const snapshot = await client.snapshot();
 * assert.deepEqual(await snapshot.get("greeting"), new TextEncoder().encode("hello"));
 * await client.close();
 * await cluster.close();
 * ```
 */
export async function connectTxn(
  pd: string | readonly string[] | EmbeddedCluster,
  options: TxnConnectOptions = {},
): Promise<TxnClient> {
  const layers = await connectWith(pd, options, {
    resolve: (userOptions) => {
      const checked = checkOptions(userOptions);
      const name = FULL_CLIENT_OPTIONS.find((option) => checked[option]);
      if (name === undefined && checked.dataMode !== "raw") {
        return buildSettings({ ...checked, dataMode: "txn" });
      }
      const unsupportedOption = name === undefined ? '"dataMode" "raw"' : `"${name}"`;
      throw new TypeError(`Cannot use ${unsupportedOption} with connectTxn(): use connect()`);
    },
    assemble: ({ transport, ...coreOptions }, deadline) => {
      if (transport !== undefined) return assembleCore({ ...coreOptions, transport }, deadline);
      throw new TypeError('connectTxn() needs the option "transport", such as streamTransport(dialer)');
    },
  });
  return new ConnectedTxnClient(layers, {});
}

const FULL_CLIENT_OPTIONS = ["meter", "resourceControl", "gcSchedule"] as const;
