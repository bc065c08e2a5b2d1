// SPDX-License-Identifier: Apache-2.0
// Raw writes whose response is lost or leaves their outcome unknown.

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import type { Client } from "../../../src/client/client.ts";
import { connect } from "../../../src/client/connect.ts";
import type { ClientOptions } from "../../../src/config/client_options.ts";
import * as codec from "../../../src/codec/mod.ts";
import { UndeterminedError } from "../../../src/errors.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";
import type { CallOptions } from "../../../src/types.ts";
import { abortReasons } from "../../helpers/abort_reasons.ts";
import { hasKind, rejectsKind } from "../../helpers/error_kind.ts";

/** A client of a three-store cluster, in virtual time. */
class World implements AsyncDisposable {
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly client: Client;

  private constructor(clock: ManualClock, cluster: Playground, client: Client) {
    this.clock = clock;
    this.cluster = cluster;
    this.client = client;
  }

  static async start(options: ClientOptions = {}): Promise<World> {
    const clock = new ManualClock();
    const cluster = await Playground.start({ clock, seed: 1, stores: 3 });
    return new World(clock, cluster, await clock.run(connect(cluster, options)));
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.clock.run(promise);
  }

  async read(key: string): Promise<string | undefined> {
    const value = await this.run(this.client.raw.get(key));
    return value === undefined ? undefined : utf8Decode(value);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.run(this.client.close());
    await this.cluster[Symbol.asyncDispose]();
  }
}

async function failureOf(promise: Promise<unknown>): Promise<unknown> {
  return await promise.then((value) => assert.fail(`it did not fail: ${value}`), (error: unknown) => error);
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
    await using world = await World.start();
    for (const reason of abortReasons()) {
      const caller = new AbortController();
      const rule = world.cluster.faults.add({ method }, fault.dropReply());
      const writing = failureOf(write(world.client, { signal: caller.signal }));
      await world.clock.advance(10);
      caller.abort(reason);
      const failure = await world.run(writing);
      assert.ok(failure instanceof UndeterminedError && failure !== reason, String(failure));
      assert.equal(failure.cause, reason);
      rule.remove();
    }
  });
}

/** Region errors that TiKV can also return after it has proposed a write. */
const AMBIGUOUS_ERRORS = { staleCommand: fault.staleCommand, regionNotFound: fault.regionNotFound } as const;

for (const [name, regionError] of Object.entries(AMBIGUOUS_ERRORS)) {
  test(`an applied compare-and-swap is undetermined, not reported as unswapped (${name})`, async () => {
    await using world = await World.start();
    const { client, cluster } = world;
    cluster.faults.add({ method: "RawCompareAndSwap", times: 1 }, regionError({ isExecuted: true }));
    await rejectsKind(world.run(client.raw.atomic().putIfAbsent("k", "mine")), "undetermined");
    assert.equal(await world.read("k"), "mine");
  });

  test(`a contended compare-and-swap counter includes every acknowledged increment (${name})`, async () => {
    await using world = await World.start();
    const { client, cluster } = world;
    const counter = client.raw.sub("n/", { key: codec.utf8, value: codec.uint64 }).atomic();
    cluster.faults.add({ method: "RawCompareAndSwap", probability: 0.3 }, regionError({ isExecuted: true }));
    let steps = 0n;
    let undetermined = 0n;
    await world.run(Promise.all(Array.from({ length: 8 }, async () => {
      for (let round = 0; round < 20; round++) {
        const before = await counter.get("k");
        try {
          const swap = { expect: before ?? null, value: (before ?? 0n) + 1n };
          if ((await counter.compareAndSwap("k", swap)).swapped) steps++;
        } catch (error) {
          hasKind("undetermined")(error);
          undetermined++;
        }
      }
    })));
    const value = await world.run(counter.get("k")) ?? 0n;
    assert.ok(
      undetermined > 0n && steps <= value && value <= steps + undetermined,
      `${steps} ${undetermined} ${value}`,
    );
  });

  test(`an idempotent write is retried after an ambiguous region error (${name})`, async () => {
    await using world = await World.start();
    for (const [method, write] of Object.entries(WRITES)) {
      if (method === "RawCompareAndSwap") continue;
      for (const isExecuted of [true, false]) {
        const rule = world.cluster.faults.add({ method, times: 1 }, regionError({ isExecuted }));
        await world.run(write(world.client));
        assert.equal(rule.hits, 1);
      }
    }
  });

  test(`an idempotent write is undetermined if ambiguous region errors persist (${name})`, async () => {
    await using world = await World.start();
    world.cluster.faults.add({ method: "RawPut" }, regionError({ isExecuted: true }));
    await rejectsKind(world.run(world.client.raw.put("k", "v", { timeoutMs: 1_000 })), "undetermined");
  });
}

