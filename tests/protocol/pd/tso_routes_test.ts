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
  let last = 0n;
  const takeAll = async (): Promise<number[]> => {
    cluster.calls.clear();
    for (const pd of clients) {
      const ts = await clock.run(pd.timestamp());
      assert.ok(ts > last);
      last = ts;
    }
    return names.map((name) => cluster.calls.get("Tso", name));
  };
  const first = await takeAll();
  assert.ok(first.every((count) => count > 0), String(first));
  assert.deepEqual(await takeAll(), first, "each stays with its member");

  const follower = names.find((name) => name !== cluster.pdLeader) ?? "";
  await cluster.stopPd(follower);
  await takeAll();
  assert.equal((await takeAll())[names.indexOf(follower)], 0);
  await cluster.startPd(follower);
  await cluster.movePdLeader(follower);
  await takeAll();
  await cluster.stopPd(follower);
  await takeAll();
  for (const pd of clients) await clock.run(pd.close());
  await cluster.close();
});
