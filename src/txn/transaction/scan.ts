// SPDX-License-Identifier: Apache-2.0
// Transaction scans merge the write buffer, locked keys at forUpdateTs and the snapshot, in that order of
// precedence.

import { copyBytes, EMPTY } from "../../bytes/concat.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { keyAfter, type KeyRange } from "../../bytes/key_range.ts";
import { createScanContext, rangeAfterKey } from "../../plan/scan.ts";
import type { ScanRequest } from "../../plan/scan_options.ts";
import { runOperation } from "../../observe/lifecycle.ts";
import type { PageOpener, Pages } from "../../plan/typed_reader.ts";
import type { Entry } from "../../types.ts";
import type { BufferEntry, BufferView } from "../buffer/buffer_store.ts";
import type { ScannedPage } from "../serializable/read_set.ts";
import type { TransactionCore } from "./core.ts";
import type { TransactionReadView } from "./reads.ts";
import type { SnapshotSource } from "./source.ts";

/** Prepares a scan that merges `writes` over the transaction's snapshot. */
export function scanTransaction(
  core: TransactionCore,
  scan: ScanRequest,
  view: TransactionReadView,
): PageOpener {
  // A scan stays bound to the statement in which it was created.
  const { statement } = core.reads;
  const { session } = core.txn;
  const readLog = view.isUnvalidated ? undefined : core.reads.log;
  return (limit, timing) => {
    core.reads.lastScan = { range: scan.range, limit };
    const read = (subScan: ScanRequest): Pages => {
      const start = { name: scan.name, options: scan, defaults: core.defaults };
      const calls = createScanContext(session, start, timing);
      if (statement === undefined) return core.reads.snapshot.scanPages(subScan, calls);
      return lazyPages(
        () => runOperation(session, start, (operation) => statement.source(operation)),
        (source) => source.scanPages(subScan, calls),
      );
    };
    const record = readLog &&
      ((page: Omit<ScannedPage, "ts">) =>
        readLog.addPage(scan, { ...page, ts: statement?.readTs ?? core.reads.ts }));
    return unionPages(core, { ...scan, limit }, { writes: view.writes, read, record });
  };
}

async function* lazyPages(
  source: () => Promise<SnapshotSource>,
  scanSource: (source: SnapshotSource) => Pages,
): Pages {
  yield* scanSource(await source());
}

interface ScanSources {
  readonly writes: BufferView;
  /** Scans the snapshot. */
  readonly read: (subScan: ScanRequest) => Pages;
  /** Adds a page to the read set. Pages that were only prefetched do not count. */
  readonly record: ((page: Omit<ScannedPage, "ts">) => void) | undefined;
}

/**
 * Merges the snapshot with the buffer, like client-go's `UnionIter`. Each page is merged on demand, so writes
 * made while the caller processes a page are visible from the next one.
 */
async function* unionPages(
  core: TransactionCore,
  scan: ScanRequest,
  { writes, read, record }: ScanSources,
): Pages {
  let remainingRange: KeyRange | undefined = scan.range;
  let fetchLimit = scan.limit;
  let remainingLimit = scan.limit;
  while (remainingRange !== undefined && remainingLimit > 0) {
    const pages = read({ ...scan, range: remainingRange, limit: fetchLimit });
    let fetchedCount = 0;
    try {
      for (;;) {
        core.assertActive(scan.name);
        const { done, value: page } = await core.call({ name: scan.name }, () => pages.next());
        core.assertActive(scan.name);
        // A page covers the range up to its last key. When the scan is exhausted, the remaining range has no
        // stored keys, unless the scan stopped at its limit.
        const last: Uint8Array | undefined = done === true ? undefined : copyLastKey(page);
        if (done === true && fetchedCount >= fetchLimit) break;
        const range: KeyRange = last === undefined
          ? remainingRange
          : truncateRange(last, remainingRange, scan.reverse);
        const subScan = { ...scan, range, limit: remainingLimit };
        const stored = await applyLockedValues(core, subScan, {
          page: done === true ? [] : page,
          writes,
          record,
        });
        core.assertActive(scan.name);
        for (const merged of mergePages(subScan, { page: stored, writes })) {
          remainingLimit -= merged.length;
          yield merged;
          core.assertActive(scan.name);
        }
        if (done === true || remainingLimit <= 0) return;
        fetchedCount += page.length;
        remainingRange = last === undefined ? undefined : rangeAfterKey(last, remainingRange, scan.reverse);
        if (remainingRange === undefined) return;
      }
    } finally {
      await pages.return();
    }
    // Buffered deletes hid some rows, so the limit is not reached yet. Double the fetch size to bound the
    // number of rounds.
    fetchLimit *= 2;
  }
}

