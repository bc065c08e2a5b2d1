// SPDX-License-Identifier: Apache-2.0
// GC guarantees that PD 9 provides natively and that the client must emulate on older versions.

import assert from "node:assert/strict";
import type { Client, Timestamp } from "../../mod.ts";
import { rejectsKind } from "../helpers/error_kind.ts";
import { type Backend, contract } from "./backend.ts";
import { text, write } from "./txn_fixture.ts";

const NO_WAIT = { waitMs: 0 };
const HOUR_MS = 3_600_000;

/** Asserts that the error message includes the required and the actual PD version. */
async function assertNeedsPd9(call: Promise<unknown>, { pd }: Client): Promise<void> {
  const { message } = await rejectsKind(call, "unsupported");
  assert.match(message, /PD 9\.0/);
  const { version } = await pd.http("GET", "/pd/api/v1/version") as { version: string };
  assert.ok(message.includes(version), message);
}

export function gcVersionsSuite(backend: Backend): void {
  const needs = ["gc"] as const;

  contract(
    backend,
    "[KV-006] [TXN-018] gc: the txn safe point is saved to PD and etcd before waiting for clients to observe it",
    { needs },
    async (fixture) => {
      const { client, prefix } = fixture;
      await write(fixture, { k: "1" });
      const ts = await client.pd.timestamp();
      await write(fixture, { k: "2" });
      const { gcSafePoint } = await client.pd.safePoints.state();
      const targetTs = await client.pd.timestamp();
      const stop = new AbortController();
      await assert.rejects(client.gc(targetTs, { signal: stop.signal, onProgress: () => stop.abort() }));

      assert.equal(text(await client.pd.storage.get("/tidb/store/gcworker/saved_safe_point")), `${targetTs}`);
      const state = await client.pd.safePoints.state();
      assert.deepEqual([state.txnSafePoint, state.gcSafePoint], [targetTs, gcSafePoint]);
      const reader = await fixture.connect();
      await rejectsKind((await reader.snapshot({ ts })).get(`${prefix}k`), "snapshot-too-old");
      await rejectsKind(reader.acquireGcBarrier({ ts }), "snapshot-too-old");
    },
  );

  contract(
    backend,
    "gc: the target safe point of a blocked run does not affect later runs",
    { needs },
    async (fixture) => {
      const { client, prefix } = fixture;
      const history = await client.acquireGcBarrier();
      await write(fixture, { k: "1" });
      const ts = await client.pd.timestamp();
      await write(fixture, { k: "2" });
      assert.equal((await client.gc(await client.pd.timestamp(), NO_WAIT)).safePoint, history.ts);
      await history.release();

      assert.equal((await client.gc({ keepMs: 24 * HOUR_MS }, NO_WAIT)).safePoint, history.ts);
      const reader = await fixture.connect();
      assert.equal(text(await (await reader.snapshot({ ts })).get(`${prefix}k`)), "1");
      await (await client.acquireGcBarrier({ ts })).release();
      assert.equal((await client.gc(ts, NO_WAIT)).safePoint, ts);
    },
  );

  contract(
    backend,
    "gc: the GC safe point cannot exceed the txn safe point",
    { needs },
    async ({ client }) => {
      const { gcSafePoint } = await client.pd.safePoints.state();
      await assert.rejects(client.pd.safePoints.advanceGcSafePoint(await client.pd.timestamp()), RangeError);
      assert.equal((await client.pd.safePoints.state()).gcSafePoint, gcSafePoint);
    },
  );

  contract(backend, "gc: barrier names that resemble paths do not collide", { needs }, async ({ client }) => {
    const { pd } = client;
    const names = [
      "../exports/today",
      "..",
      ".",
      "a",
      "a/",
      "./a",
      "/a",
      "a//b",
      "a/b",
      "gc_worker/",
      "%2F/",
    ];
    names.push("tikv-client-escaped:a%2F", "é \n/../x");
    const timestamps: Timestamp[] = [];
    try {
      for (const name of names) {
        const ts = await pd.timestamp();
        timestamps.push(ts);
        await pd.safePoints.setBarrier({ name, ts, ttlMs: HOUR_MS });
      }
      const listedNames = (await pd.safePoints.state()).barriers.map(({ name }) => name);
      assert.deepEqual(listedNames.sort(), [...names].sort());
      for (const [index, name] of names.entries()) {
        const { now, blocker } = await pd.safePoints.advanceTxnSafePoint(await pd.timestamp());
        assert.equal(now, timestamps[index], name);
        // PD 9 quotes the name in ASCII.
        const start = name.slice(0, 2);
        const isQuoted = backend.lacks["new-pd"] === undefined;
        assert.ok(blocker?.includes(isQuoted ? start.replace("é", "\\u00e9") : start), blocker);
        await pd.safePoints.deleteBarrier(name);
      }
      assert.deepEqual((await pd.safePoints.state()).barriers, []);
    } finally {
      for (const name of names) await pd.safePoints.deleteBarrier(name);
    }
  });

  contract(backend, "gc: state() lists barriers with their remaining TTL", { needs }, async ({ client }) => {
    const { safePoints } = client.pd;
    const ts = await client.pd.timestamp();
    try {
      await safePoints.setBarrier({ name: "backup", ts, ttlMs: Infinity });
      await safePoints.setBarrier({ name: "export", ts, ttlMs: HOUR_MS });
      const [backup, exportBarrier, ...extraBarriers] = (await safePoints.state()).barriers;
      assert.deepEqual([backup, exportBarrier?.name, exportBarrier?.ts, extraBarriers], [
        { name: "backup", ts, ttlMs: Infinity },
        "export",
        ts,
        [],
      ]);
      assert.ok(
        exportBarrier && exportBarrier.ttlMs > HOUR_MS / 2 && exportBarrier.ttlMs <= HOUR_MS + 1_000,
        `${exportBarrier?.ttlMs}`,
      );
    } finally {
      for (const name of ["backup", "export"]) await safePoints.deleteBarrier(name);
    }
  });

  contract(
    backend,
    "gc: global barriers are unsupported before PD 9",
    { needs: ["old-pd"] },
    async (fixture) => {
      const { pd } = fixture.client;
      const barrier = { name: "backup", ts: await pd.timestamp(), ttlMs: 1_000 };
      for (
        const call of [
          () => pd.safePoints.setBarrier(barrier, { isGlobal: true }),
          () => pd.safePoints.deleteBarrier("backup", { isGlobal: true }),
          () => pd.safePoints.states(),
        ]
      ) await assertNeedsPd9(call(), fixture.client);
    },
  );

  contract(
    backend,
    "a resource group with moderated burst is unsupported before PD 9",
    { needs: ["old-pd"] },
    async ({ client }) => {
      const settings = { unitsPerSecond: 1, burst: "moderated" } as const;
      await assertNeedsPd9(client.pd.resourceGroups.add("moderated", settings), client);
    },
  );

  contract(
    backend,
    "gc: keyspace-level GC is unsupported before PD 9, but GC barriers still protect the keyspace",
    { needs: ["gc", "old-pd", "keyspaces"] },
    async ({ client, control, connect }) => {
      await control.createKeyspace("own_gc", { gc_management_type: "keyspace_level" });
      const keyspaceClient = await connect({ keyspace: "own_gc" });
      const before = await client.pd.safePoints.state();
      const ts = await client.pd.timestamp();
      for (
        const call of [
          () => keyspaceClient.gc({ keepMs: 0 }, NO_WAIT),
          () => keyspaceClient.pd.safePoints.advanceTxnSafePoint(ts),
          () => keyspaceClient.pd.safePoints.advanceGcSafePoint(ts),
        ]
      ) await assertNeedsPd9(call(), client);
      assert.deepEqual(await client.pd.safePoints.state(), before);
      await using _history = await keyspaceClient.acquireGcBarrier({ ts });
      assert.equal((await client.gc(await client.pd.timestamp(), NO_WAIT)).safePoint, ts);
    },
  );
}
