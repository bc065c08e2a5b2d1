// SPDX-License-Identifier: Apache-2.0
// The cluster for third-party suites: the one in TIKV_PD_ADDRS, or a new playground.

import process from "node:process";
import { type Client, connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";

export interface SuiteCluster {
  readonly client: Client;
  /** A unique key prefix, which isolates the suite on a long-lived cluster. */
  readonly prefix: string;
  close(): Promise<void>;
}

const { TIKV_PD_ADDRS: addresses = "", TIKV_API_VERSION: version } = process.env;

export async function openCluster(): Promise<SuiteCluster> {
  const playground = addresses === "" ? await Playground.start() : undefined;
  const client = playground === undefined
    ? await connect(
      addresses.split(","),
      version === "2" || version === "v2" ? { apiVersion: 2 } : { dataMode: "txn" },
    )
    : await connect(playground, { timeoutMs: 60_000, attemptTimeoutMs: 30_000, pdTimeoutMs: 30_000 });
  return {
    client,
    prefix: `t${Date.now().toString(36)}/`,
    close: async () => {
      await client.close();
      await playground?.close();
    },
  };
}
