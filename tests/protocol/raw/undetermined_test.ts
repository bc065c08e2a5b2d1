// SPDX-License-Identifier: Apache-2.0
// Raw writes whose response is lost or leaves their outcome unknown.

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import type { Client } from "../../../src/client/client.ts";
import * as codec from "../../../src/codec/mod.ts";
import { UndeterminedError } from "../../../src/errors.ts";
import { fault } from "../../../src/playground/mod.ts";
import type { CallOptions } from "../../../src/types.ts";
import { abortReasons, hasKind, rejectsKind } from "../../helpers/error_kind.ts";
import { startVirtualCluster, type VirtualCluster } from "../../helpers/virtual_cluster.ts";

async function read({ clock, client }: VirtualCluster, key: string): Promise<string | undefined> {
  const value = await clock.run(client.raw.get(key));
  return value === undefined ? undefined : utf8Decode(value);
}

async function failureOf(promise: Promise<unknown>): Promise<unknown> {
  return await promise.then(
    (value) => assert.fail(`expected a rejection, got ${value}`),
    (error: unknown) => error,
  );
}

/** Each raw write, by its RPC. */
const WRITES: Readonly<Record<string, (client: Client, options?: CallOptions) => Promise<unknown>>> = {
  RawPut: ({ raw }, options) => raw.put("k", "v", options),
  RawDelete: ({ raw }, options) => raw.delete("k", options),
  RawBatchPut: ({ raw }, options) => raw.batchPut([["k", "v"], ["l", "v"]], options),
  RawBatchDelete: ({ raw }, options) => raw.batchDelete(["k", "l"], options),
  RawDeleteRange: ({ raw }, options) => raw.deleteRange({}, options),
  RawCompareAndSwap: ({ raw }, options) => raw.atomic().putIfAbsent("k", "v", options),
};

for (const [method, write] of Object.entries(WRITES)) {
  test(`aborting an in-flight ${method} is undetermined for any abort reason`, async () => {
    await using fixture = await startVirtualCluster();
    for (const reason of abortReasons()) {
      const controller = new AbortController();
      const rule = fixture.cluster.faults.add({ method }, fault.dropResponse());
      const writeError = failureOf(write(fixture.client, { signal: controller.signal }));
      await fixture.clock.advance(10);
      controller.abort(reason);
      const failure = await fixture.clock.run(writeError);
      assert.ok(failure instanceof UndeterminedError && failure !== reason, String(failure));
      assert.equal(failure.cause, reason);
      rule.remove();
    }
  });
}

/** Region errors that TiKV can also return after it has proposed a write. */
const AMBIGUOUS_ERRORS = { staleCommand: fault.staleCommand, regionNotFound: fault.regionNotFound } as const;

for (const [name, regionError] of Object.entries(AMBIGUOUS_ERRORS)) {
  test(`an applied compare-and-swap is undetermined, not swapped: false, after an ambiguous region error (${name})`, async () => {
    await using fixture = await startVirtualCluster();
    const { client, cluster } = fixture;
    cluster.faults.add({ method: "RawCompareAndSwap", times: 1 }, regionError({ isExecuted: true }));
    await rejectsKind(fixture.clock.run(client.raw.atomic().putIfAbsent("k", "mine")), "undetermined");
    assert.equal(await read(fixture, "k"), "mine");
  });

  test(`a contended compare-and-swap counter includes every acknowledged increment (${name})`, async () => {
    await using fixture = await startVirtualCluster();
    const { client, cluster } = fixture;
    const counter = client.raw.sub("n/", { key: codec.utf8, value: codec.uint64 }).atomic();
    cluster.faults.add({ method: "RawCompareAndSwap", probability: 0.3 }, regionError({ isExecuted: true }));
    let acknowledgedCount = 0n;
    let undeterminedCount = 0n;
    await fixture.clock.run(Promise.all(Array.from({ length: 8 }, async () => {
      for (let round = 0; round < 20; round++) {
        const before = await counter.get("k");
        try {
          const swap = { expect: before ?? null, value: (before ?? 0n) + 1n };
          if ((await counter.compareAndSwap("k", swap)).swapped) acknowledgedCount++;
        } catch (error) {
          hasKind("undetermined")(error);
          undeterminedCount++;
        }
      }
    })));
    const value = await fixture.clock.run(counter.get("k")) ?? 0n;
    assert.ok(
      undeterminedCount > 0n && acknowledgedCount <= value && value <= acknowledgedCount + undeterminedCount,
      `${acknowledgedCount} ${undeterminedCount} ${value}`,
    );
  });

  test(`an idempotent write is retried after an ambiguous region error (${name})`, async () => {
    await using fixture = await startVirtualCluster();
    for (const [method, write] of Object.entries(WRITES)) {
      if (method === "RawCompareAndSwap") continue;
      for (const isExecuted of [true, false]) {
        const rule = fixture.cluster.faults.add({ method, times: 1 }, regionError({ isExecuted }));
        await fixture.clock.run(write(fixture.client));
        assert.equal(rule.hits, 1);
      }
    }
  });

  test(`an idempotent write is undetermined if ambiguous region errors persist (${name})`, async () => {
    await using fixture = await startVirtualCluster();
    fixture.cluster.faults.add({ method: "RawPut" }, regionError({ isExecuted: true }));
    await rejectsKind(
      fixture.clock.run(fixture.client.raw.put("k", "v", { timeoutMs: 1_000 })),
      "undetermined",
    );
  });
}

