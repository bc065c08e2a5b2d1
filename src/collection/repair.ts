// SPDX-License-Identifier: Apache-2.0
// The transactions of reindex() and migrate(). Each locks the records whose entries it changes, because a writer
// with another codec writes other index keys and would not conflict on them.

import { equalBytes } from "../bytes/compare.ts";
import { copyBytes } from "../bytes/concat.ts";
import { writeCbor } from "../codec/cbor_write.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { Claims } from "./claims.ts";
import { hasEntry, type IndexEntry, type Indexing } from "./layout.ts";
import { ReadCache } from "./read_cache.ts";
import { type AnyLayout, StoredRecord } from "./stored_record.ts";

/** How a page is repaired. */
export interface RepairContext {
  readonly layout: AnyLayout;
  readonly txn: Transaction;
  /** Also stores each record as the codec encodes it now. */
  readonly rewrites: boolean;
  /** Only in a dry run. */
  readonly claimed: Claims | undefined;
}

/** Why a record is left out of an index, or is left as it is. */
export interface Problem {
  readonly own: Uint8Array;
  readonly index: string | undefined;
  readonly reason: string;
  readonly duplicate?: IndexEntry;
}

/** What the repair of a page did. */
export class PageRepair {
  entries = 0;
  rewritten = 0;
  removed = 0;
  readonly added: IndexEntry[] = [];
  readonly problems: Problem[] = [];
  /** The keys of the records whose index entries changed. */
  readonly changed: Uint8Array[] = [];
}

/** Gives records their entries, deleting in the same transaction those of their earlier forms. */
export async function repairRecords(
  { layout, txn, rewrites, claimed }: RepairContext,
  keys: readonly Uint8Array[],
): Promise<PageRepair> {
  const reads = new ReadCache(txn);
  const page = new PageRepair();
  const isFree = (entry: IndexEntry): boolean => {
    const value = reads.get(entry.key);
    if (claimed?.isOwn(entry) === false) return false;
    if (value === undefined || !entry.rule.isUnique || reads.has(entry)) return true;
    const own = layout.ownerOf(entry.rule, [], value);
    const owner = new StoredRecord(layout, own, reads.get(layout.keyOf(own)));
    return !owner.fails(entry.rule) && !hasEntry(owner.indexing.entries, entry);
  };
  await reads.load(keys);
  const records = keys.flatMap((key) => {
    const [own, encoded] = [key.subarray(layout.prefix.length), reads.get(key)];
    if (encoded === undefined) return [];
    const old = new StoredRecord(layout, own, encoded);
    const { next, error } = rewrites ? reencode(layout, encoded) : {};
    if (error !== undefined && old.isDecodable) page.problems.push({ own, index: undefined, reason: error });
    const wanted = next && layout.index(own, next);
    return [{ key, own, encoded, old, next, wanted }];
  });
  const entries = records.flatMap(({ old, wanted }) => [...old.candidates, ...wanted?.entries ?? []]);
  await reads.load(entries.map(({ key }) => key));
  entries.forEach(isFree);
  await reads.load();
  for (const { key, own, encoded, old, next, wanted } of records) {
    page.entries++;
    const reportDuplicate = (duplicate: IndexEntry): number =>
      page.problems.push({ own, index: duplicate.rule.name, reason: DUPLICATE, duplicate });
    const duplicates = wanted?.entries.filter((entry) => !isFree(entry)) ?? [];
    duplicates.forEach(reportDuplicate);
    // It keeps its stored form and therefore all its entries: the previous release derives them from that form.
    if (duplicates.length > 0) continue;
    if (next !== undefined) {
      txn.put(key, next);
      page.rewritten++;
    }
    const target = wanted ?? stableOf(old.indexing, layout.index(own, encoded));
    for (const { rule, error } of target.failures) {
      page.problems.push({ own, index: rule?.name, reason: reasonOf(error) });
    }
    const changes = page.added.length + page.removed;
    for (const entry of target.entries) {
      if (!reads.has(entry)) {
        if (!isFree(entry)) {
          reportDuplicate(entry);
          continue;
        }
        if (reads.get(entry.key) !== undefined) page.removed++;
        txn.put(entry.key, entry.value);
        page.added.push(entry);
      }
      for (const other of old.candidates) {
        if (other.rule !== entry.rule || equalBytes(other.key, entry.key) || !reads.has(other)) continue;
        txn.delete(other.key);
        page.removed++;
      }
    }
    if (page.added.length + page.removed > changes) page.changed.push(key);
  }
  // A dry run leaves these entries to `removeStale()`, which counts them.
  if (claimed !== undefined) page.removed = 0;
  return page;
}

