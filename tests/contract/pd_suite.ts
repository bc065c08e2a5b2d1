// SPDX-License-Identifier: Apache-2.0
// PD's administrative APIs.

import assert from "node:assert/strict";
import { PdHttpError } from "../../src/pd/mod.ts";
import { type Backend, contract } from "./backend.ts";

export function pdSuite(backend: Backend): void {
  contract(
    backend,
    "[PD-080] pd.http() returns PD's response and classifies its errors",
    {},
    async ({ client }) => {
      const { pd } = client;
      const { id } = await pd.http("GET", "/pd/api/v1/cluster") as { id: bigint };
      assert.equal(id, client.clusterId);
      for (
        const [path, kind, status] of [["v1/store/999999999", "server", 404], ["v9", "unsupported", 404]]
      ) {
        await assert.rejects(pd.http("GET", `/pd/api/${path}`), (error) => {
          assert.ok(error instanceof PdHttpError, String(error));
          assert.deepEqual([error.kind, error.status], [kind, status]);
          return true;
        });
      }
    },
  );

  contract(
    backend,
    "[PD-053] regions() lists the regions of several ranges in order and without duplicates",
    {
      needs: ["split"],
    },
    async (fixture) => {
      const { pd } = await fixture.connect({ dataMode: backend.mode });
      const key = (name: string): string => fixture.prefix + name;
      for (const name of "abcdef") await fixture.control.split(key(name));
      const range = (start: string, end: string) => ({ start: key(start), end: key(end) });
      const ranges = [
        range("e", "e5"),
        range("a1", "a2"),
        range("a3", "b5"),
        range("b", "c1"),
        range("d", "d"),
      ];
      for (const pageSize of [1, 2, 3, 256]) {
        const starts: string[] = [];
        for await (const { start } of pd.regions(ranges, { pageSize })) {
          starts.push(new TextDecoder().decode(start));
        }
        assert.deepEqual(starts, [..."abce"].map(key), `pages of ${pageSize}`);
      }
      for await (const region of pd.regions([])) assert.fail(`region ${region.id} of no range`);
    },
  );

  contract(backend, "[PD-081] region label rules round-trip their key ranges", {}, async (fixture) => {
    const { labels } = (await fixture.connect({ dataMode: backend.mode })).pd;
    const id = `contract/${fixture.prefix}`;
    await labels.set({ id, labels: { use: "test" }, ranges: [{ start: "c", end: "d" }] });
    const storedRule = (await labels.list()).find((rule) => rule.id === id);
    const text = (key?: Uint8Array): string => new TextDecoder().decode(key);
    const [range] = storedRule?.ranges ?? [];
    assert.deepEqual([storedRule?.labels.get("use"), text(range?.start), text(range?.end)], [
      "test",
      "c",
      "d",
    ]);
    assert.deepEqual([await labels.delete(id), await labels.delete(id)], [true, false]);
  });

  contract(backend, "[PD-081] hotRegions() reports only known stores", {}, async ({ client: { pd } }) => {
    const stores = (await pd.stores()).map(({ id }) => id);
    for (const kind of ["read", "write"] as const) {
      for (const region of await pd.hotRegions(kind)) assert.ok(stores.includes(region.storeId), kind);
    }
  });

  contract(
    backend,
    "[PD-076] resource groups can be added, modified, listed and deleted",
    {},
    async (fixture) => {
      const { resourceGroups } = fixture.client.pd;
      const name = `c-${fixture.prefix}`.replaceAll("/", "").slice(0, 32);
      const missingGroupName = "not leader";
      assert.equal(await resourceGroups.get(name), undefined);
      await resourceGroups.add(name, { unitsPerSecond: 500, backgroundJobs: ["br"] });
      const group = { name, unitsPerSecond: 500, burst: 500, priority: 8, backgroundJobs: ["br"] };
      assert.deepEqual(await resourceGroups.get(name), group);
      await assert.rejects(resourceGroups.add(name, { unitsPerSecond: 1 }), { kind: "misuse" });
      await resourceGroups.change(name, { unitsPerSecond: 2_000 });
      await resourceGroups.change(name, { priority: 16 });
      const updatedGroup = { ...group, unitsPerSecond: 2_000, burst: 2_000, priority: 16 };
      assert.deepEqual(await resourceGroups.get(name), updatedGroup);
      await resourceGroups.change(name, { burst: "unlimited", backgroundJobs: [] });
      const unlimitedGroup = { ...updatedGroup, burst: "unlimited", backgroundJobs: [] };
      assert.deepEqual(
        (await resourceGroups.list()).find((candidate) => candidate.name === name),
        unlimitedGroup,
      );
      const consumption = {
        readUnits: 0,
        writeUnits: 0,
        readBytes: 0,
        writeBytes: 0,
        cpuMs: 0,
        reads: 0,
        writes: 0,
        otherZoneBytes: 0,
        version2Units: 0,
      };
      assert.deepEqual(await resourceGroups.get(name, { consumption: true }), {
        ...unlimitedGroup,
        consumption,
      });
      assert.deepEqual([await resourceGroups.delete(name), await resourceGroups.delete(name)], [true, false]);
      await assert.rejects(resourceGroups.change(missingGroupName, { priority: 1 }), { kind: "misuse" });
      assert.equal((await resourceGroups.get("default"))?.burst, "unlimited");
    },
  );
  contract(backend, "[PD-077] meta storage supports revisions and watches", {}, async (fixture) => {
    const { storage } = fixture.client.pd;
    const text = (bytes?: Uint8Array): string | undefined => bytes && new TextDecoder().decode(bytes);
    const prefix = `/contract/${fixture.prefix}/`;
    const key = `${prefix}a`;
    const { revision } = await storage.put(key, "1");
    assert.equal(text((await storage.put(key, "2", { withPrevious: true })).previous), "1");
    assert.deepEqual([text(await storage.get(key)), text(await storage.get(key, { revision }))], ["2", "1"]);
    await storage.put(`${prefix}b`, "3");
    const { entries, hasMore } = await storage.list({ prefix }, { limit: 1 });
    assert.deepEqual([entries.map((entry) => text(entry.key)), hasMore], [[key], true]);
    await assert.rejects(storage.get(key, { revision: revision + 1_000_000n }), { kind: "server" });
    await assert.rejects(storage.put(key, "4", { leaseId: 77n }), { kind: "server" });

    const received: unknown[] = [];
    const signal = AbortSignal.timeout(20_000);
    await storage.delete(`${prefix}b`);
    for await (const { changes } of storage.watch({ prefix }, { afterRevision: revision, signal })) {
      received.push(...changes.map((change) => [text(change.key), text(change.value)]));
      if (received.length === 2) await storage.delete(key);
      if (received.length === 4) break;
    }
    assert.deepEqual(received, [[key, "2"], [`${prefix}b`, "3"], [`${prefix}b`, undefined], [
      key,
      undefined,
    ]]);
  });

  contract(backend, "[PD-078] a global config watch receives changes", {}, async ({ client, prefix }) => {
    const { config } = client.pd;
    const path = "/global/config";
    const names = ["a", "b"].map((name) => `contract-${prefix}-${name}`.replaceAll("/", "-"));
    const { revision } = await config.load(path);
    await config.store(path, names.map((name) => ({ name, value: new Uint8Array([1]) })));
    const signal = AbortSignal.timeout(20_000);
    for await (const { changes } of config.watch(path, { afterRevision: revision, signal })) {
      // Other clients may change the configuration concurrently.
      if (!changes.some(({ name }) => name === names[0])) continue;
      assert.deepEqual(changes, names.map((name) => ({ name, value: new Uint8Array([1]) })));
      break;
    }
    assert.deepEqual((await config.load(`${path}/`)).items, (await config.load(path)).items);
    await config.store(path, names.map((name) => ({ name })));
    assert.deepEqual((await config.load(path, { names })).items, []);
  });

  contract(
    backend,
    "[PD-054] every PD member returns the same region for a key",
    {},
    async ({ client: { pd } }) => {
      const expected = await pd.region("k");
      for (const { clientUrls } of await pd.members()) {
        assert.equal((await pd.region("k", { members: clientUrls }))?.id, expected?.id);
      }
    },
  );
}
