// SPDX-License-Identifier: Apache-2.0
// Scans of a transaction: what it has written itself, over what is there of the keys that it has locked,
// over what was there when it began.

import { copyBytes, EMPTY } from "../../bytes/concat.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { keyAfter, type KeyRange } from "../../bytes/key_range.ts";
import { after, pageCallsOf } from "../../plan/scan.ts";
import type { ScanRequest } from "../../plan/scan_request.ts";
import { runOperation } from "../../plan/session.ts";
import type { Pages, ScanPass } from "../../plan/typed_reader.ts";
import type { Entry } from "../../types.ts";
import type { BufferEntry, BufferView } from "../buffer/pending_write.ts";
import type { ScannedPage } from "../serializable/read_set.ts";
import type { TransactionCore } from "./core.ts";
import type { ReadView } from "./reads.ts";
import type { SnapshotSource } from "./source.ts";

/** Prepares a scan that merges `writes` over the transaction's snapshot. */
export function scanTransaction(core: TransactionCore, scan: ScanRequest, view: ReadView): ScanPass {
  // The scan belongs to the statement that it was begun in.
  const { statement } = core.reads;
  const { session } = core.txn;
  const log = view.isUnvalidated ? undefined : core.reads.log;
  return (limit, timing) => {
    const read = (part: ScanRequest): Pages => {
      const start = { name: scan.name, options: scan, defaults: core.defaults };
      const calls = pageCallsOf(session, start, timing);
      if (statement === undefined) return core.reads.snapshot.scanPages(part, calls);
      return pagesOfLater(
        () => runOperation(session, start, (operation) => statement.source(operation)),
        (source) => source.scanPages(part, calls),
      );
    };
    const record = log &&
      ((page: Omit<ScannedPage, "ts">) =>
        log.addPage(scan, { ...page, ts: statement?.readTs ?? core.reads.ts }));
    return unionPages(core, { ...scan, limit }, { writes: view.writes, read, record });
  };
}

async function* pagesOfLater(
  source: () => Promise<SnapshotSource>,
  pagesOf: (source: SnapshotSource) => Pages,
): Pages {
  yield* pagesOf(await source());
}

interface Layers {
  readonly writes: BufferView;
  /** Pages of what was there when the transaction began. */
  readonly read: (part: ScanRequest) => Pages;
  /** Adds a page to the read set. Pages that were only prefetched do not count. */
  readonly record: ((page: Omit<ScannedPage, "ts">) => void) | undefined;
}

/**
 * The pages of both. Each is put together in one go when it is asked for: writes that are made while
 * one is worked on show from the next one on.
 */
async function* unionPages(
  core: TransactionCore,
  scan: ScanRequest,
  { writes, read, record }: Layers,
): Pages {
  let rest: KeyRange | undefined = scan.range;
  let wanted = scan.limit;
  let remaining = scan.limit;
  while (rest !== undefined && remaining > 0) {
    const pages = read({ ...scan, range: rest, limit: wanted });
    let seen = 0;
    try {
      for (;;) {
        core.assertActive(scan.name);
        const { done, value: page } = await core.call({ name: scan.name }, () => pages.next());
        core.assertActive(scan.name);
        // Behind the last key of a page there may be more; behind the last page there is not, unless
        // the limit ended it.
        const last: Uint8Array | undefined = done === true ? undefined : lastKeyOf(page);
        if (done === true && seen >= wanted) break;
        const range: KeyRange = last === undefined ? rest : upTo(last, rest, scan.reverse);
        const part = { ...scan, range, limit: remaining };
        const there = await withLocked(core, part, { page: done === true ? [] : page, writes, record });
        core.assertActive(scan.name);
        for (const merged of mergedPages(part, { page: there, writes })) {
          remaining -= merged.length;
          yield merged;
          core.assertActive(scan.name);
        }
        if (done === true || remaining <= 0) return;
        seen += page.length;
        rest = last === undefined ? undefined : after(last, rest, scan.reverse);
        if (rest === undefined) return;
      }
    } finally {
      await pages.return();
    }
    // What was deleted here made it come out short. More at a time, so that few rounds are enough.
    wanted *= 2;
  }
}

