// SPDX-License-Identifier: Apache-2.0
// RawKV during splits, merges, leader transfers and store restarts.

import assert from "node:assert/strict";
import type { Raw } from "../../mod.ts";
import { type Backend, contract } from "./backend.ts";

const TEXT = new TextDecoder();

function namesOf(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `k${String(i).padStart(4, "0")}`);
}

/** Puts, gets, scans and deletes all keys, and checks each result. */
async function runWorkload(raw: Raw, names: readonly string[]): Promise<void> {
  await raw.batchPut(names.map((name): [string, string] => [name, name]));
  const values = await raw.batchGet(names);
  assert.deepEqual(Array.from(values.keys(), (key) => TEXT.decode(key)), names);
  await Promise.all(
    names.slice(0, 50).map(async (name) => {
      assert.equal(TEXT.decode(await raw.get(name)), name);
      await raw.put(name, `${name}!`);
      assert.equal(TEXT.decode(await raw.get(name)), `${name}!`);
    }),
  );
  const keys = await raw.scanKeys({}).toArray();
  assert.deepEqual(keys.map((key) => TEXT.decode(key)), names);
  await raw.batchDelete(names.slice(100));
  await raw.deleteRange({});
  assert.equal((await raw.batchGet(names)).size, 0);
}

export function topologySuite(backend: Backend): void {
  contract(
    backend,
    "[RAW-021] [REG-007] [REG-008] [REG-009] [REG-014] [REG-016] [REG-057] [REG-070] [BO-009] raw operations succeed after splits, merges and leader transfers",
    {
      needs: ["split", "merge", "leaders"],
    },
    async ({ client, prefix, control }) => {
      const raw = client.raw.sub(prefix);
      const names = namesOf(300);
      await runWorkload(raw, names);
      for (const name of ["k0050", "k0100", "k0200"]) await control.split(prefix + name);
      await runWorkload(raw, names);
      for (const name of ["k0000", "k0060", "k0250"]) await control.transferLeader(prefix + name);
      await runWorkload(raw, names);
      await control.merge(`${prefix}k0100`);
      await runWorkload(raw, names);
    },
  );

  contract(backend, "[RAW-021] raw operations succeed during splits and leader transfers", {
    needs: ["split", "leaders"],
  }, async ({ prefix, control, connect }) => {
    const names = namesOf(200);
    let attempts = 0;
    let changes = 0;
    // Change the topology between requests, so that the race occurs however fast the cluster is.
    const client = await connect({
      // All requests are issued concurrently and may queue on a loaded machine.
      timeoutMs: 120_000,
      interceptors: [async (call, next) => {
        if (++attempts % 120 === 0) {
          const name = `k${String((changes * 37) % 200).padStart(4, "0")}`;
          if (changes++ % 3 === 0) await control.split(`${prefix}b/${name}`);
          else await control.transferLeader(`${prefix}a/${name}`);
        }
        return await next(call);
      }],
    });
    const views = ["a/", "b/", "c/"].map((name) => client.raw.sub(`${prefix}${name}`));
    for (let round = 0; round < 3; round++) await Promise.all(views.map((raw) => runWorkload(raw, names)));
    assert.ok(changes > 10, `the cluster changed ${changes} times only`);
  });

  contract(backend, "[RAW-024] [REG-035] raw operations survive a store restart", {
    needs: ["stores"],
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix);
    const names = namesOf(120);
    await runWorkload(raw, names);
    for (const id of control.storeIds()) {
      await control.stopStore(id);
      await runWorkload(raw, names);
      await control.startStore(id);
      await runWorkload(raw, names);
    }
  });

  contract(backend, "[RAW-024] [REG-031] [REG-032] the client follows a store to a new address", {
    needs: ["stores"],
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix);
    const names = namesOf(120);
    await runWorkload(raw, names);
    for (const id of control.storeIds()) {
      await control.readdressStore(id);
      await runWorkload(raw, names);
    }
  });

  contract(backend, "[RAW-024] the client recovers after all stores change address", {
    needs: ["stores"],
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix);
    await raw.put("k", "v");
    for (const id of control.storeIds()) await control.readdressStore(id);
    assert.equal(TEXT.decode(await raw.get("k")), "v");
  });
}
