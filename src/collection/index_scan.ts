// SPDX-License-Identifier: Apache-2.0
// The `limit` of an index scan counts records. Stale entries yield none, so the scan may need more entries.

import type { TupleItem } from "../codec/tuple.ts";
import type { ScanOptions } from "../plan/scan_options.ts";
import { type ScanPage, ScanResult } from "../plan/scan_result.ts";
import { runComposite } from "../txn/transaction/composite_call.ts";
import type { Entry } from "../types.ts";

type IndexKey = readonly TupleItem[];
type IndexRow = Entry<IndexKey, Uint8Array>;

export interface IndexScan<T> {
  /** The snapshot or transaction. */
  readonly root: object;
  readonly options: ScanOptions | undefined;
  open(options: ScanOptions<IndexKey> | undefined): ScanResult<IndexRow>;
  /** Reads the records of the entries that are not stale. */
  load(page: readonly IndexRow[]): Promise<T[]>;
}

/** Throws immediately if an option is invalid. */
export function scanIndex<T>(scan: IndexScan<T>): ScanResult<T> {
  const entries = scan.open(scan.options);
  const limit = scan.options?.limit ?? Infinity;
  if (limit === Infinity) return entries.mapPages(scan.load);
  const options = { ...scan.options, limit };
  return new ScanResult(() => recordPages(scan, options), {
    readPage: () => readPage(scan, options),
    run: (work) => runComposite(scan.root, { name: "txn.scan", nested: ["txn.scan", "txn.batchGet"] }, work),
  });
}

type LimitedScan = ScanOptions<IndexKey> & { readonly limit: number };

async function* recordPages<T>(
  scan: IndexScan<T>,
  options: LimitedScan,
): AsyncGenerator<T[], void, undefined> {
  for (let missing = options.limit;;) {
    let [count, after] = [0, options.after];
    for await (const page of scan.open(options).pages()) {
      [count, after] = [count + page.length, page.at(-1)?.key];
      const records = (await scan.load(page)).slice(0, missing);
      missing -= records.length;
      if (records.length > 0) yield records;
      if (missing === 0) return;
    }
    if (count < options.limit) return;
    options = { ...options, after, cursor: undefined, limit: options.limit * 2 };
  }
}

/** A cursor exists only for the end of a page of entries, so a page with too many records is read again. */
async function readPage<T>(scan: IndexScan<T>, options: LimitedScan): Promise<ScanPage<T>> {
  const items: T[] = [];
  let { limit } = options;
  for (let position = options;;) {
    const { items: entries, cursor } = await scan.open({ ...position, limit }).toPage();
    const records = await scan.load(entries);
    if (items.length + records.length > options.limit) {
      limit = Math.max(options.limit - items.length, limit >> 1);
      continue;
    }
    for (const record of records) items.push(record);
    if (cursor === undefined || items.length === options.limit) return { items, cursor };
    position = { ...options, after: undefined, cursor };
    limit = records.length === 0
      ? Math.min(limit * 2, options.limit + MAX_EXTRA_ENTRIES)
      : options.limit - items.length;
  }
}

const MAX_EXTRA_ENTRIES = 4_096;
