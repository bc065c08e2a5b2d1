// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { SpanLike, SpanValue, TracerLike } from "../../../src/observe/tracer.ts";
import { begin, openRecording, seed, startTxnFixture } from "../../helpers/txn_fixture.ts";

interface Span {
  readonly name: string;
  readonly attributes: Readonly<Record<string, SpanValue>>;
  isError: boolean;
  endCount: number;
}

function recorder(): { readonly spans: Span[]; readonly tracer: TracerLike } {
  const spans: Span[] = [];
  return {
    spans,
    tracer: {
      startSpan(name, options): SpanLike {
        const span: Span = { name, attributes: options?.attributes ?? {}, isError: false, endCount: 0 };
        spans.push(span);
        return {
          setAttribute: () => {},
          setStatus: () => span.isError = true,
          end: () => void span.endCount++,
        };
      },
    },
  };
}

test("[CFG-028] [OBS-050] each transaction call and scan page has a span, and no span contains a key", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const { spans, tracer } = recorder();
  await seed(fixture, await openRecording(fixture), { secret1: "1", secret2: "2", secret3: "3" });
  const client = await openRecording(fixture, { tracer });
  await clock.run(client.txns.run(async (txn) => {
    await txn.get("secret1");
    await txn.getForUpdate("secret2");
    await txn.scan({ prefix: "secret" }, { batchSize: 2 }).toArray();
    txn.put("secret1", "4");
  }, { mode: "pessimistic" }));
  assert.deepEqual(spans.map(({ name }) => name), [
    "transaction",
    "txn.get",
    "txn.getForUpdate",
    "txn.scan",
    // The page with the locked key has an extra span, for reading that key's latest value.
    "txn.scan",
    "txn.scan",
    "txn.commit",
  ]);
  for (const { name, attributes, endCount, isError } of spans) {
    assert.deepEqual(attributes, { "db.system.name": "tikv", "db.operation.name": name });
    assert.deepEqual([endCount, isError], [1, false]);
  }
});

test("a call that fails ends its span with an error", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const { spans, tracer } = recorder();
  const client = await openRecording(fixture, { tracer });
  const other = await openRecording(fixture);
  const txn = await begin(fixture, client, { mode: "optimistic" });
  txn.put("a", "1");
  await seed(fixture, other, { a: "2" });
  await assert.rejects(clock.run(txn.commit()));
  assert.deepEqual(spans.map(({ name, isError, endCount }) => [name, isError, endCount]), [
    ["begin", false, 1],
    ["txn.commit", true, 1],
  ]);
});
