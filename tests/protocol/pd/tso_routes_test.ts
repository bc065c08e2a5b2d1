// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Pd } from "../../../src/pd/mod.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { SeededRandom } from "../../../src/testing/mod.ts";

test("[PD-038] [PD-002] tsoFollowerProxy spreads clients over all members and fails over when one stops", async () => {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock, pdMembers: 3 });
  const { transport, pd: addresses } = cluster.connectOptions();
  const clients = await clock.run(Promise.all(Array.from({ length: 12 }, (_, seed) =>
    Pd.connect(addresses, {
      transport,
      environment: { clock, random: new SeededRandom(seed + 1) },
      tsoFollowerProxy: true,
    }))));
  const names = cluster.members().map(({ name }) => name);
  let lastTs = 0n;
  const fetchFromAllClients = async (): Promise<number[]> => {
    cluster.calls.clear();
    for (const pd of clients) {
      const ts = await clock.run(pd.timestamp());
      assert.ok(ts > lastTs);
      lastTs = ts;
    }
    return names.map((name) => cluster.calls.get("Tso", name));
  };
  const first = await fetchFromAllClients();
  assert.ok(first.every((count) => count > 0), String(first));
  assert.deepEqual(await fetchFromAllClients(), first, "each stays with its member");

  const follower = names.find((name) => name !== cluster.pdLeader) ?? "";
  await cluster.stopPd(follower);
  await fetchFromAllClients();
  assert.equal((await fetchFromAllClients())[names.indexOf(follower)], 0);
  await cluster.startPd(follower);
  await cluster.transferPdLeader(follower);
  await fetchFromAllClients();
  await cluster.stopPd(follower);
  await fetchFromAllClients();
  for (const pd of clients) await clock.run(pd.close());
  await cluster.close();
});
