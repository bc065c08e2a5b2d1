// SPDX-License-Identifier: Apache-2.0
// The store-independent parts of the change feed: row matching, ordering, the frontier and cursors.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { Event_LogType, type Event_Row, Event_Row_OpType, Event_RowSchema } from "../../../gen/cdcpb_pb.ts";
import type { KeyRange } from "../../../src/bytes/key_range.ts";
import { utf8Decode, utf8Encode } from "../../../src/bytes/utf8.ts";
import { CursorFormat } from "../../../src/changes/cursor.ts";
import { PendingChanges } from "../../../src/changes/change_buffer.ts";
import { Frontier } from "../../../src/changes/frontier.ts";
import { type RowChange, RowMatcher } from "../../../src/changes/row_matcher.ts";
import { MAX_TS } from "../../../src/types.ts";

type RowName = "PREWRITE" | "COMMIT" | "ROLLBACK" | "COMMITTED" | "INITIALIZED";

function row(
  name: RowName,
  startTs = 0n,
  { commitTs = 0n, value = "", key = "k", isDelete = false } = {},
): Event_Row {
  return create(Event_RowSchema, {
    type: Event_LogType[name],
    startTs,
    commitTs,
    key: utf8Encode(key),
    value: utf8Encode(value),
    opType: isDelete ? Event_Row_OpType.DELETE : Event_Row_OpType.PUT,
  });
}

/** Returns the emitted changes and the outcome of the last row. */
function changesOf(rows: readonly Event_Row[], checkpointTs = 10n): readonly [string[], string] {
  const emitted: string[] = [];
  const matcher = new RowMatcher(checkpointTs, ({ commitTs, value }) => {
    emitted.push(`${commitTs}:${value === undefined ? "-" : utf8Decode(value)}`);
  });
  let outcome = "";
  for (const item of rows) outcome = matcher.processRow(item);
  return [emitted, outcome];
}

test("a transaction that exceeds the memory budget is dropped, and its commitTs is reported as missed", () => {
  const value = "v".repeat(10_000);
  const prewrites = ["a", "b", "c", "d"].map((key) => row("PREWRITE", 20n, { key, value }));
  const [commit, initialized] = [row("COMMIT", 20n, { key: "a", commitTs: 25n }), row("INITIALIZED")];
  const small = [row("PREWRITE", 21n, { value }), row("COMMIT", 21n, { commitTs: 22n })];
  const cases: [rows: Event_Row[], missedTs: bigint | undefined][] = [
    [[initialized, ...prewrites, commit], 25n],
    [[commit, ...prewrites, initialized], 25n],
    [[initialized, ...prewrites, row("ROLLBACK", 20n, { key: "a" })], undefined],
  ];
  for (const [rows, missedTs] of cases) {
    const budget = { freeBytes: 25_000 };
    const emitted: bigint[] = [];
    const matcher = new RowMatcher(10n, ({ commitTs }) => emitted.push(commitTs), budget);
    for (const item of [...rows, ...small]) assert.notEqual(matcher.processRow(item), "lost-prewrite");
    assert.deepEqual([emitted, matcher.minDroppedCommitTs, budget.freeBytes], [[22n], missedTs, 25_000]);
    matcher.processRow(row("PREWRITE", 30n, { value }));
    matcher.close();
    assert.equal(budget.freeBytes, 25_000);
  }
});

test("a commit that arrives before its prewrite is buffered until the incremental scan ends", () => {
  const rows = [
    row("COMMIT", 20n, { commitTs: 21n }),
    row("PREWRITE", 20n, { value: "v" }),
    row("INITIALIZED"),
  ];
  assert.deepEqual(changesOf(rows), [["21:v"], "initialized"]);
});

test("a COMMIT without a prewrite is ignored during the incremental scan, but is a lost prewrite after it", () => {
  const scanRows = [
    row("COMMIT", 20n, { commitTs: 21n }),
    row("COMMITTED", 20n, { commitTs: 21n, value: "v" }),
  ];
  assert.deepEqual(changesOf([...scanRows, row("INITIALIZED")]), [["21:v"], "initialized"]);
  const liveRows = [row("INITIALIZED"), row("COMMIT", 20n, { commitTs: 21n })];
  assert.deepEqual(changesOf(liveRows), [[], "lost-prewrite"]);
});

test("conflicting prewrite values during the scan count as a lost prewrite; empty values are ignored", () => {
  const values = (...texts: string[]): Event_Row[] => texts.map((value) => row("PREWRITE", 20n, { value }));
  const commit = row("COMMIT", 20n, { commitTs: 21n });
  const end = row("INITIALIZED");
  assert.deepEqual(changesOf([...values("b", "a"), commit, end]), [[], "lost-prewrite"]);
  assert.deepEqual(changesOf([...values("b", "a"), end, commit]), [[], "lost-prewrite"]);
  assert.deepEqual(changesOf([...values("b", "a"), end, ...values("c"), commit]), [["21:c"], "ok"]);
  assert.deepEqual(changesOf([...values("", "a", "a", ""), commit, end]), [["21:a"], "initialized"]);
});

