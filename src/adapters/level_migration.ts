// SPDX-License-Identifier: Apache-2.0
// Earlier releases ignored the `prefix` of a Level database and stored its entries under the default prefix. Nothing
// records which database wrote an entry, so each one gets a copy of all that it could read. The originals stay.

import { concatBytes } from "../bytes/concat.ts";
import type { Client } from "../client/client.ts";
import { internalsOf } from "../client/internals.ts";
import { structured } from "../codec/structured.ts";
import { TikvError } from "../errors.ts";
import type { Transaction } from "../txn/transaction/api.ts";

/**
 * Committed with each page, so a migration resumes after a crash and several processes can run it
 * concurrently.
 */
interface Progress {
  readonly after?: Uint8Array | undefined;
  readonly copied: number;
  readonly isDone: boolean;
}

/** Copies the entries of earlier releases to `prefix`, once. */
export async function migrateIgnoredPrefix(client: Client, prefix: string): Promise<void> {
  let progress: Progress;
  const options = { mode: "pessimistic", maxAttempts: Infinity, isolation: "snapshot" } as const;
  do {
    progress = await client.transaction((txn) => copyPage(txn, prefix), options);
  } while (!progress.isDone);
  if (progress.copied === 0) return;
  internalsOf(client).warn(
    `Copied ${progress.copied} Level entries from "${DEFAULT_PREFIX}" to "${prefix}": an earlier release ignored "prefix"`,
  );
}

async function copyPage(txn: Transaction, prefix: string): Promise<Progress> {
  const migrations = txn.sub("migrated/level/", { value: structured<Progress>() });
  const source = txn.sub(DEFAULT_PREFIX);
  if ((await migrations.get(prefix))?.isDone === true || await isEmpty(source)) return NOTHING_TO_DO;
  // The lock serializes processes that start together, which would otherwise conflict on the same page.
  let { after, copied, isDone }: Progress = await migrations.getForUpdate(prefix) ??
    { copied: 0, isDone: false };
  if (isDone) return NOTHING_TO_DO;
  const target = txn.sub(prefix);
  let [keys, sizeBytes] = [0, 0];
  const page = [];
  isDone = true;
  for await (const entry of source.scan({}, { after })) {
    if (entry.value[0] === LEGACY_MARK) page.push(entry);
    after = entry.key;
    sizeBytes += entry.value.length;
    isDone = ++keys < PAGE_KEYS && sizeBytes < PAGE_BYTES;
    if (!isDone) break;
  }
  if (copied === 0 && page.length > 0 && !await isEmpty(target)) {
    throw new TikvError(
      "misuse",
      `Both "${prefix}" and "${DEFAULT_PREFIX}" contain data, and an earlier release ignored "prefix". ` +
        `Set "keyPrefix" to the one that holds this database`,
    );
  }
  for (const { key, value } of page) target.put(key, concatBytes(MARK, value.subarray(1)));
  const progress = { after, copied: copied + page.length, isDone };
  migrations.put(prefix, progress);
  return progress;
}

async function isEmpty(view: Transaction): Promise<boolean> {
  return (await view.scanKeys({}, { limit: 1 }).toArray()).length === 0;
}

export const DEFAULT_PREFIX = "level/";
/** The first byte of every value, because transactions reject empty values. Readers of all releases skip it. */
export const MARK: Uint8Array = Uint8Array.of(2);
/** The first byte in releases that ignored `prefix`. */
const LEGACY_MARK = 1;
const NOTHING_TO_DO: Progress = { copied: 0, isDone: true };
const PAGE_KEYS = 256;
const PAGE_BYTES = 4 * 1024 * 1024;
