// SPDX-License-Identifier: Apache-2.0
// Common mistakes fail with an error message that explains the fix.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Client,
  codec,
  connect,
  logicalOf,
  physicalMsOf,
  type Timestamp,
  timestampOf,
} from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";

const NOW_MS = Date.UTC(2026, 0, 1);

async function withClient(
  body: (client: Client, cluster: Playground) => unknown,
  startMs: number = NOW_MS,
): Promise<void> {
  const clock = new ManualClock(startMs);
  await using cluster = await Playground.start({ clock, stores: 1 });
  await clock.run((async () => {
    await using client = await connect(cluster);
    await body(client, cluster);
  })());
}

type Mistake = readonly [
  what: string,
  make: (client: Client, cluster: Playground) => unknown,
  message: RegExp,
];

const unixMs = BigInt(NOW_MS) as Timestamp;
const UNIX_TIME = /looks like Unix time; convert milliseconds with timestampOf\(\)$/;

const MISTAKES: readonly Mistake[] = [
  [
    "a missing await",
    (client) => client.transaction((txn) => void txn.get("a").catch(() => {})),
    /"txn.get" is still running; await every call first/,
  ],
  [
    'the misspelled option "timeout"',
    (client) => client.raw.get("a", { timeout: 1 } as never),
    /did you mean "timeoutMs"/,
  ],
  ["an object as a value", (client) => client.raw.put("a", {} as never), /codec\.json\(\)/],
  ["a TTL on API V1", (client) => client.raw.put("a", "1", { ttlSeconds: 1 }), /enable-ttl/],
  [
    "a string as a range",
    (client) => client.raw.scan("a" as never).toArray(),
    /expected { prefix } or { start, end }/,
  ],
  ["a read while the stores are down", async (client, cluster) => {
    await cluster.stopStore(1n);
    await client.raw.get("a");
  }, /timed out after \d+ retries: store 1 is unreachable/],
  ["Unix time as ts", (client) => client.snapshot({ ts: unixMs }), UNIX_TIME],
  ["Unix seconds as ts", (client) => client.snapshot({ ts: unixMs / 1_000n as Timestamp }), UNIX_TIME],
  ["Unix time in at()", async (client) => (await client.snapshot()).at(unixMs).get("a"), UNIX_TIME],
  ["Unix time as startTs", (client) => client.begin({ startTs: unixMs }), UNIX_TIME],
  [
    "Unix time as a flashback's target",
    (client) => client.ranges.flashback({ prefix: "a" }, { to: unixMs }),
    UNIX_TIME,
  ],
  ["Unix time as a GC safe point", (client) => client.gc(unixMs), UNIX_TIME],
  ["Unix time as the start of a feed", async (client) => {
    for await (const _ of client.changes({ prefix: "a" }, { since: unixMs })) break;
  }, UNIX_TIME],
  ["a duplicate insert", async (client) => {
    for (const _ of [1, 2]) await client.transaction((txn) => txn.insert("user/ada", "1"));
  }, /^Key <redacted> \(8 bytes\) already exists; set "revealKeys" to show keys in messages$/],
  [
    "swapped bounds of a reverse scan",
    (client) => client.raw.scan({ start: "z", end: "a" }, { reverse: true }).toArray(),
    /^Cannot use the range: start is after end: .*; "reverse" does not swap the bounds$/,
  ],
  [
    "scanForUpdate() without options",
    (client) =>
      client.transaction((txn) => txn.scanForUpdate({}, undefined as never), { mode: "pessimistic" }),
    /requires "limit"/,
  ],
  ["a read after the commit", async (client) => {
    const txn = await client.begin();
    await txn.commit();
    await txn.get("a");
  }, /^Cannot run txn\.get: the transaction was committed$/],
  ["an assertion after the commit", async (client) => {
    const txn = await client.begin();
    await txn.commit();
    txn.assertExists("a");
  }, /^Cannot run assertExists: the transaction was committed$/],
  ["a raw read after transactional use of the client", async (client) => {
    await client.snapshot();
    await client.raw.get("a");
  }, /^Cannot use raw data with this client: [^"]*; to use both, run the cluster with API V2$/],
  [
    "a locking mode in connect()",
    (_, cluster) => connect(cluster, { dataMode: "pessimistic" as never }),
    /pass it to transaction\(\) or begin\(\)/,
  ],
  [
    "a codec factory as a codec",
    (client) => client.raw.sub("a", { value: codec.json as never }),
    /did you mean to call it/,
  ],
];

for (const [description, makeMistake, message] of MISTAKES) {
  test(`${description} fails with an error message that explains the cause`, () =>
    withClient((client, cluster) =>
      assert.rejects(async () => await makeMistake(client, cluster), { message })
    ));
}

test("a timestamp as small as Unix time is valid in a cluster whose clock is near 1970", () =>
  withClient(async (client) => {
    await client.transaction((txn) => txn.put("a", "1"));
    const { ts } = await client.snapshot();
    assert.ok(ts > 1e12 && ts < 2e12);
    assert.equal(await (await client.snapshot({ ts })).has("a"), true);
  }, 6_800_000));

test("timestampOf() accepts the numbers that physicalMsOf() and logicalOf() return", () => {
  const ts = timestampOf(unixMs, 7n);
  assert.equal(timestampOf(physicalMsOf(ts), logicalOf(ts)), ts);
  assert.equal(timestampOf(physicalMsOf(ts), 0n), ts - 7n);
  assert.equal(timestampOf(NOW_MS + 0.5), ts - 7n);
  assert.throws(() => timestampOf(Date.parse("yesterday")), /^RangeError: Cannot use NaN as "physicalMs"/);
});
