// SPDX-License-Identifier: Apache-2.0

import { connect } from "../../mod.ts";
import type { Playground } from "../../src/playground/mod.ts";

/** Commits a transaction whose second key stays locked, because its client vanishes. */
export async function leaveLock(
  cluster: Playground,
  [first, second]: readonly [first: string, second: string],
): Promise<void> {
  // In one region both would be committed by one request.
  await cluster.split(second);
  let isCommitted = false;
  // Not by a fault of the cluster: a request that is on its way when the fault ends would be carried out.
  const client = await connect(cluster, {
    dataMode: "txn",
    interceptors: [async (call, next) => {
      if (isCommitted) throw new Error("The client has vanished");
      const reply = await next(call);
      isCommitted ||= call.method === "KvCommit";
      return reply;
    }],
  });
  await client.transaction((txn) => [first, second].forEach((key) => txn.put(key, "1")), { commit: "2pc" });
  await client.close();
}
