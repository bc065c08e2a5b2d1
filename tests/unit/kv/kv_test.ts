// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, UndeterminedError, type WriteOutcome } from "../../../mod.ts";
import { hex } from "../../../src/bytes/hex.ts";
import { applyAtomicOp } from "../../../src/kv/apply.ts";
import { KvU64, openKv } from "../../../src/kv/mod.ts";
import { packU64, packValue, unpackValue } from "../../../src/kv/row.ts";
import { Playground } from "../../../src/playground/mod.ts";

/** Wraps a client so that its first commit throws an UndeterminedError that resolves to `state`. */
function withUndeterminedCommit(client: Client, state: WriteOutcome["state"]): Client {
  let isFirst = true;
  const transaction: Client["transaction"] = async (body, options) => {
    if (!isFirst) return await client.transaction(body, options);
    isFirst = false;
    let startTs = 0n;
    const run = client.transaction(async (txn) => {
      startTs = txn.startTs;
      const result = await body(txn);
      if (state !== "committed") throw new Error("not committed");
      return result;
    }, options);
    await run.catch(() => {});
    const resolve = (): Promise<WriteOutcome> =>
      Promise.resolve({ state, commitTs: startTs } as WriteOutcome);
    throw new UndeterminedError("No response", { resolve });
  };
  return { transaction, snapshot: (options) => client.snapshot(options) } as Client;
}

test("an undetermined write is resolved and applied once, or rejects if its status is unknown", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  for (const state of ["committed", "rolled-back"] as const) {
    using kv = openKv(withUndeterminedCommit(client, state), { sweepEveryMs: 0, prefix: `${state}/` });
    const result = await kv.atomic().sum(["n"], 1n).commit();
    assert.ok(result.ok);
    const { value, versionstamp } = await kv.get(["n"]);
    assert.deepEqual([value, versionstamp], [new KvU64(1n), result.versionstamp]);
  }
  using kv = openKv(withUndeterminedCommit(client, "unknown"), { sweepEveryMs: 0 });
  await assert.rejects(kv.set(["n"], 1), { kind: "undetermined" });
});

test("watch() reports the latest state of its keys", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  using kv = openKv(client, { sweepEveryMs: 0 });
  const reader = kv.watch<[number, string]>([["a"], ["b"]]).getReader();
  assert.deepEqual((await reader.read()).value?.map(({ value }) => value), [null, null]);
  const next = reader.read();
  await kv.atomic().set(["a"], 1).set(["b"], "x").commit();
  assert.deepEqual((await next).value?.map(({ value }) => value), [1, "x"]);
  // A write by another client triggers no in-process notification.
  const remoteRead = reader.read();
  await using second = await connect(cluster);
  using remote = openKv(second, { sweepEveryMs: 0 });
  await remote.delete(["a"]);
  assert.deepEqual((await remoteRead).value?.map(({ value }) => value), [null, "x"]);
  await reader.cancel();
  // Closing the database ends a pending read.
  const other = openKv(client, { sweepEveryMs: 0, prefix: "r/" });
  const lastReader = other.watch([["a"]]).getReader();
  await lastReader.read();
  const pendingRead = lastReader.read();
  other.close();
  assert.equal((await pendingRead).done, true);
});

test("KV entries are stored in the documented format", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  using kv = openKv(client, { sweepEveryMs: 0 });
  const { versionstamp } = await kv.set(["a", 1n], true);
  await kv.set(["b"], new KvU64(258n));
  await kv.set(["c"], new Uint8Array([7]));
  const stored = await (await client.snapshot()).scan({}).toArray();
  const versionstampHex = versionstamp.slice(0, 16);
  assert.deepEqual(stored.map(({ key }) => hex(key)), ["6b762f0261001501", "6b762f026200", "6b762f026300"]);
  assert.equal(hex(stored[0]?.value ?? new Uint8Array()), `0001${versionstampHex}ff0f54`);
  assert.match(hex(stored[1]?.value ?? new Uint8Array()), /^0002[0-9a-f]{16}0201000000000000$/);
  assert.match(hex(stored[2]?.value ?? new Uint8Array()), /^0003[0-9a-f]{16}07$/);
});

test("sum mutations on numbers and bigints respect their min and max bounds", () => {
  const sum = (before: unknown, operand: unknown, bounds: object = {}): unknown =>
    unpackValue(applyAtomicOp(packValue(before), { type: "sum", value: packValue(operand), ...bounds }));
  assert.equal(sum(1.5, 2), 3.5);
  assert.equal(sum(2n ** 70n, -1n), 2n ** 70n - 1n);
  assert.deepEqual(sum(new KvU64(2n ** 64n - 1n), new KvU64(2n)), new KvU64(1n));
  assert.deepEqual(sum(new KvU64(1n), 2n), new KvU64(3n));
  const max = packValue(10).data;
  assert.equal(sum(8, 5, { max, isClamped: true }), 10);
  assert.equal(sum(-8, -5, { min: packValue(-10).data, isClamped: true }), -10);
  assert.throws(() => sum(8, 5, { max }), RangeError);
  for (const [before, operand] of [[1, 1n], ["1", 1], [1, new KvU64(1n)], [new KvU64(1n), 1]]) {
    assert.throws(() => sum(before, operand), TypeError);
  }
  assert.throws(() => sum(1n, 1n, { max }), TypeError);
  const minOp = { type: "min", value: packU64(3n) } as const;
  assert.deepEqual(unpackValue(applyAtomicOp(packU64(5n), minOp)), new KvU64(3n));
  assert.deepEqual(unpackValue(applyAtomicOp(undefined, minOp)), new KvU64(3n));
});

test("the key size limit includes the appended versionstamp", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  using kv = openKv(client, { sweepEveryMs: 0 });
  // The string encoding adds two bytes.
  const write = (length: number): Promise<unknown> =>
    kv.set(["a".repeat(length - 2), kv.commitVersionstamp()], 1);
  await write(2_048 - 22);
  const [entry] = await Array.fromAsync(kv.list({ prefix: [] }));
  assert.equal((await kv.get(entry?.key ?? [])).value, 1);
  await assert.rejects(write(2_048 - 21), TypeError);
});
