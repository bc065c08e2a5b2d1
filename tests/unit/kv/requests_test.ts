// SPDX-License-Identifier: Apache-2.0
// Request counts, and coalesced writes under failures.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, UndeterminedError } from "../../../mod.ts";
import { KvU64, openKv } from "../../../src/kv/mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { withKv } from "./fixture.ts";

function runHundred<T>(call: (i: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: 100 }, (_, i) => call(i)));
}

test("100 concurrent writes to one key are coalesced into two transactions", () =>
  withKv(async ({ kv, client, countRpcs }) => {
    using secondKv = openKv(client, { sweepEveryMs: 0 });
    const requests = async (call: (i: number) => Promise<unknown>) =>
      (await countRpcs(() => runHundred(call)))[1];
    assert.equal(await requests((i) => (i % 2 ? kv : secondKv).atomic().sum(["n"], 1n).commit()), 4);
    assert.equal(await requests((i) => kv.set(["last"], i)), 2);
    const [n, last] = await kv.getMany([["n"], ["last"]]);
    assert.deepEqual([n.value, last.value], [new KvU64(100n), 99]);
    assert.equal(await requests((i) => kv.atomic().check(n).set(["other", i], i).commit()), 4);
  }));

test("an insert, a list and an eventually consistent read each take one store request", () =>
  withKv(async ({ kv, remote, countRpcs, sleep }) => {
    const fill = kv.atomic();
    for (let i = 0; i < 600; i++) fill.set([i], i);
    await fill.commit();
    await sleep(100);
    const insert = kv.atomic().check({ key: ["a"], versionstamp: null }).set(["a"], 1);
    assert.deepEqual(await countRpcs(() => insert.commit()), [2, 1]);
    assert.deepEqual(await countRpcs(() => Array.fromAsync(kv.list({ prefix: [] }, { limit: 500 }))), [1, 1]);
    const readEventual = async () => (await kv.getMany([["a"], [1]], { consistency: "eventual" }))[0].value;
    assert.deepEqual(await countRpcs(readEventual), [0, 1]);
    await kv.set(["a"], 2);
    assert.equal(await readEventual(), 2);
    await remote.set(["a"], 3);
    assert.equal((await kv.getMany([["a"], [1]]))[0].value, 3);
    await remote.set(["a"], 4);
    await sleep(1_000);
    assert.equal(await readEventual(), 4);
  }));

for (
  const [faultName, effect] of [["response", fault.dropResponse()], ["request", fault.dropRequest()]] as const
) {
  test(`coalesced writes and inserts are applied exactly once after an undetermined commit (lost ${faultName})`, () =>
    withKv(async ({ kv, cluster }) => {
      const injectFault = () => cluster.faults.add({ method: "KvPrewrite", times: 4 }, effect);
      const first = kv.set(["n"], new KvU64(0n)).then(injectFault);
      const results = await runHundred(() => kv.atomic().sum(["n"], 1n).commit());
      (await first).remove();
      const versionstamps = results.map((result) => result.ok && result.versionstamp);
      assert.deepEqual([...new Set(versionstamps)].sort(), versionstamps);
      assert.deepEqual(await kv.get(["n"]), {
        key: ["n"],
        value: new KvU64(100n),
        versionstamp: versionstamps[99],
      });
      injectFault();
      assert.ok((await kv.atomic().check({ key: ["a"], versionstamp: null }).set(["a"], 1).commit()).ok);
    }));
}

test("a commit with unknown status is reported as undetermined only to the writes that it contains", () =>
  withKv(async ({ client }) => {
    let state = "unknown";
    const transaction: Client["transaction"] = async (body, options) => {
      await client.transaction(body, options);
      // Simulate an error thrown by another copy of the package, as after a hot reload.
      const error = Object.setPrototypeOf(new UndeterminedError("No response"), Error.prototype);
      throw Object.assign(error, { resolve: () => Promise.resolve({ state }) });
    };
    using kv = openKv({ transaction, snapshot: (options) => client.snapshot(options) } as Client, {
      sweepEveryMs: 0,
    });
    const claim = () => kv.atomic().check({ key: ["a"], versionstamp: null }).set(["a"], 1).commit();
    const kinds = [kv.delete(["a"]), claim(), claim()].map((write) => write.catch(({ kind }) => kind));
    assert.deepEqual(await Promise.all(kinds), ["undetermined", "undetermined", "connection"]);
    state = "committed";
    assert.ok((await kv.set(["a"], 2)).ok);
  }));

test("closing the client commits queued writes and rejects new ones", () =>
  withKv(async ({ kv, client, remote }) => {
    const writes = runHundred(() => kv.atomic().sum(["n"], 1n).commit());
    await Promise.all([writes, client.close(), assert.rejects(kv.delete(["n"]), { kind: "closed" })]);
    assert.deepEqual((await remote.get(["n"])).value, new KvU64(100n));
  }));

test("list() with a limit skips expired entries in both directions", () =>
  withKv(async ({ kv }) => {
    for (let i = 0; i < 9; i++) await kv.set([i], i, i % 4 === 0 ? {} : { expireIn: 0 });
    const list = (reverse: boolean) =>
      Array.fromAsync(kv.list({ prefix: [] }, { limit: 2, reverse }), ({ value }) => value);
    assert.deepEqual([await list(false), await list(true)], [[0, 4], [8, 4]]);
  }));