/** Deletes the index entries that no record has. */
export async function removeStale(
  { layout, txn, claimed }: RepairContext,
  keys: readonly Uint8Array[],
): Promise<PageRepair> {
  const reads = new ReadCache(txn);
  const page = new PageRepair();
  await reads.load(keys);
  const found = keys.flatMap((key) => {
    const value = reads.get(key);
    return value === undefined ? [] : [{ key, lead: layout.leadOf(key, value) }];
  });
  await reads.load(found.flatMap(({ lead }) => lead === undefined ? [] : [layout.keyOf(lead.own)]));
  const stale: { key: Uint8Array; owner?: Uint8Array; successor?: IndexEntry | undefined }[] = [];
  for (const { key, lead } of found) {
    const encoded = lead && reads.get(layout.keyOf(lead.own));
    if (lead === undefined || encoded === undefined) {
      stale.push({ key });
      continue;
    }
    const { rule, own } = lead;
    const { entries, failures } = layout.index(own, encoded);
    // A live record keeps an entry until it has the successor, and also if that is unknown.
    const isUnknown = failures.some((one) => one.rule === undefined || (one.rule === rule && rule.isUnique));
    if (isUnknown || hasEntry(entries, { key })) continue;
    stale.push({ key, owner: layout.keyOf(own), successor: entries.find((entry) => entry.rule === rule) });
  }
  await reads.load(stale.flatMap(({ successor }) => successor === undefined ? [] : [successor.key]));
  for (const { key, owner, successor } of stale) {
    if (successor !== undefined && !reads.has(successor)) {
      if (claimed === undefined || (successor.rule.isUnique && claimed.isOwn(successor) !== true)) continue;
    }
    txn.delete(key);
    page.removed++;
    if (owner !== undefined) page.changed.push(owner);
  }
  return page;
}

/** Returns the bytes that replace a stored value, if they differ, or why it cannot be rewritten. */
function reencode(
  { coding, isPlain }: AnyLayout,
  encoded: Uint8Array,
): { next?: Uint8Array; error?: string } {
  const decode = (bytes: Uint8Array): unknown => coding.values.decode(copyBytes(bytes));
  try {
    const value = decode(encoded);
    const next = coding.encodeValue(value);
    // Re-encoding with a plain codec changes no value, and could round numbers that another language wrote.
    if (isPlain || equalBytes(next, encoded)) return {};
    const restored = decode(next);
    // A randomized encoding, such as encryption, never reproduces its bytes, so the values are compared.
    const isStable = equalBytes(coding.encodeValue(restored), next) ||
      equalBytes(writeCbor(restored), writeCbor(value));
    return isStable ? { next } : { error: "The codec changes the value on each rewrite" };
  } catch (error) {
    return { error: reasonOf(error) };
  }
}

/** Fails the indexes in which two decodings of a value disagree, as with a random default. */
function stableOf(first: Indexing, second: Indexing): Indexing {
  const unstable = first.entries.filter((entry) => !hasEntry(second.entries, entry));
  const error = "The indexed value differs on each read; migrate() stores one";
  return {
    entries: first.entries.filter((entry) => !unstable.includes(entry)),
    failures: [...first.failures, ...unstable.map(({ rule }) => ({ rule, error }))],
  };
}

function reasonOf(error: unknown): string {
  return error instanceof Error && error.cause !== undefined ? `${error} (${error.cause})` : String(error);
}

const DUPLICATE = "Another record has the same value";
