// SPDX-License-Identifier: Apache-2.0
// Compares the replayed log with the source's data, to detect writes that bypassed the change feed.

import type { Client, Timestamp } from "../../mod.ts";
import { contains } from "../../src/bytes/key_range.ts";
import { formatTime } from "../args/duration.ts";
import { warn } from "../terminal/log.ts";
import { compareEntries, formatDifferences, type SortedPages } from "../transfer/compare.ts";
import { scanWithGcBarrier } from "../transfer/held_scan.ts";
import { findIntactChain } from "./files.ts";
import { gapsAfter } from "./gaps.ts";
import type { Backup, Gap } from "./manifest.ts";
import { RestoredState } from "./restored_state.ts";
import { describeSpillError } from "./spill_error.ts";

export interface Confirmation {
  /** The data matched the replayed log over the whole range. */
  readonly isConfirmed: boolean;
  /** The differences, and the timestamp of the snapshot that the replay started from. */
  readonly mismatch?: Pick<Gap, "fromTs" | "detail"> | undefined;
}

interface ConfirmOptions {
  readonly signal: AbortSignal;
  readonly onProgress?: () => void;
}

/** Compares the end of the log with the cluster at that timestamp. */
export function confirmCheckpoint(
  backup: Backup,
  client: Client,
  options: ConfirmOptions,
): Promise<Confirmation> {
  const { range, checkpointTs: ts } = backup.manifest;
  return confirm(
    backup,
    { ts, pages: scanWithGcBarrier(client, range, { ts, signal: options.signal }) },
    options,
  );
}

/** Compares the entries at `ts`, which the log has reached, with the latest snapshot plus the log. */
export async function confirm(
  backup: Backup,
  { ts, pages }: { readonly ts: Timestamp; readonly pages: SortedPages },
  { signal, onProgress }: ConfirmOptions,
): Promise<Confirmation> {
  const gapsSince = (fromTs: Timestamp): Gap[] =>
    gapsAfter(backup.manifest, fromTs).filter((gap) => gap.fromTs < ts);
  // If a gap affects only a key range, the keys outside it can still be compared.
  const isComparable = (fromTs: Timestamp): boolean =>
    gapsSince(fromTs).every(({ range }) => range !== undefined);
  const previousSnapshot = backup.manifest.snapshots.at(-1);
  if (previousSnapshot === undefined || !isComparable(previousSnapshot.ts)) return { isConfirmed: false };
  const files = { directory: backup.directory, manifest: { ...backup.manifest, gaps: [] } };
  const { chain, corruptions: errors } = await findIntactChain(files, ts, { signal });
  for (const { message } of errors.values()) warn(message);
  if (chain === undefined || !isComparable(chain.fromTs)) return { isConfirmed: false };

  const excludedRanges = gapsSince(chain.fromTs).flatMap(({ range }) => range ?? []);
  async function* filterComparable(pages: SortedPages): SortedPages {
    for await (const page of pages) {
      onProgress?.();
      yield page.filter(({ key }) => !excludedRanges.some((range) => contains(range, key)));
    }
  }
  const state = new RestoredState(files, { chain, range: backup.manifest.range, signal });
  try {
    await state.load();
    const differences = await compareEntries(
      filterComparable(state.pages()),
      filterComparable(pages),
    );
    if (differences.size === 0) return { isConfirmed: excludedRanges.length === 0 };
    const detail = `in the source: ${formatDifferences(differences)}`.slice(0, MAX_DETAIL_LENGTH);
    return { isConfirmed: false, mismatch: { fromTs: chain.fromTs, detail } };
  } catch (error) {
    const reason = describeSpillError(error);
    if (reason === undefined) throw error;
    warn(`${reason}; the log up to ${formatTime(ts)} stays unconfirmed`);
    return { isConfirmed: false };
  } finally {
    state.close();
  }
}

const MAX_DETAIL_LENGTH = 300;
