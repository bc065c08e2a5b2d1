// SPDX-License-Identifier: Apache-2.0
// Read-only transactions on a store whose writes are overloaded while its reads stay fast. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import { Draw } from "../../admission/scene.ts";
import { addQueue } from "../../helpers/method_queue.ts";
import { type CallRecord, countOutcomes, goodput, offerLoad } from "../../helpers/offered_load.ts";
import { startVirtualCluster, type VirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
const WRITES_PER_SECOND = 100;
/** The overload begins after a usual load. */
const [FROM, TO] = [3, 11];

type Call = (client: Client, key: string, sleep: VirtualCluster["sleep"]) => Promise<unknown>;

/** The rates are multiples of the store's capacity for writes, before and during the overload. */
type Stream = readonly [call: Call, before: number, during: number];

const read: Call = (client, key) => client.transaction((txn) => txn.get(key));
const write: Call = (client, key) => client.transaction((txn) => txn.put(key, "value"));
const update: Call = (client, key) =>
  client.transaction(async (txn) => txn.put(key, await txn.get(key) ?? "value"));
const lock: Call = (client, key) =>
  client.transaction(async (txn) => txn.put(key, await txn.getForUpdate(key) ?? "value"), {
    mode: "pessimistic",
  });
const readManually: Call = async (client, key) => {
  await using txn = await client.begin();
  return await txn.get(key);
};
const updateManually: Call = async (client, key) => {
  await using txn = await client.begin();
  txn.put(key, await txn.get(key) ?? "value");
  await txn.commit();
};
const updateSlowly: Call = (client, key, sleep) =>
  client.transaction(async (txn) => {
    await txn.get(key);
    await sleep(100);
    txn.put(key, "value");
  });

interface Store {
  /** Its capacity for requests of any kind, as a multiple of that for writes. */
  readonly requests?: number;
  /** The methods that wait in the queue of the writes. */
  readonly method?: readonly string[];
  /** That of its clients. By default, it is drawn. */
  readonly timeoutMs?: number;
}

/** Returns the calls that each stream starts during the overload. */
async function offer(
  draw: Draw,
  streams: readonly Stream[],
  { requests = 100, method = ["KvPrewrite"], timeoutMs = draw.log(600, 1_800) }: Store = {},
): Promise<CallRecord[][]> {
  await using fixture = await startVirtualCluster({
    stores: 1,
    storeCapacity: { serviceMs: 2_000 / (requests * WRITES_PER_SECOND), concurrency: 2 },
  }, { timeoutMs });
  addQueue(fixture, { method, perSecond: WRITES_PER_SECOND });
  return await fixture.clock.run(Promise.all(streams.map(async ([call, before, during], stream) => {
    const records = await offerLoad(
      fixture,
      [[before * WRITES_PER_SECOND, FROM], [during * WRITES_PER_SECOND, TO - FROM]],
      (index) => call(fixture.client, `${stream}/${index}`, fixture.sleep),
    );
    return records.filter(({ startedAt }) => startedAt >= FROM * 1_000);
  })));
}

function shareOf(outcome: string, records: readonly CallRecord[]): number {
  return (countOutcomes(records)[outcome] ?? 0) / records.length;
}

/** The writes that succeed in the second half of the overload, as a part of the capacity. */
function writeGoodput(records: readonly CallRecord[]): number {
  return goodput(records, (FROM + TO) / 2, TO) / WRITES_PER_SECOND;
}

for (let seed = 1; seed <= 12; seed++) {
  test(`read-only transactions succeed while the writes are overloaded (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const readers = draw.log(0.3, 4);
    const [reads = [], writes = []] = await offer(draw, [
      [seed % 3 === 0 ? readManually : read, readers, readers],
      [draw.pick([write, update, lock]), 0.3, draw.log(2, 5)],
    ]);
    assert.ok(shareOf("ok", reads) >= 0.98, JSON.stringify(countOutcomes(reads)));
    assert.ok(writeGoodput(writes) >= 0.8, `goodput is ${writeGoodput(writes)}`);
    assert.ok(shareOf("undetermined", writes) < 0.001, JSON.stringify(countOutcomes(writes)));
  });
}

const RIVALS: Record<string, readonly [Call, Call]> = {
  "updates and blind writes": [update, write],
  "manual updates and blind writes": [updateManually, write],
  "manual and other updates": [updateManually, update],
  "slow and fast updates": [updateSlowly, update],
};

for (let seed = 1; seed <= 4; seed++) {
  for (const [name, calls] of Object.entries(RIVALS)) {
    test(`${name} share a store beside read-only transactions (seed ${seed})`, SLOW, async () => {
      const draw = new Draw(seed);
      const rate = draw.log(1.5, 3);
      const [, ...writers] = await offer(draw, [
        [read, 1, 1],
        ...calls.map((call): Stream => [call, 0.2, rate * draw.between(0.8, 1.2)]),
      ]);
      const shares = writers.map(writeGoodput);
      assert.ok(Math.min(...shares) >= 0.15, `${shares}`);
    });
  }

  // A write quota of TiKV also delays its lock requests.
  test(`read-only transactions succeed while lock requests queue too (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const [reads = []] = await offer(draw, [[read, 1, 1], [lock, 0.15, draw.log(1, 2.5)]], {
      method: ["KvPrewrite", "KvPessimisticLock"],
    });
    assert.ok(shareOf("ok", reads) >= 0.98, JSON.stringify(countOutcomes(reads)));
  });

  test(
    `the reads of rejected updates do not take the store from the writes (seed ${seed})`,
    SLOW,
    async () => {
      const draw = new Draw(seed);
      const [, writes = []] = await offer(draw, [[read, 0.5, 0.5], [update, 0.3, 10]], {
        requests: draw.log(5, 9),
      });
      assert.ok(writeGoodput(writes) >= 0.8, `goodput is ${writeGoodput(writes)}`);
    },
  );
}

test("if every transaction writes, most of the excess does not run its callback", SLOW, async () => {
  let callbacks = 0;
  const counted: Call = (client, key) =>
    client.transaction(async (txn) => {
      callbacks++;
      txn.put(key, await txn.get(key) ?? "value");
    });
  const [writes = []] = await offer(new Draw(1), [[counted, 0, 8]]);
  assert.ok(callbacks < writes.length / 2, `${callbacks} callbacks for ${writes.length} calls`);
});

test("the excess stops running its callback once no transaction only reads", SLOW, async () => {
  const called = new Set<string>();
  const counted: Call = (client, key) =>
    client.transaction(async (txn) => {
      called.add(key);
      txn.put(key, await txn.get(key) ?? "value");
    });
  // Eight budgets end in the first half of the overload.
  const [writes = []] = await offer(new Draw(1), [[counted, 0.3, 8], [read, 1, 0]], { timeoutMs: 500 });
  const calledShare = (from: number, to: number): number => {
    const calls = writes.filter(({ startedAt }) => startedAt >= from * 1_000 && startedAt < to * 1_000);
    return calls.filter(({ index }) => called.has(`0/${index}`)).length / calls.length;
  };
  const [early, late] = [calledShare(FROM + 1, FROM + 2), calledShare(TO - 3, TO)];
  assert.ok(early > 2 / 3 && late < 1 / 3, `${early} at first, and ${late} at the end`);
});
