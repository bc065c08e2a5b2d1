// SPDX-License-Identifier: Apache-2.0
// Scan pagination on raw data, snapshots and transactions.

import assert from "node:assert/strict";
import { codec, type ScanOptions, type ScanPage } from "../../mod.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";

/** A reader over the keys 1 to 9. */
interface NumberReader {
  scanKeys(
    range: { readonly start?: bigint; readonly end?: bigint },
    options?: ScanOptions<bigint>,
  ): { toArray(): Promise<bigint[]>; toPage(): Promise<ScanPage<bigint>> };
  scan(
    range: { readonly start?: bigint },
    options?: ScanOptions<bigint>,
  ): { toPage(): Promise<ScanPage<{ readonly key: bigint; readonly value: string }>> };
}

const NUMBERS = [1n, 2n, 3n, 4n, 5n, 6n, 7n, 8n, 9n];
const CODECS = { key: codec.uint64, value: codec.utf8 };

/** Runs `body` on each kind of reader of the data mode. */
async function forEachReader(
  { client, prefix }: Fixture,
  isRaw: boolean,
  body: (numbers: NumberReader) => Promise<void>,
): Promise<void> {
  if (isRaw) {
    const view = client.raw.sub(prefix, CODECS);
    await view.batchPut(NUMBERS.map((n) => [n, `v${n}`]));
    return await body(view);
  }
  await client.transaction((txn) => {
    const view = txn.sub(prefix, CODECS);
    for (const n of NUMBERS.filter((n) => n % 3n !== 0n)) view.put(n, `v${n}`);
    view.put(10n, "v10");
  });
  // A transaction's scan also paginates over its buffered writes.
  await using txn = await client.begin();
  const view = txn.sub(prefix, CODECS);
  for (const n of [3n, 6n, 9n]) view.put(n, `v${n}`);
  view.delete(10n);
  await body(view);
  await txn.commit();
  await body((await client.snapshot()).sub(prefix, CODECS));
}

export function pagingSuite(backend: Backend): void {
  const isRaw = backend.mode === "raw";

  contract(
    backend,
    "a scan with `after` resumes past that key in either direction and stays within its range",
    {},
    async (fixture) => {
      await forEachReader(fixture, isRaw, async (numbers) => {
        const keys = (
          range: { start?: bigint; end?: bigint },
          options: ScanOptions<bigint>,
        ): Promise<bigint[]> => numbers.scanKeys(range, options).toArray();
        assert.deepEqual(await keys({}, { after: 7n }), [8n, 9n]);
        assert.deepEqual(await keys({}, { after: 3n, reverse: true }), [2n, 1n]);
        assert.deepEqual(await keys({ start: 5n, end: 7n }, { after: 2n }), [5n, 6n]);
        assert.deepEqual(await keys({ start: 5n, end: 7n }, { after: 8n, reverse: true }), [6n, 5n]);
        assert.deepEqual(await keys({ start: 5n, end: 7n }, { after: 7n }), []);
        assert.deepEqual(await keys({}, { after: 1n, reverse: true }), []);
        assert.deepEqual(await keys({}, { after: 100n, reverse: true, limit: 1 }), [9n]);
      });
    },
  );

  contract(backend, "following cursors returns every page exactly once", {}, async (fixture) => {
    await forEachReader(fixture, isRaw, async (numbers) => {
      for (const reverse of [false, true]) {
        for (const limit of [2, 3, 9, 20]) {
          const pages: bigint[][] = [];
          let cursor: string | undefined;
          do {
            const page = await numbers.scanKeys({}, { reverse, limit, cursor }).toPage();
            pages.push(page.items);
            cursor = page.cursor;
            if (cursor !== undefined) assert.match(cursor, /^[\w-]+$/);
          } while (cursor !== undefined);
          assert.deepEqual(pages.flat(), reverse ? NUMBERS.toReversed() : NUMBERS);
          assert.equal(pages.length, Math.ceil(9 / limit));
        }
      }
      // scan() and scanKeys() share cursors, and the page size may change between pages.
      const first = await numbers.scan({ start: 2n }, { limit: 2 }).toPage();
      assert.deepEqual(first.items, [{ key: 2n, value: "v2" }, { key: 3n, value: "v3" }]);
      const lastPage = await numbers.scanKeys({ start: 2n }, { limit: 50, cursor: first.cursor }).toPage();
      assert.deepEqual(lastPage, { items: NUMBERS.slice(3), cursor: undefined });
      const emptyPage = await numbers.scanKeys({ start: 50n }, { limit: 1, cursor: null }).toPage();
      assert.deepEqual(emptyPage, { items: [], cursor: undefined });
    });
  });

  contract(backend, "a corrupt cursor, or one from another scan, is rejected", {}, async (fixture) => {
    await forEachReader(fixture, isRaw, async (numbers) => {
      const { cursor = "" } = await numbers.scanKeys({}, { limit: 2 }).toPage();
      const mismatchError = { name: "RangeError", message: /with another range or direction/ };
      assert.throws(() => numbers.scanKeys({}, { cursor, reverse: true }), mismatchError);
      assert.throws(() => numbers.scanKeys({ start: 1n }, { cursor }), mismatchError);
      const corruptError = { name: "RangeError", message: /damaged/ };
      for (const text of ["", "x", "&%", cursor.slice(1), `${cursor}A`, cursor.replace(/.$/, "!")]) {
        assert.throws(() => numbers.scanKeys({}, { cursor: text }), corruptError, text);
      }
      assert.throws(() => numbers.scanKeys({}, { cursor: 3 as never }), TypeError);
      assert.throws(() => numbers.scanKeys({}, { cursor, after: 1n }), TypeError);
      await assert.rejects(numbers.scanKeys({}, { cursor }).toPage(), TypeError);
    });
  });
}
