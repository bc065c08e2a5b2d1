// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { pdSetup } from "../../helpers/scripted_pd.ts";

test("[PD-003] connect() accepts tsoBatchWaitMs", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock });
  const batches: number[] = [];
  const client = await clock.run(connect(cluster, {
    tsoBatchWaitMs: 5,
    observe: (event) => event.type === "timestamps" && batches.push(event.waitsMs.length),
  }));
  const first = client.pd.timestamp();
  await clock.advance(4);
  await clock.run(Promise.all([first, client.pd.timestamp()]));
  assert.deepEqual(batches, [2]);
  await clock.run(client.close());
});

test("[PD-003] updateOptions() changes TSO batching and leaves unspecified options unchanged", async () => {
  const { clock, network, cluster, pd } = await pdSetup();
  await clock.run(pd.timestamp());
  /** Returns the batch sizes for four callers, 1 ms apart, while PD does not respond. */
  const batches = async (): Promise<number[]> => {
    const startIndex = cluster.tsoCounts.length;
    network.setLink("pd-1:2379", "silent");
    const pendingTimestamps = [];
    for (let i = 0; i < 4; i++) {
      pendingTimestamps.push(pd.timestamp());
      await clock.advance(1);
    }
    network.setLink("pd-1:2379", "up");
    await clock.run(Promise.all(pendingTimestamps));
    return cluster.tsoCounts.slice(startIndex);
  };
  assert.deepEqual(await batches(), [1, 3]);
  pd.updateOptions({ tsoConcurrency: 3 });
  assert.deepEqual(await batches(), [1, 1, 1, 1]);
  pd.updateOptions({ tsoBatchWaitMs: 10 });
  assert.deepEqual(await batches(), [4]);
  pd.updateOptions({ tsoBatchWaitMs: 0, tsoConcurrency: undefined });
  assert.deepEqual(await batches(), [1, 1, 1, 1]);

  assert.throws(() => pd.updateOptions({ tsoConcurrency: 1, tsoBatchWaitMs: 11 }), RangeError);
  assert.throws(() => pd.updateOptions({ pdTimeoutMs: 1 } as never), /unknown option "pdTimeoutMs"/);
  assert.deepEqual(await batches(), [1, 1, 1, 1], "a rejected update changes nothing");
  await pd.close();
});

test("[PD-003] updateOptions() enables and disables follower handling of TSO requests and region lookups", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock, pdMembers: 3 });
  // A random value of 0 selects the first follower.
  const client = await clock.run(connect(cluster, { environment: { clock, random: { next: () => 0 } } }));
  const followers = cluster.members().map(({ name }) => name).filter((name) => name !== cluster.pdLeader);
  let lastTs = 0n;
  const servedByFollowers = async (): Promise<boolean[]> => {
    cluster.calls.clear();
    const { ts } = await clock.run(client.snapshot());
    assert.ok(ts > lastTs);
    lastTs = ts;
    await clock.run(client.pd.region("k"));
    return ["Tso", "GetRegion"].map((call) => followers.some((name) => cluster.calls.get(call, name) > 0));
  };
  assert.deepEqual(await servedByFollowers(), [false, false]);
  client.pd.updateOptions({ tsoFollowerProxy: true });
  assert.deepEqual(await servedByFollowers(), [true, false]);
  client.pd.updateOptions({ tsoFollowerProxy: false, allowFollowers: true });
  assert.deepEqual(await servedByFollowers(), [false, true]);
  await clock.run(client.close());
});
