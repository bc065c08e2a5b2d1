// SPDX-License-Identifier: Apache-2.0

import { connect } from "../../mod.ts";
import type { Playground } from "../../src/playground/mod.ts";

/** Simulates a client that crashes after committing the primary, leaving the secondary locked. */
export async function leaveLock(
  cluster: Playground,
  [first, second]: readonly [first: string, second: string],
): Promise<void> {
  // In a single region, one Commit request would cover both keys.
  await cluster.split(second);
  let isCommitted = false;
  // Use an interceptor: with a cluster fault, a request still in flight when the fault is removed would be
  // applied.
  const client = await connect(cluster, {
    dataMode: "txn",
    interceptors: [async (call, next) => {
      if (isCommitted) throw new Error("The client has crashed");
      const response = await next(call);
      isCommitted ||= call.method === "KvCommit";
      return response;
    }],
  });
  await client.transaction((txn) => [first, second].forEach((key) => txn.put(key, "1")), { commit: "2pc" });
  await client.close();
}
