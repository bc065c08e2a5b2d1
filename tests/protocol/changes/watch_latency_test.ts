// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec } from "../../../mod.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { openKv } from "../../../src/kv/mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { inVirtualTime } from "../../helpers/virtual_cluster.ts";

test("watch() reports each commit immediately, even while another commit in its region is stuck", () =>
  inVirtualTime({}, async ({ client, cluster, clock, sleep }) => {
    const states = client.watch({ prefix: "k/" }, { value: codec.utf8 })[Symbol.asyncIterator]();
    await states.next();
    cluster.faults.add({ method: "KvCommit", times: 1 }, fault.delay(2_500));
    const stalledCommit = client.transaction((txn) => txn.put("other", "1"), { commit: "2pc" });
    await sleep(100);
    // The second write repeats the value but still counts as a change.
    for (const value of ["1", "1", "2"]) {
      const [next, startedAt] = [states.next(), clock.now()];
      await client.transaction((txn) => txn.put("k/a", value));
      const { entries, changed } = (await next).value;
      assert.deepEqual([entries.get("k/a"), changed.map(utf8Decode)], [value, ["k/a"]]);
      assert.ok(clock.now() - startedAt < 50);
    }
    await stalledCommit;
    // The later resolved timestamp events for these commits must not yield them again.
    assert.equal(await Promise.race([states.next(), sleep(5_000)]), undefined);
    await states.return?.();
  }));

test("watch() yields all writes of a transaction even if only one of its regions has reported the commit", () =>
  inVirtualTime({ splitKeys: ["m"] }, async ({ client, cluster, sleep }) => {
    const states = client.watch(["a", "z"])[Symbol.asyncIterator]();
    await states.next();
    await sleep(100);
    cluster.faults.add({ method: "KvCommit", times: 1 }, fault.delay(500));
    await client.transaction((txn) => ["a", "z"].forEach((key) => txn.put(key, "1")), { commit: "async" });
    assert.deepEqual((await states.next()).value.changed.map(utf8Decode), ["a", "z"]);
    await states.return?.();
  }));

test("watch() waits for the resolved timestamp if the read triggered by a commit event fails", () =>
  inVirtualTime({}, async ({ open, cluster, warnings }) => {
    const client = await open({ timeoutMs: 500 });
    const states = client.watch({ prefix: "k/" })[Symbol.asyncIterator]();
    await states.next();
    cluster.faults.add({ method: "KvScan" }, fault.dropRequest());
    await client.transaction((txn) => txn.put("k/a", "1"));
    assert.deepEqual((await states.next()).value.changed.map(utf8Decode), ["k/a"]);
    assert.match(warnings.join(), /watch\(\) failed/);
    await states.return?.();
  }));

test("watch() polls while its feed is stalled and delivers no rows", () =>
  inVirtualTime({}, async ({ client, cluster }) => {
    cluster.setFeedFaults({ busy: 1 });
    const states = client.watch(["a"], { value: codec.utf8 })[Symbol.asyncIterator]();
    await states.next();
    for (const value of ["1", "2"]) {
      await client.transaction((txn) => txn.put("a", value));
      assert.equal((await states.next()).value.entries.get("a"), value);
    }
    await states.return?.();
  }));

for (const [name, count, bytes] of [["entries", 1_001, 1], ["bytes", 3, 400_000]] as const) {
  test(`watch() applies changes from the feed instead of rescanning a range with too many ${name}`, () =>
    inVirtualTime({}, async ({ client, cluster, warnings }) => {
      await client.transaction((txn) => {
        for (let i = 0; i < count; i++) txn.put(`k/${i}`, "x".repeat(bytes));
      });
      const states = client.watch({ prefix: "k/" })[Symbol.asyncIterator]();
      await states.next();
      cluster.faults.add({ method: "KvScan" }, fault.dropRequest());
      await client.transaction((txn) => txn.put("k/new", "1"));
      assert.deepEqual([(await states.next()).value.changed.map(utf8Decode), warnings], [["k/new"], []]);
      await states.return?.();
    }));
}

test("watch() under steady writes still advances its GC barrier", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    const states = client.watch(["a"])[Symbol.asyncIterator]();
    const { ts } = (await states.next()).value;
    for (let i = 0; i < 40; i++) {
      await client.transaction((txn) => txn.put("a", String(i)));
      await sleep(5_000);
      await states.next();
    }
    assert.ok((await client.gc({ keepMs: 0 }, { waitMs: 0 })).safePoint > ts);
    await states.return?.();
  }));

test("kv.watch() reports another client's write immediately", () =>
  inVirtualTime({}, async ({ client, clock, open, sleep }) => {
    const [kv, other] = [await openKv(client), await openKv(await open())];
    const reader = kv.watch([["a"]]).getReader();
    await reader.read();
    await sleep(1_100);
    const [next, startedAt] = [reader.read(), clock.now()];
    await other.set(["a"], 1);
    assert.equal((await next).value?.[0]?.value, 1);
    assert.ok(clock.now() - startedAt < 50);
    await reader.cancel();
    await Promise.all([kv.close(), other.close()]);
  }));

test("watch() yields the restored values if flashback events arrive while a watched region still rejects reads", () =>
  inVirtualTime({ splitKeys: ["k/m"] }, async ({ client, cluster, sleep }) => {
    const put = (value: string): Promise<void> =>
      client.transaction((txn) => ["k/a", "k/z"].forEach((key) => txn.put(key, value)));
    await put("old");
    const { ts } = await client.snapshot();
    await put("new");
    const states = client.watch({ prefix: "k/" }, { value: codec.utf8 })[Symbol.asyncIterator]();
    await states.next();
    await sleep(2_000);
    cluster.faults.add({ method: "KvFlashbackToVersion", times: 1 }, fault.delay(2_000));
    const [state] = await Promise.all([states.next(), client.ranges.flashback({ prefix: "k/" }, { to: ts })]);
    assert.deepEqual([...state.value.entries.values()], ["old", "old"]);
    await states.return?.();
  }));
