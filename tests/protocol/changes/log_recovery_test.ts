// SPDX-License-Identifier: Apache-2.0
// What a consumer of a log needs to start and to recover.

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, TikvError } from "../../../mod.ts";
import { defineLog, LogDecodeError, LogTrimmedError } from "../../../src/log/mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { inVirtualTime } from "../../helpers/virtual_cluster.ts";

const log = defineLog({ prefix: "log/", value: codec.utf8 });
const valuesOf = <T>(entries: readonly { value: T }[]): T[] => entries.map(({ value }) => value);
const errorOf = (call: Promise<unknown>): Promise<unknown> => call.then(() => undefined, (error) => error);

for (const damage of ["value", "format"]) {
  test(`log: a reader gets the entries before one with an invalid ${damage}, and skips it by its position`, () =>
    inVirtualTime({}, async ({ client, sleep }) => {
      const values = ["3", "5", damage === "value" ? "{" : "0", "8"];
      await client.transaction((txn) => values.forEach((value) => log.in(txn).append(value)));
      await sleep(1_100);
      if (damage === "format") {
        const keys = await (await client.snapshot()).scanKeys({ prefix: "log/\x02" }).toArray();
        await client.transaction((txn) => txn.put(keys[2] ?? "", Uint8Array.of(9)));
      }
      const numbers = defineLog({ prefix: "log/", value: codec.json<number>() });
      const before = await numbers.read(client);
      assert.deepEqual(valuesOf(before), [3, 5]);
      const after = before.at(-1)?.position;
      const follower = numbers.follow(client, { after })[Symbol.asyncIterator]();
      for (
        const error of [
          await errorOf(numbers.read(client, { after })),
          await errorOf(numbers.read(client, { reverse: true })),
          await errorOf(follower.next()),
        ]
      ) {
        assert.ok(error instanceof LogDecodeError && error instanceof codec.DecodeError);
        assert.ok(error.message.includes(error.position));
        assert.deepEqual(valuesOf(await numbers.read(client, { after: error.position })), [8]);
      }
    }));
}

test("log: a trimmed position is not retried, and its error has the position to resume from", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    await client.transaction((txn) => [..."abcd"].forEach((value) => log.in(txn).append(value)));
    await sleep(1_100);
    const [first, second] = await log.read(client);
    await log.trim(client, { through: second?.position ?? "" });
    let attempts = 0;
    const error = await errorOf(
      client.transaction(() => (attempts++, log.read(client, { after: first?.position }))),
    );
    assert.ok(error instanceof LogTrimmedError);
    assert.deepEqual([error.kind, error.retry, attempts], ["snapshot-too-old", "never", 1]);
    assert.ok(TikvError.is(Object.assign(new Error(), { ...error })), "a copy from another isolate");
    assert.deepEqual(valuesOf(await log.read(client, { after: error.position })), ["c", "d"]);
  }));

test("log: a reverse read returns the last readable entries, newest first", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    assert.deepEqual(await log.read(client, { reverse: true }), []);
    await client.transaction((txn) => [..."abcd"].forEach((value) => log.in(txn).append(value)));
    await sleep(1_100);
    await client.transaction((txn) => log.in(txn).append("not readable yet"));
    assert.deepEqual(valuesOf(await log.read(client, { reverse: true, limit: 2 })), ["d", "c"]);
    const [a, b] = await log.read(client);
    await log.trim(client, { through: a?.position ?? "" });
    assert.deepEqual(valuesOf(await log.read(client, { reverse: true })), ["d", "c", "b"]);
    assert.deepEqual(valuesOf(await log.read(client, { reverse: true, after: b?.position })), ["d", "c"]);
  }));

test("log: handover() omits the entries of a snapshot, and returns an earlier one that committed after it", () =>
  inVirtualTime({}, async ({ client, cluster, sleep }) => {
    const deposit = (name: string): Promise<void> =>
      client.transaction((txn) => {
        txn.put(`deposit/${name}`, "10");
        log.in(txn.sub("t/")).append(name);
      });
    await deposit("first");
    cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.delay(500));
    const slow = deposit("slow");
    await sleep(100);
    await deposit("fast");
    const snapshot = await client.snapshot();
    const deposits = await snapshot.sub("deposit/", { key: codec.utf8 }).scanKeys({}).toArray();
    assert.deepEqual(deposits, ["fast", "first"]);
    await deposit("later");
    const { entries, position } = await log.handover(client, { since: snapshot.ts, within: "t/" });
    await Promise.all([slow, sleep(1_100)]);
    assert.deepEqual(valuesOf(entries), ["slow"]);
    assert.deepEqual(valuesOf(await log.read(client, { after: position, within: "t/" })), ["later"]);
  }));

test("log: handover() of an idle log does not wait, and that of a busy one ends on abort", () =>
  inVirtualTime({}, async ({ client, clock, sleep }) => {
    await client.transaction((txn) => log.in(txn).append("old"));
    await sleep(1_100);
    const startedAt = clock.now();
    const { entries, position } = await log.handover(client, { since: (await client.snapshot()).ts });
    assert.deepEqual([entries, clock.now() - startedAt < 100], [[], true]);
    await client.transaction((txn) => log.in(txn).append("new"));
    const stop = new AbortController();
    const aborted = log.handover(client, { since: (await client.snapshot()).ts, signal: stop.signal });
    void sleep(100).then(() => stop.abort(new Error("stop")));
    await assert.rejects(aborted, /stop/);
    await sleep(1_100);
    assert.deepEqual(valuesOf(await log.read(client, { after: position })), ["new"]);
    await assert.rejects(log.handover(client, {} as never), TypeError);
  }));

test("log: close() ends a follower without waiting for its next poll", () =>
  inVirtualTime({}, async ({ open, clock, sleep }) => {
    const client = await open();
    const next = log.follow(client, { pollMs: 20_000 })[Symbol.asyncIterator]().next();
    const rejection = assert.rejects(next, { kind: "closed" });
    await sleep(500);
    const startedAt = clock.now();
    await Promise.all([client.close(), rejection]);
    assert.ok(clock.now() - startedAt < 100);
  }));