interface PageAndWrites {
  /** All stored entries in the range. */
  readonly page: readonly Entry[];
  readonly writes: BufferView;
}

/** Replaces the locked keys in a page's range with their latest values; see `needsCurrentRead()`. */
async function applyLockedValues(
  core: TransactionCore,
  scan: ScanRequest,
  { page, writes, record }: PageAndWrites & Pick<ScanSources, "record">,
): Promise<readonly Entry[]> {
  const { name, range, reverse } = scan;
  const lockedKeys = currentReadKeys(core, range);
  if (lockedKeys === undefined) {
    record?.({ range, rows: page, except: undefined });
    return page;
  }
  const validationMode = record === undefined ? "nothing" : scan.isKeysOnly ? "existence" : "values";
  const latestValues = await core.call(
    { name },
    () =>
      core.run(
        name,
        scan,
        (operation) =>
          core.reads.batchGet([...lockedKeys], { operation, writes, validation: validationMode }),
      ),
  );
  const stored = page.filter(({ key }) => !lockedKeys.has(key));
  record?.({ range, rows: stored, except: lockedKeys });
  for (const [key, value] of latestValues) stored.push({ key: copyBytes(key), value });
  return stored.sort((a, b) => reverse ? compareBytes(b.key, a.key) : compareBytes(a.key, b.key));
}

function currentReadKeys({ locks, reads, buffer }: TransactionCore, range: KeyRange): KeySet | undefined {
  if (locks.size === 0 || locks.forUpdateTs <= reads.ts) return undefined;
  const lockedKeys = new KeySet();
  for (const { key } of buffer.entries(range, { lockOnly: true })) {
    if (reads.needsCurrentRead(key)) lockedKeys.add(key);
  }
  return lockedKeys.size === 0 ? undefined : lockedKeys;
}

/** Merges buffered writes into stored entries, in bounded pages. The caller may write between pages. */
function* mergePages(
  { range, limit, batchSize = MAX_PAGE_KEYS, reverse, isKeysOnly }: ScanRequest,
  { page, writes }: PageAndWrites,
): Generator<readonly Entry[], void, undefined> {
  let remainingRange: KeyRange | undefined = range;
  let pageIndex = 0;
  let remainingLimit = limit;
  while (remainingRange !== undefined && remainingLimit > 0) {
    const merged: Entry[] = [];
    const pageLimit = Math.min(batchSize, remainingLimit);
    const bufferIterator = writes.entries(remainingRange, { reverse })[Symbol.iterator]();
    let buffered = bufferIterator.next();
    while (merged.length < pageLimit) {
      const stored = page[pageIndex];
      const order = compareEntries(buffered.done === true ? undefined : buffered.value, stored, reverse);
      if (order === undefined) break;
      if (order >= 0) pageIndex++;
      if (order > 0) {
        if (stored !== undefined) merged.push(stored);
        continue;
      }
      const { key, write } = buffered.value as BufferEntry;
      if (write.kind === "value") {
        merged.push({ key: key.slice(), value: isKeysOnly ? EMPTY : write.value.slice() });
      }
      buffered = bufferIterator.next();
    }
    bufferIterator.return?.(undefined);
    const last: Uint8Array | undefined = copyLastKey(merged);
    if (last === undefined) return;
    remainingLimit -= merged.length;
    yield merged;
    remainingRange = rangeAfterKey(last, remainingRange, reverse);
  }
}

/** Negative if the buffered entry comes first, positive if the stored one does, 0 for the same key. */
function compareEntries(
  buffered: BufferEntry | undefined,
  stored: Entry | undefined,
  isReverse: boolean,
): number | undefined {
  if (buffered === undefined) return stored === undefined ? undefined : 1;
  if (stored === undefined) return -1;
  const order = compareBytes(buffered.key, stored.key);
  return isReverse ? -order : order;
}

/** Truncates a range after `key` in scan direction. */
function truncateRange(key: Uint8Array, { start, end }: KeyRange, isReverse: boolean): KeyRange {
  return isReverse ? { start: key, end } : { start, end: keyAfter(key) };
}

/**
 * Returns a copy, because the scan resumes from this key after the caller has received the page and may have
 * modified it.
 */
function copyLastKey(page: readonly Entry[]): Uint8Array | undefined {
  const last = page.at(-1);
  return last && copyBytes(last.key);
}

// Buffered entries are already in memory; larger pages would only block the event loop.
const MAX_PAGE_KEYS = 1_024;
