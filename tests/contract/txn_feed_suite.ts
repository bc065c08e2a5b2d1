// SPDX-License-Identifier: Apache-2.0
// Transactional change feeds and watches.

import assert from "node:assert/strict";
import { type ChangeEvent, codec, type Timestamp } from "../../mod.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";
import { scanAll, splitAt, text, write } from "./txn_fixture.ts";

/** Applies a feed's changes to a map until `shouldStop` returns true. */
async function follow(
  { client, prefix }: Pick<Fixture, "client" | "prefix">,
  since: Timestamp | string | undefined,
  shouldStop: (data: ReadonlyMap<string, string>, event: ChangeEvent<string>) => boolean,
): Promise<{ readonly data: Map<string, string>; readonly cursor: string; readonly transactions: number }> {
  const data = new Map<string, string>();
  let transactions = 0;
  let lastTs = 0n;
  for await (const event of client.changes({ prefix }, { since }).sub(prefix, { key: codec.utf8 })) {
    assert.ok(event.ts >= lastTs, "events are out of order");
    lastTs = event.ts;
    if (event.kind === "transaction") transactions++;
    for (const { key, value } of event.changes) {
      if (value === undefined) data.delete(key);
      else data.set(key, text(value) ?? "");
    }
    if (shouldStop(data, event)) return { data, cursor: event.cursor, transactions };
  }
  throw new Error("the feed ended");
}

export function txnFeedSuite(backend: Backend): void {
  const needs = ["change-feed"] as const;
  contract(
    backend,
    "a feed emits changes after `since` in order, with old values",
    { needs },
    async (fixture) => {
      const { client, prefix } = fixture;
      const { ts } = await client.snapshot();
      const long = "x".repeat(5_000);
      await write(fixture, { a: "1", b: long });
      await client.transaction((txn) => txn.sub(prefix).delete("a"), { commit: "2pc" });
      const received: string[] = [];
      for await (const { changes } of client.changes({ prefix }, { since: ts }).sub(prefix)) {
        received.push(
          ...changes.map(({ key, value, oldValue }) =>
            `${text(key)}: ${text(oldValue)?.length} ${text(value)?.length}`
          ),
        );
        if (received.length === 3) break;
      }
      assert.deepEqual(received, ["a: undefined 1", "b: undefined 5000", "a: 1 undefined"]);
    },
  );

  for (const commit of ["1pc", "async", "2pc"] as const) {
    contract(backend, `a feed emits a live ${commit} commit and resumes from its cursor`, {
      needs: ["change-feed", "split"],
    }, async (fixture) => {
      const { client, prefix } = fixture;
      await splitAt(fixture, "m");
      const { ts } = await client.snapshot();
      const put = (entries: Readonly<Record<string, string>>): Promise<void> =>
        client.transaction((txn) => {
          for (const [key, value] of Object.entries(entries)) txn.sub(prefix).put(key, value);
        }, { commit });
      let writePromise: Promise<void> | undefined;
      const first = await follow(fixture, ts, (data, { kind }) => {
        // The first resolved event shows that all regions are subscribed.
        if (kind === "resolved") writePromise ??= put({ a: "1", z: "1" });
        return data.size === 2;
      });
      await writePromise;
      assert.equal(first.transactions, 1);
      await put({ z: "2" });
      const second = await follow(fixture, first.cursor, (data) => data.size > 0);
      assert.deepEqual([...second.data], [["z", "2"]]);
    });
  }

  contract(backend, "a feed neither loses nor duplicates changes during splits and leader transfers", {
    needs: ["change-feed", "split", "leaders"],
  }, async (fixture) => {
    const { client, control, prefix } = fixture;
    const { ts } = await client.snapshot();
    const writer = (async () => {
      for (let n = 0; n < 12; n++) {
        await write(fixture, { [`k${n}`]: "1", same: String(n) });
        if (n % 4 === 1) await control.split(`${prefix}k${n}`);
        if (n % 4 === 3) await control.transferLeader(`${prefix}k${n}`);
      }
    })();
    const { data, transactions } = await follow(
      fixture,
      ts,
      (data) => data.size === 13 && data.get("same") === "11",
    );
    await writer;
    assert.equal(transactions, 12);
    assert.deepEqual(Object.fromEntries(data), await scanAll(fixture));
  });

  contract(backend, "a watch emits the latest state of its keys", { needs }, async (fixture) => {
    const { client, prefix } = fixture;
    await write(fixture, { a: "1", b: "1" });
    const received: (string | undefined)[] = [];
    for await (const { entries } of client.watch([`${prefix}a`, `${prefix}c`], { value: codec.utf8 })) {
      received.push(entries.get(`${prefix}a`), entries.get(`${prefix}c`));
      if (received.length > 2) break;
      await write(fixture, { b: "2", c: "2" });
    }
    assert.deepEqual(received, ["1", undefined, "1", "2"]);
  });
}
