// SPDX-License-Identifier: Apache-2.0
// Runs inside Jest and Vitest; see ../fake_timers_test.ts.

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { promisify } from "node:util";
import { type Client, codec, connect } from "../../../mod.ts";
import { defineSessionStore } from "../../../src/adapters/express_session.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import { openKv } from "../../../src/kv/mod.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";

/** `jest` or `vi`. */
interface Timers {
  useFakeTimers(): void;
  useRealTimers(): void;
  advanceTimersByTime(ms: number): void;
  setSystemTime(ms: number): void;
  getTimerCount(): number;
}

export function register(
  test: (name: string, body: () => Promise<void>, timeoutMs: number) => void,
  timers: Timers,
): void {
  function withFakeTimers(
    name: string,
    body: (client: Client, cluster: Playground) => Promise<void>,
    apiVersion: "v1" | "v2" = "v2",
  ): void {
    test(name, async () => {
      timers.useFakeTimers();
      const cluster = await Playground.start({ apiVersion });
      const client = await connect(cluster, { timeoutMs: TIMEOUT_MS });
      try {
        await body(client, cluster);
      } finally {
        await client.close();
        await cluster.close();
        timers.useRealTimers();
      }
    }, TIMEOUT_MS);
  }

  withFakeTimers("calls complete before and after time advances, and leave no fake timer", async (client) => {
    for (const count of [1n, 2n]) {
      assert.equal(await client.raw.atomic().sub("", COUNTERS).increment("n"), count);
      assert.equal(await client.transaction((txn) => txn.sub("", COUNTERS).increment("n")), count);
      assert.equal(timers.getTimerCount(), 0);
      timers.advanceTimersByTime(1_000);
    }
  });

  withFakeTimers("retries back off, and timeouts fire", async (client, cluster) => {
    cluster.faults.add({ method: "KvPrewrite", times: 2 }, fault.regionNotFound());
    const counts = [1, 2, 3].map(() => client.transaction((txn) => txn.sub("", COUNTERS).increment("n")));
    assert.equal((await Promise.all(counts)).sort().join(), "1,2,3");
    cluster.faults.add({ method: "RawGet" }, fault.dropRequest());
    await assert.rejects(client.raw.get("a", { timeoutMs: 20 }), { kind: "timeout" });
  });

  withFakeTimers("TTLs follow the fake date", async (client) => {
    const expiringCodes = defineExpiring({ prefix: "code/", key: codec.utf8, value: codec.utf8 });
    await client.raw.put("a", "1", { ttlSeconds: 60 });
    await client.transaction((txn) => expiringCodes.in(txn).put("a", "1", { ttlMs: 60_000 }));
    for (const isAlive of [true, false]) {
      timers.advanceTimersByTime(40_000);
      assert.equal(await client.raw.has("a"), isAlive);
      assert.equal(await expiringCodes.get(client, "a") === "1", isAlive);
    }
  });

  for (const apiVersion of ["v1", "v2"] as const) {
    withFakeTimers(`watch() and pipelined transactions make progress (${apiVersion})`, async (client) => {
      for await (const { entries } of client.watch(["a"])) {
        if (entries.has("a")) break;
        await client.transaction((txn) => txn.put("a", "1"), { pipelined: { flushBytes: 1 } });
        // In API V2 the resolved timestamp trails the cluster's time, which is the fake date.
        if (apiVersion === "v2") timers.advanceTimersByTime(5_000);
      }
    }, apiVersion);
  }

  withFakeTimers("the session store calls back", async (client) => {
    const store = new (defineSessionStore({ Store: EventEmitter }))(client, { sweepEveryMs: 0 });
    assert.equal(await promisify(store.get.bind(store))("sid"), null);
  });

  withFakeTimers("a ManualClock runs", async () => {
    const clock = new ManualClock(0);
    await clock.run(new Promise<void>((resolve) => clock.timer(5, resolve)));
    assert.equal(clock.now(), 5);
  });

  withFakeTimers("fake dates are stored as dates, also after the fake timers are removed", async (client) => {
    timers.setSystemTime(1_000);
    const dates = [new Date()];
    timers.useRealTimers();
    // In Vitest, setSystemTime() without fake timers installs another Date class. Jest requires fake timers
    // for it.
    if (!("stubGlobal" in timers)) timers.useFakeTimers();
    timers.setSystemTime(1_000);
    dates.push(new Date());
    const { encode, decode } = codec.structured<Date[]>();
    const kv = await openKv(client);
    for (let run = 0; run < 2; run++) {
      assert.equal(decode(encode(dates)).map(Number).join(), "1000,1000");
      await kv.set(["dates"], dates);
      assert.equal((await kv.get<Date[]>(["dates"])).value?.map(Number).join(), "1000,1000");
      timers.useRealTimers();
    }
    assert.throws(() => encode([new (class Birthday extends Date {})()]), TypeError);
    await kv.close();
  });

  withFakeTimers("calls complete over sockets", async () => {
    const cluster = await Playground.start({ ports: {} });
    const client = await connect(cluster.pdAddresses);
    assert.equal(await client.transaction((txn) => txn.sub("", COUNTERS).increment("n")), 1n);
    await client.close();
    await cluster.close();
  });
}

const COUNTERS = { value: codec.int64 };
const TIMEOUT_MS = 30_000;
