// SPDX-License-Identifier: Apache-2.0
// The client on which suites of others run: of a cluster that TIKV_PD_ADDRS names, or of one of their own.

import process from "node:process";
import { type Client, connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import type { Capability } from "../contract/backend.ts";
import { SERVER_PROFILES } from "../contract/server_profiles.ts";
import { commitInTwoPhases } from "../helpers/two_phases.ts";

/** What a suite runs on. */
export interface SuiteCluster {
  readonly client: Client;
  /** What the keys of the suite begin with, so that it finds a cluster that stays as good as empty. */
  readonly prefix: string;
  close(): Promise<void>;
}

const {
  TIKV_PD_ADDRS: addresses = "",
  TIKV_API_VERSION: version,
  TIKV_SERVER_PROFILE: profile = "",
} = process.env;

/** Why the cluster cannot do something; false if it can. `TIKV_SERVER_PROFILE` says what kind of servers it has. */
export function lacks(what: Capability): string | false {
  const reason = addresses === "" ? undefined : SERVER_PROFILES[profile]?.[what];
  return reason !== undefined && `the cluster lacks "${what}": ${reason}`;
}

/** Finds the cluster, or starts one. */
export async function openCluster(): Promise<SuiteCluster> {
  const own = addresses === "" ? await Playground.start() : undefined;
  const client = own === undefined
    ? await connect(
      addresses.split(","),
      version === "2" || version === "v2" ? { apiVersion: 2 } : { dataMode: "txn" },
    )
    : await connect(own, { timeoutMs: 60_000, attemptTimeoutMs: 30_000, pdTimeoutMs: 30_000 });
  if (lacks("memory-locks") !== false) commitInTwoPhases(client);
  return {
    client,
    prefix: `t${Date.now().toString(36)}/`,
    close: async () => {
      await client.close();
      await own?.close();
    },
  };
}
