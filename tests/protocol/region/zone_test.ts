// SPDX-License-Identifier: Apache-2.0
// Zone-aware replica selection and cross-zone traffic accounting.

import assert from "node:assert/strict";
import test from "node:test";
import {
  type Client,
  type ClientEvent,
  type ClientOptions,
  connect,
  ReadDetails,
  TransactionDetails,
} from "../../../mod.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { closedAddress } from "../../helpers/network_faults.ts";

interface Fixture {
  readonly client: Client;
  readonly clock: ManualClock;
  /** Requests to stores. */
  readonly sent: Extract<ClientEvent, { type: "rpc" }>[];
}

/** Starts stores in zones `a`, `b` and `c`, with the leader in `a`. */
async function withZones(options: ClientOptions, body: (fixture: Fixture) => Promise<void>): Promise<void> {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ stores: 3, clock });
  for (const [index, { id }] of cluster.stores().entries()) {
    cluster.labelStore(id, { zone: ["a", "b", "c"][index] ?? "" });
  }
  const sent: Fixture["sent"] = [];
  const observe = (event: ClientEvent) => event.type === "rpc" && event.peer === "store" && sent.push(event);
  const client = await clock.run(connect(cluster, { ...options, observe }));
  try {
    await body({ client, clock, sent });
  } finally {
    await clock.run(client.close());
  }
}

const value = new Uint8Array(1_000);

test("[CFG-033] [REG-060] closest-replica reads stay in the zone, and leader reads count as cross-zone traffic", async () => {
  await withZones({ zone: "b" }, async ({ client, clock, sent }) => {
    await clock.run(client.transaction((txn) => txn.put("key", value)));
    sent.length = 0;
    const localDetails = new ReadDetails();
    const snapshot = await clock.run(client.snapshot({ replicaRead: "closest", details: localDetails }));
    assert.equal((await clock.run(snapshot.get("key")))?.length, 1_000);
    assert.deepEqual(sent.map(({ storeId, isSameZone }) => [storeId, isSameZone]), [[2n, true]]);
    assert.ok(localDetails.traffic.receivedBytes > 1_000 && localDetails.traffic.receivedBytes < 1_200);
    assert.ok(localDetails.traffic.sentBytes > 20 && localDetails.traffic.sentBytes < 200);
    assert.deepEqual([localDetails.traffic.otherZoneReceivedBytes, localDetails.traffic.otherZoneSentBytes], [
      0,
      0,
    ]);

    const crossZoneDetails = new ReadDetails();
    const leaderSnapshot = await clock.run(client.snapshot({ details: crossZoneDetails }));
    await clock.run(leaderSnapshot.get("key"));
    assert.equal(sent.at(-1)?.isSameZone, false);
    const { receivedBytes, sentBytes, otherZoneReceivedBytes, otherZoneSentBytes } = crossZoneDetails.traffic;
    assert.ok(receivedBytes > 1_000);
    assert.deepEqual([otherZoneReceivedBytes, otherZoneSentBytes], [receivedBytes, sentBytes]);
    localDetails.merge(crossZoneDetails);
    assert.equal(localDetails.traffic.otherZoneSentBytes, sentBytes);
    assert.deepEqual(JSON.parse(JSON.stringify(localDetails)).traffic, localDetails.traffic);
  });
});

test("[OBS-060] TransactionDetails counts write and read traffic separately", async () => {
  await withZones({ labels: { zone: "a" } }, async ({ client, clock }) => {
    const details = new TransactionDetails();
    await clock.run(client.transaction(async (txn) => {
      await txn.get("other");
      txn.put("key", value);
    }, { details }));
    assert.ok(details.traffic.sentBytes > 1_000 && details.traffic.sentBytes < 1_300);
    assert.ok(details.traffic.receivedBytes < 200);
    assert.equal(details.traffic.otherZoneSentBytes, 0);
    assert.ok(details.reads.traffic.sentBytes > 20 && details.reads.traffic.sentBytes < 200);
  });
});

test("[REG-060] no traffic counts as cross-zone if the client has no zone", async () => {
  await withZones({}, async ({ client, clock }) => {
    const details = new ReadDetails();
    const snapshot = await clock.run(client.snapshot({ details }));
    await clock.run(snapshot.get("key"));
    assert.ok(details.traffic.sentBytes > 0);
    assert.equal(details.traffic.otherZoneSentBytes, 0);
  });
});

test("[CFG-033] an invalid zone, or one that conflicts with labels.zone, is rejected", async () => {
  const unusedAddress = await closedAddress();
  const rejects = (options: object, kind: typeof TypeError | typeof RangeError): Promise<void> =>
    assert.rejects(connect(unusedAddress, options), kind);
  await rejects({ zone: "" }, RangeError);
  await rejects({ zone: 1 }, TypeError);
  await rejects({ zone: "a", labels: { zone: "b" } }, TypeError);
});