test("a repeated prewrite without a value keeps the earlier value, unless it is a delete", () => {
  const first = [row("INITIALIZED"), row("PREWRITE", 20n, { value: "v" })];
  const commit = row("COMMIT", 20n, { commitTs: 21n });
  assert.deepEqual(changesOf([...first, row("PREWRITE", 20n), commit]), [["21:v"], "ok"]);
  const deleted = { commitTs: 21n, isDelete: true };
  const deleteRows = [row("PREWRITE", 20n, { isDelete: true }), row("COMMIT", 20n, deleted)];
  assert.deepEqual(changesOf([...first, ...deleteRows]), [["21:-"], "ok"]);
});

test("rollbacks and commits at or before the checkpoint emit no change", () => {
  const rows = [
    row("PREWRITE", 5n, { value: "old" }),
    row("PREWRITE", 20n, { value: "v", key: "other" }),
    row("ROLLBACK", 20n, { key: "other" }),
    row("COMMIT", 5n, { commitTs: 9n }),
    row("COMMITTED", 3n, { commitTs: 10n, value: "old" }),
    row("INITIALIZED"),
  ];
  assert.deepEqual(changesOf(rows), [[], "initialized"]);
});

function change(commitTs: bigint, startTs: bigint, key = "k"): RowChange {
  return {
    key: utf8Encode(key),
    value: utf8Encode("v"),
    oldValue: undefined,
    commitTs,
    startTs,
    txnSource: 0n,
  };
}

test("pending changes are grouped by transaction, ordered and deduplicated", () => {
  const pending = new PendingChanges();
  for (
    const item of [
      change(7n, 2n, "b"),
      change(5n, 4n),
      change(7n, 1n),
      change(7n, 2n, "a"),
      change(7n, 2n, "a"),
    ]
  ) {
    pending.add(item);
  }
  pending.add(change(9n, 8n));
  const batches = pending.takeUpTo(8n, { commitTs: 7n, startTs: 1n });
  assert.deepEqual(batches.map(({ startTs, rows }) => [startTs, rows.map(({ key }) => utf8Decode(key))]), [
    [2n, ["a", "b"]],
  ]);
  assert.deepEqual(pending.takeUpTo(MAX_TS, { commitTs: 8n, startTs: MAX_TS }).length, 1);
  assert.equal(pending.bytes, 0);
});

test("shrinkTo() drops the newest changes but keeps the oldest commit", () => {
  const pending = new PendingChanges();
  for (const ts of [3n, 1n, 2n]) pending.add(change(ts, 0n));
  assert.equal(pending.shrinkTo(0), 1n);
  assert.equal(pending.takeUpTo(MAX_TS, { commitTs: 0n, startTs: MAX_TS }).length, 1);
  assert.equal(pending.shrinkTo(0), undefined);
});

function range(start: string, end: string): KeyRange {
  return { start: utf8Encode(start), end: utf8Encode(end) };
}

function formatFrontier(frontier: Frontier): string {
  return frontier.all().map(({ start, end, ts }) => `${utf8Decode(start)}-${utf8Decode(end)}:${ts}`).join(
    " ",
  );
}

test("the frontier follows region boundaries without gaps, and a merge takes the minimum timestamp", () => {
  const frontier = new Frontier([range("a", "m"), range("p", "")], 5n);
  const [first, last] = frontier.all();
  assert.ok(first !== undefined && last !== undefined);
  frontier.alignToRegion(first, range("", "e"));
  frontier.alignToRegion(last, range("p", "t"));
  assert.equal(formatFrontier(frontier), "a-e:5 e-m:5 p-t:5 t-:5");
  frontier.setTs(first, 9n);
  const second = frontier.all()[1];
  assert.ok(second !== undefined);
  frontier.setTs(second, 7n);
  assert.equal(frontier.minTs, 5n);
  frontier.alignToRegion(first, range("", "h"));
  assert.equal(formatFrontier(frontier), "a-h:7 h-m:7 p-t:5 t-:5");
  frontier.alignToRegion(first, range("", ""));
  assert.equal(formatFrontier(frontier), "a-m:7 p-t:5 t-:5");
});

test("a cursor round-trips and is rejected for another cluster or range", () => {
  const cursorFormat = new CursorFormat({ clusterId: 7n, ranges: [range("a", "b")] });
  const position = { commitTs: 455412358402719745n, startTs: MAX_TS };
  assert.deepEqual(cursorFormat.read(cursorFormat.write(position)), position);
  for (
    const other of [{ clusterId: 8n, ranges: [range("a", "b")] }, {
      clusterId: 7n,
      ranges: [range("a", "c")],
    }]
  ) {
    assert.throws(
      () => new CursorFormat(other).read(cursorFormat.write(position)),
      /The cursor belongs to another/,
    );
  }
  assert.throws(() => cursorFormat.read("1-2-3"), RangeError);
});