test("a compare-and-swap whose response is lost is not retried, even if the old value is restored", async () => {
  await using world = await World.start();
  const { client, clock, cluster } = world;
  const raw = client.raw.atomic();
  await world.run(raw.putIfAbsent("k", "old"));
  cluster.faults.add({ method: "RawCompareAndSwap", times: 1 }, fault.dropReply());
  const swapping = failureOf(raw.compareAndSwap("k", { expect: "old", value: "new" }));
  await clock.advance(10);
  assert.equal((await world.run(raw.compareAndSwap("k", { expect: "new", value: "old" }))).swapped, true);
  assert.ok(await world.run(swapping) instanceof UndeterminedError);
  assert.equal(await world.read("k"), "old");
});

test("a compare-and-swap succeeds after an earlier split, merge or peer removal", async () => {
  const errors = new Set<string>();
  await using world = await World.start({
    observe: (event) => {
      if (event.type === "retry") errors.add(event.reason);
    },
  });
  const { cluster } = world;
  const raw = world.client.raw.atomic();
  const moves: readonly (() => Promise<unknown>)[] = [
    () => cluster.split("m"),
    () => cluster.merge("m"),
    () => cluster.split("c"),
    () => cluster.merge("c"),
    async () => {
      const { id, leader } = cluster.regionOf("k");
      await cluster.addStore();
      await cluster.moveLeader(id);
      await cluster.removePeer(id, leader?.storeId ?? 0n);
    },
  ];
  let before: string | undefined;
  for (const [round, move] of moves.entries()) {
    await world.read("k");
    await world.run(move());
    const value = String(round);
    const result = await world.run(raw.compareAndSwap("k", { expect: before ?? null, value }));
    assert.equal(result.swapped, true);
    await world.run(raw.put("other", value));
    before = value;
  }
  assert.ok(errors.has("regionNotFound"), [...errors].join());
});

test("a compare-and-swap is undetermined if RegionNotFound arrives after an election timeout", async () => {
  await using world = await World.start();
  const { client, cluster } = world;
  const match = { method: "RawCompareAndSwap", times: 1 } as const;
  cluster.faults.add(match, fault.delay(2_000));
  const rule = cluster.faults.add(match, fault.regionNotFound());
  await rejectsKind(world.run(client.raw.atomic().putIfAbsent("k", "mine")), "undetermined");
  assert.equal(rule.hits, 1);
  assert.equal(await world.read("k"), undefined);
});

test("if its source throws, load() waits for in-flight writes and reports their progress", async () => {
  await using world = await World.start();
  const { cluster, client } = world;
  await world.run(client.raw.put("before", "1"));
  cluster.faults.add({ method: "RawBatchPut" }, fault.delay(300));
  const own = new Error("the file is broken");
  async function* lines(): AsyncGenerator<[string, string]> {
    yield ["line/1", "text"];
    await Promise.resolve();
    throw own;
  }
  const seen: number[] = [];
  const loading = client.raw.load(lines(), { onProgress: ({ entries }) => seen.push(entries) });
  assert.equal(await failureOf(world.run(loading)), own);
  assert.deepEqual(seen, [1]);
  await world.run(client.raw.deletePrefix("line/"));
  await world.run(new Promise<void>((resolve) => world.clock.timer(1_000, resolve)));
  assert.equal(await world.read("line/1"), undefined);
});
