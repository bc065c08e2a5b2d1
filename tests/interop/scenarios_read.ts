// SPDX-License-Identifier: Apache-2.0
// Snapshot reads and scans of data that the other client wrote.

import assert from "node:assert/strict";
import { type Scenario, write } from "./scenario.ts";
import { type DriverScanOptions, type Entries, type SnapshotDriver } from "./txn_client.ts";

/** Lengths around the 8-byte groups of the memcomparable encoding, and bytes that resemble its padding. */
const EDGE_CASE_KEYS = [
  "a",
  "a\0",
  "a\0\0",
  "aaaaaaa",
  "aaaaaaaa",
  "aaaaaaaa\0",
  "aaaaaaaaa",
  "m",
  "m\x7f",
  "t",
];

const RANGES: readonly DriverScanOptions[] = [
  {},
  { limit: 1 },
  { limit: 4 },
  { start: "a\0" },
  { end: "m" },
  { start: "aaaaaaaa", end: "t" },
  { start: "b", end: "c" },
  { start: "m", end: "m\0" },
];

function expectedOf(
  entries: Entries,
  { start, end, limit = Infinity, reverse = false }: DriverScanOptions,
): Entries {
  const found = entries.filter(([key]) => {
    return (start === undefined || key >= start) && (end === undefined || key < end);
  });
  return (reverse ? found.toReversed() : found).slice(0, limit);
}

async function assertScans(
  reader: SnapshotDriver,
  entries: Entries,
  { key, range }: { key(name: string): string; range: Required<Pick<DriverScanOptions, "start" | "end">> },
): Promise<void> {
  for (const scanRange of RANGES) {
    for (const reverse of [false, true]) {
      const { start, end } = scanRange;
      const scanOptions: DriverScanOptions = {
        ...scanRange,
        reverse,
        start: start === undefined ? range.start : key(start),
        end: end === undefined ? range.end : key(end),
      };
      assert.deepEqual(
        await reader.scan(scanOptions),
        expectedOf(entries, scanOptions),
        JSON.stringify(scanOptions),
      );
    }
  }
}

export const READ_SCENARIOS: readonly Scenario[] = [
  {
    name: "get, batchGet and scans in both directions find keys of any length, in old and new snapshots",
    run: async (context) => {
      const { client1, client2, key } = context;
      const oldCommitTs = await write(
        client1,
        Object.fromEntries(EDGE_CASE_KEYS.map((name) => [key(name), `old ${name}`])),
      );
      const rewrittenNames = EDGE_CASE_KEYS.filter((_, i) => i % 2 === 0);
      const deleteTxn = await client2.begin();
      for (const name of EDGE_CASE_KEYS) {
        if (rewrittenNames.includes(name)) await deleteTxn.put(key(name), `new ${name}`);
        else await deleteTxn.delete(key(name));
      }
      const { commitTs } = await deleteTxn.commit();
      for (const client of [client1, client2]) {
        for (
          const [ts, names, valuePrefix] of [[oldCommitTs, EDGE_CASE_KEYS, "old"], [
            commitTs,
            rewrittenNames,
            "new",
          ]] as const
        ) {
          const reader = client.snapshot(ts);
          const entries = names.map((name) => [key(name), `${valuePrefix} ${name}`] as const);
          await assertScans(reader, entries, context);
          const allKeys = [...EDGE_CASE_KEYS, "none"].map(key);
          const sorted = [...entries].sort(([a], [b]) => a < b ? -1 : 1);
          assert.deepEqual(await reader.batchGet(allKeys), Object.fromEntries(sorted));
          for (const name of EDGE_CASE_KEYS) {
            assert.equal(await reader.get(key(name)), Object.fromEntries(entries)[key(name)], name);
          }
        }
      }
    },
  },
  {
    name: "a transaction reads its own writes merged with its snapshot, in both directions",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client2, Object.fromEntries(EDGE_CASE_KEYS.map((name) => [key(name), "old"])));
      const txn = await client1.begin();
      await write(client2, { [key("a")]: "too late", [key("n")]: "too late" });
      const expected = new Map(EDGE_CASE_KEYS.map((name) => [name, "old"]));
      for (const name of ["a\0", "aaaaaaaa", "t"]) {
        await txn.delete(key(name));
        expected.delete(name);
      }
      for (const name of ["", "aaaaaaaa\0", "aaaaaaaa\0\0", "q"]) {
        await txn.put(key(name), "own");
        expected.set(name, "own");
      }
      const entries = [...expected].map(([name, value]) => [key(name), value] as const)
        .sort(([a], [b]) => a < b ? -1 : 1);
      await assertScans(txn, entries, context);
      assert.deepEqual(
        await txn.batchGet([...EDGE_CASE_KEYS, "q", "n"].map(key)),
        Object.fromEntries(
          entries.filter(([name]) => [...EDGE_CASE_KEYS, "q"].map(key).includes(name)),
        ),
      );
      await txn.rollback();
    },
  },
  {
    name: "multi-page scans in both directions return deleted keys in an earlier snapshot",
    run: async (context) => {
      const { client1, client2, key, range } = context;
      const names = Array.from({ length: 700 }, (_, i) => `${"amt"[i % 3]}${String(i).padStart(3, "0")}`)
        .sort();
      const ts = await write(client1, Object.fromEntries(names.map((name) => [key(name), name])));
      const deleteTxn = await client1.begin();
      for (const name of names) await deleteTxn.delete(key(name));
      await deleteTxn.commit();
      const entries = names.map((name) => [key(name), name] as const);
      for (const client of [client1, client2]) {
        assert.deepEqual(await client.snapshot(ts).scan(range), entries);
        assert.deepEqual(await client.snapshot(ts).scan({ ...range, reverse: true }), entries.toReversed());
        assert.deepEqual(await client.snapshot(ts).scan({ ...range, limit: 333 }), entries.slice(0, 333));
        assert.deepEqual(await client.snapshot(await client.timestamp()).scan(range), []);
      }
    },
  },
];