test("a compare-and-swap whose response is lost is not retried, even if the old value is restored", async () => {
  await using fixture = await startVirtualCluster();
  const { client, clock, cluster } = fixture;
  const raw = client.raw.atomic();
  await fixture.clock.run(raw.putIfAbsent("k", "old"));
  cluster.faults.add({ method: "RawCompareAndSwap", times: 1 }, fault.dropResponse());
  const swapError = failureOf(raw.compareAndSwap("k", { expect: "old", value: "new" }));
  await clock.advance(10);
  assert.equal(
    (await fixture.clock.run(raw.compareAndSwap("k", { expect: "new", value: "old" }))).swapped,
    true,
  );
  assert.ok(await fixture.clock.run(swapError) instanceof UndeterminedError);
  assert.equal(await read(fixture, "k"), "old");
});

test("a compare-and-swap succeeds after an earlier split, merge or peer removal", async () => {
  const errors = new Set<string>();
  await using fixture = await startVirtualCluster({}, {
    observe: (event) => {
      if (event.type === "retry") errors.add(event.reason);
    },
  });
  const { cluster } = fixture;
  const raw = fixture.client.raw.atomic();
  const regionChanges: readonly (() => Promise<unknown>)[] = [
    () => cluster.split("m"),
    () => cluster.merge("m"),
    () => cluster.split("c"),
    () => cluster.merge("c"),
    async () => {
      const { id, leader } = cluster.regionOf("k");
      await cluster.addStore();
      await cluster.transferLeader(id);
      await cluster.removePeer(id, leader?.storeId ?? 0n);
    },
  ];
  let before: string | undefined;
  for (const [round, changeRegion] of regionChanges.entries()) {
    await read(fixture, "k");
    await fixture.clock.run(changeRegion());
    const value = String(round);
    const result = await fixture.clock.run(raw.compareAndSwap("k", { expect: before ?? null, value }));
    assert.equal(result.swapped, true);
    await fixture.clock.run(raw.put("other", value));
    before = value;
  }
  assert.ok(errors.has("regionNotFound"), [...errors].join());
});

test("a compare-and-swap is undetermined if RegionNotFound arrives after an election timeout", async () => {
  await using fixture = await startVirtualCluster();
  const { client, cluster } = fixture;
  const match = { method: "RawCompareAndSwap", times: 1 } as const;
  cluster.faults.add(match, fault.delay(2_000));
  const rule = cluster.faults.add(match, fault.regionNotFound());
  await rejectsKind(fixture.clock.run(client.raw.atomic().putIfAbsent("k", "mine")), "undetermined");
  assert.equal(rule.hits, 1);
  assert.equal(await read(fixture, "k"), undefined);
});

test("if its source throws, load() waits for in-flight writes and reports their progress", async () => {
  await using fixture = await startVirtualCluster();
  const { cluster, client } = fixture;
  await fixture.clock.run(client.raw.put("before", "1"));
  cluster.faults.add({ method: "RawBatchPut" }, fault.delay(300));
  const sourceError = new Error("the file is broken");
  async function* lines(): AsyncGenerator<[string, string]> {
    yield ["line/1", "text"];
    await Promise.resolve();
    throw sourceError;
  }
  const progressCounts: number[] = [];
  const loadPromise = client.raw.load(lines(), { onProgress: ({ entries }) => progressCounts.push(entries) });
  assert.equal(await failureOf(fixture.clock.run(loadPromise)), sourceError);
  assert.deepEqual(progressCounts, [1]);
  await fixture.clock.run(client.raw.deletePrefix("line/"));
  await fixture.clock.run(new Promise<void>((resolve) => fixture.clock.timer(1_000, resolve)));
  assert.equal(await read(fixture, "line/1"), undefined);
});