interface PageAndWrites {
  /** All that the snapshot has in the range. */
  readonly page: readonly Entry[];
  readonly writes: BufferView;
}

/** A page with the locked keys of its range as they are since their locks; see `isNewerByLock()`. */
async function withLocked(
  core: TransactionCore,
  scan: ScanRequest,
  { page, writes, record }: PageAndWrites & Pick<Layers, "record">,
): Promise<readonly Entry[]> {
  const { name, range, reverse } = scan;
  const locked = newerByLock(core, range);
  if (locked === undefined) {
    record?.({ range, rows: page, except: undefined });
    return page;
  }
  const validates = record === undefined ? "nothing" : scan.isKeysOnly ? "existence" : "values";
  const found = await core.call(
    { name },
    () => core.run(name, scan, (operation) => core.reads.many([...locked], { operation, writes, validates })),
  );
  const there = page.filter(({ key }) => !locked.has(key));
  record?.({ range, rows: there, except: locked });
  for (const [key, value] of found) there.push({ key: copyBytes(key), value });
  return there.sort((a, b) => reverse ? compareBytes(b.key, a.key) : compareBytes(a.key, b.key));
}

function newerByLock({ locks, reads, buffer }: TransactionCore, range: KeyRange): KeySet | undefined {
  if (locks.size === 0 || locks.forUpdateTs <= reads.ts) return undefined;
  const locked = new KeySet();
  for (const { key } of buffer.entries(range, { lockOnly: true })) {
    if (reads.isNewerByLock(key)) locked.add(key);
  }
  return locked.size === 0 ? undefined : locked;
}

/** What is in a range, as pages of bounded size; the caller may write between two of them. */
function* mergedPages(
  { range, limit, batchSize = MAX_PAGE_KEYS, reverse, isKeysOnly }: ScanRequest,
  { page, writes }: PageAndWrites,
): Generator<readonly Entry[], void, undefined> {
  let rest: KeyRange | undefined = range;
  let from = 0;
  let remaining = limit;
  while (rest !== undefined && remaining > 0) {
    const merged: Entry[] = [];
    const room = Math.min(batchSize, remaining);
    const pending = writes.entries(rest, { reverse })[Symbol.iterator]();
    let own = pending.next();
    while (merged.length < room) {
      const there = page[from];
      const order = orderOf(own.done === true ? undefined : own.value, there, reverse);
      if (order === undefined) break;
      if (order >= 0) from++;
      if (order > 0) {
        if (there !== undefined) merged.push(there);
        continue;
      }
      const { key, write } = own.value as BufferEntry;
      if (write.kind === "value") {
        merged.push({ key: key.slice(), value: isKeysOnly ? EMPTY : write.value.slice() });
      }
      own = pending.next();
    }
    pending.return?.(undefined);
    const last: Uint8Array | undefined = lastKeyOf(merged);
    if (last === undefined) return;
    remaining -= merged.length;
    yield merged;
    rest = after(last, rest, reverse);
  }
}

/** Below 0: the buffer's entry is next; above 0: the other one; 0: both are of one key. */
function orderOf(
  own: BufferEntry | undefined,
  there: Entry | undefined,
  isReverse: boolean,
): number | undefined {
  if (own === undefined) return there === undefined ? undefined : 1;
  if (there === undefined) return -1;
  const order = compareBytes(own.key, there.key);
  return isReverse ? -order : order;
}

/** The part of a range until a key, with it. */
function upTo(key: Uint8Array, { start, end }: KeyRange, isReverse: boolean): KeyRange {
  return isReverse ? { start: key, end } : { start, end: keyAfter(key) };
}

/** A copy: the scan resumes from it after the page has been handed out. */
function lastKeyOf(page: readonly Entry[]): Uint8Array | undefined {
  const last = page.at(-1);
  return last && copyBytes(last.key);
}

// Entries of the buffer alone are in memory anyway; more at a time would only hold up the others.
const MAX_PAGE_KEYS = 1_024;
