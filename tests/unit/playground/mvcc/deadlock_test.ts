// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { DetectTable } from "../../../../src/playground/mvcc/deadlock.ts";
import type { WaitEdge } from "../../../../src/playground/mvcc/deadlock.ts";
import { latestPut } from "../../../../src/playground/mvcc/versions.ts";
import { makeWrite } from "../../../../src/playground/mvcc/records.ts";
import { ColumnFamilies } from "../../../../src/playground/mvcc/column_families.ts";
import { bytes } from "../../../helpers/gen_client.ts";

function edge(txn: number, waitFor: number, key: string = `${txn}-${waitFor}`): WaitEdge {
  return {
    txn: BigInt(txn),
    waitFor: BigInt(waitFor),
    key: bytes(key),
    keyHash: BigInt(key.length) * 1_000n + BigInt(key.charCodeAt(0)),
    resourceGroupTag: bytes(""),
  };
}

test("[TXN-120] a wait-for edge expires one second after its last refresh", () => {
  const table = new DetectTable(1_000);
  assert.equal(table.detect(edge(1, 2), 0), undefined);
  assert.notEqual(table.detect(edge(2, 1), 999), undefined);
  assert.equal(table.detect(edge(1, 2), 500), undefined);
  assert.notEqual(table.detect(edge(2, 1), 1_499), undefined);
  assert.equal(table.detect(edge(2, 1), 1_500), undefined);
});

test("[TXN-120] a wait-for edge on two keys remains until both are removed", () => {
  const table = new DetectTable(1_000);
  table.detect(edge(1, 2, "a"), 0);
  table.detect(edge(1, 2, "b"), 0);
  table.remove(1n, 2n, edge(1, 2, "a").keyHash);
  assert.equal(table.detect(edge(2, 1), 0)?.keyHash, edge(1, 2, "b").keyHash);
  table.remove(1n, 2n, edge(1, 2, "b").keyHash);
  assert.equal(table.detect(edge(2, 1), 0), undefined);
});

test("[TXN-120] [TST-009] an edge is reported as a deadlock if and only if it creates a cycle, and the wait chain is that cycle", async () => {
  const pair = fc.tuple(fc.integer({ min: 1, max: 6 }), fc.integer({ min: 1, max: 6 })).filter(([a, b]) =>
    a !== b
  );
  await fc.assert(fc.property(fc.array(pair, { maxLength: 30 }), (pairs) => {
    const table = new DetectTable(1_000);
    const graph = new Map<number, Set<number>>();
    const reaches = (from: number, to: number, visited: Set<number> = new Set()): boolean => {
      if (from === to) return true;
      if (visited.has(from)) return false;
      visited.add(from);
      return [...graph.get(from) ?? []].some((next) => reaches(next, to, visited));
    };
    for (const [txn, waitFor] of pairs) {
      const deadlock = table.detect(edge(txn, waitFor), 0);
      assert.equal(deadlock !== undefined, reaches(waitFor, txn), `${txn} waits for ${waitFor}`);
      if (deadlock === undefined) {
        graph.set(txn, (graph.get(txn) ?? new Set()).add(waitFor));
        continue;
      }
      const chain = deadlock.waitChain.map((entry) => [Number(entry.txn), Number(entry.waitForTxn)] as const);
      assert.deepEqual(chain.at(-1), [txn, waitFor]);
      chain.forEach(([, to], index) => assert.equal(to, chain[(index + 1) % chain.length]?.[0]));
    }
  }));
});

test("latestPut() ignores a record at or beyond its GC fence", () => {
  const tables = new ColumnFamilies();
  const key = bytes("k");
  const write = makeWrite({ kind: "put", startTs: 10n, shortValue: bytes("old"), gcFence: 30n });
  tables.apply([{ column: "write", key, commitTs: 20n, write }]);
  assert.equal(latestPut(tables, key, 29n, 29n)?.commitTs, 20n);
  assert.equal(latestPut(tables, key, 30n, 30n), undefined);
  tables.apply([{ column: "write", key, commitTs: 20n, write: { ...write, gcFence: 0n } }]);
  assert.equal(latestPut(tables, key, 30n, 30n)?.commitTs, 20n);
});
