// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/client/connect.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { ManualClock } from "../../../src/testing/mod.ts";

test("[REG-033] TiFlash stores receive no replica reads, and no writes while the region has no leader", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock, seed: 1, stores: 3, dataMode: "txn" });
  const tiflashStoreId = await cluster.addStore({ isEmpty: true });
  cluster.labelStore(tiflashStoreId, { engine: "tiflash" });
  const { id } = cluster.regionOf("k");
  await cluster.addPeer(id, tiflashStoreId, "learner");
  const tiflashRule = cluster.faults.add({ storeId: tiflashStoreId }, fault.grpcStatus(GRPC.UNIMPLEMENTED));
  const client = await clock.run(connect(cluster));
  await clock.run(client.transaction((txn) => txn.put("k", "1")));
  await clock.advance(3_000);
  for (const replicaRead of ["mixed", "follower", "learner", "prefer-leader"] as const) {
    for (let round = 0; round < 20; round++) {
      const snapshot = await clock.run(client.snapshot({ replicaRead }));
      assert.notEqual(await clock.run(snapshot.get("k")), undefined);
    }
  }
  const staleSnapshot = await clock.run(client.snapshot({ staleMs: 1_000 }));
  for (let round = 0; round < 20; round++) await clock.run(staleSnapshot.batchGet(["k", String(round)]));
  await cluster.dropLeader(id);
  const writePromise = client.transaction((txn) => txn.put("k", "2"));
  writePromise.catch(() => {});
  await clock.advance(500);
  await cluster.transferLeader(id);
  await clock.run(writePromise);
  assert.equal(tiflashRule.hits, 0);
  await clock.run(client.close());
});
