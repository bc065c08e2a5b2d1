// SPDX-License-Identifier: Apache-2.0
// Finds where the bare programs send their requests. They have no region cache, so one region must hold all keys.

import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../mod.ts";
import { contains } from "../../src/bytes/key_range.ts";
import { encodeRegionContext } from "../../src/rpc/commands/context.ts";
import { benchKeys } from "../harness/load.ts";

/** PD learns of a changed region from its next heartbeat. */
export const RETRY_MS = 200;
export const MAX_RETRIES = 50;

export interface BareTarget {
  /** The address of the region's leader. */
  readonly store: string;
  /** The encoded context of its requests. */
  readonly context: Uint8Array;
  readonly clusterId: bigint;
  /** Asks PD again. A new cluster splits its first region during its first seconds. */
  readonly relocate?: (() => Promise<BareTarget>) | undefined;
}

/** Asks PD for the region of the benchmark's keys, in the stub or in a cluster with API V1. */
export async function locateBareTarget(address: string): Promise<BareTarget> {
  const keys = benchKeys();
  const [first, last] = [keys[0] as Uint8Array, keys.at(-1) as Uint8Array];
  const client = await connect(address, { dataMode: "mixed" });
  try {
    const { pd } = client;
    let region = await pd.region(first);
    for (let retries = 0; region?.leader === undefined && retries < MAX_RETRIES; retries++) {
      await sleep(RETRY_MS);
      region = await pd.region(first);
    }
    const store = region?.leader && await pd.store(region.leader.storeId);
    if (region?.leader === undefined || store === undefined || !contains(region, last)) {
      throw new Error("Cannot run the bare program: expected all keys in one region with a leader");
    }
    const { id: regionId, confVer, version, leader: peer } = region;
    const context = encodeRegionContext({ regionId, confVer, version, peer, apiVersion: 0, keyspaceId: 0 });
    return {
      store: store.address,
      context,
      clusterId: pd.clusterId,
      relocate: () => locateBareTarget(address),
    };
  } finally {
    await client.close();
  }
}
