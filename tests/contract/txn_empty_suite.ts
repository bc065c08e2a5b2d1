// SPDX-License-Identifier: Apache-2.0
// This client's transactions cannot write empty values, but must be able to read empty values written by
// other clients.

import assert from "node:assert/strict";
import { codec, type Reader, Rpc, type Timestamp } from "../../mod.ts";
import { Op } from "../../gen/kvrpcpb_pb.ts";
import { rejectsKind } from "../helpers/error_kind.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";
import { snapshotNow, text } from "./txn_fixture.ts";

/** Commits empty values with bare Prewrite and Commit requests. */
export async function writeEmpty({ client, prefix }: Fixture, names: readonly string[]): Promise<Timestamp> {
  const keys = names.map((name) => `${prefix}${name}`);
  const startVersion = await client.pd.timestamp();
  const primaryLock = new TextEncoder().encode(keys[0]);
  const prewritten = await client.plan(Rpc.kvPrewrite, { primaryLock, startVersion, lockTtl: 3_000n })
    .toKeys(
      keys,
      (subset) => ({ mutations: subset.map((key) => ({ op: Op.Put, key, value: new Uint8Array() })) }),
    )
    .retryRegionErrors().run();
  assert.deepEqual(prewritten.flatMap(({ errors }) => errors), []);
  const commitVersion = await client.pd.timestamp();
  const committed = await client.plan(Rpc.kvCommit, { startVersion, commitVersion })
    .toKeys(keys, (subset) => ({ keys: [...subset] })).retryRegionErrors().run();
  assert.deepEqual(committed.map(({ error }) => error), committed.map(() => undefined));
  return commitVersion;
}

/** Reads the keys "empty", "full" and "gone" with get, has, batchGet, scan and scanKeys. */
async function readAll(reader: Reader): Promise<Record<string, unknown>> {
  const names = ["empty", "full", "gone"];
  const values = await reader.batchGet(names);
  const texts = reader.sub("", { key: codec.utf8, value: codec.utf8 });
  return {
    get: await Promise.all(names.map(async (name) => text(await reader.get(name)))),
    has: await Promise.all(names.map((name) => reader.has(name))),
    batchGet: Array.from(values, ([key, value]) => [text(key), text(value)]),
    scan: (await reader.scan({}).toArray()).map(({ key, value }) => [text(key), text(value)]),
    scanKeys: (await reader.scanKeys({}).toArray()).map(text),
    typed: [await texts.get("empty"), [...await texts.batchGet(names)], await texts.scan({}).toArray()],
  };
}

const ALL_ENTRIES = [["empty", ""], ["full", "f"]];
const EXPECTED = {
  get: ["", "f", undefined],
  has: [true, true, false],
  batchGet: ALL_ENTRIES,
  scan: ALL_ENTRIES,
  scanKeys: ["empty", "full"],
  typed: ["", ALL_ENTRIES, ALL_ENTRIES.map(([key, value]) => ({ key, value }))],
};

export function txnEmptySuite(backend: Backend): void {
  contract(
    backend,
    "[TXN-141] [TXN-142] [TXN-144] every read method returns an empty value that another client wrote",
    {},
    async (fixture) => {
      const { client, prefix } = fixture;
      await client.transaction((txn) => txn.sub(prefix).put("full", "f"));
      await writeEmpty(fixture, ["empty"]);
      const snapshot = await snapshotNow(fixture);
      assert.deepEqual(await readAll(snapshot), EXPECTED);
      assert.deepEqual(await readAll(snapshot), EXPECTED, "the cached result differs");
      const replicaSnapshot =
        (await client.snapshot({ ts: snapshot.ts, replicaRead: "mixed", cacheBytes: 0 })).sub(
          prefix,
        );
      assert.deepEqual(await readAll(replicaSnapshot), EXPECTED);
      const latest = (await client.snapshot({ ts: "latest" })).sub(prefix);
      assert.deepEqual([text(await latest.get("empty")), await latest.has("empty")], ["", true]);
    },
  );

  contract(
    backend,
    "[TXN-145] getVersioned() returns the commitTs of an empty value",
    { needs: ["commit-ts"] },
    async (fixture) => {
      const commitTs = await writeEmpty(fixture, ["empty"]);
      const snapshot = await snapshotNow(fixture);
      const empty = { value: new Uint8Array(), commitTs };
      assert.deepEqual(await snapshot.getVersioned("empty"), empty);
      assert.deepEqual((await snapshot.batchGetVersioned(["empty", "gone"])).get("empty"), empty);
    },
  );

  for (const mode of ["optimistic", "pessimistic"] as const) {
    contract(
      backend,
      `[TXN-030] [TXN-031] reads, locking reads and inserts treat a key with an empty value as existing (${mode})`,
      {},
      async (fixture) => {
        const { client, prefix } = fixture;
        await client.transaction((txn) => txn.sub(prefix).put("full", "f"));
        await writeEmpty(fixture, ["empty"]);
        await client.transaction(async (root) => {
          const txn = root.sub(prefix);
          txn.put("new", "n");
          txn.delete("new");
          assert.deepEqual(await readAll(txn), EXPECTED);
          assert.equal(await txn.hasForUpdate("empty"), true);
          assert.equal(text(await txn.getForUpdate("empty")), "");
          const subset = await txn.batchGetForUpdate(["full", "empty", "gone"], { onlyIfExists: true });
          assert.deepEqual(
            Array.from(subset, ([key, value]) => [text(key), text(value)]),
            ALL_ENTRIES.toReversed(),
          );
        }, { mode });
        const insert = client.transaction((txn) => txn.sub(prefix).insert("empty", "x"), { mode });
        await rejectsKind(insert, "key-exists");
      },
    );
  }
}
