// SPDX-License-Identifier: Apache-2.0

import { setTimeout as delay } from "node:timers/promises";
import type { Timestamp } from "../../mod.ts";
import { contains } from "../../src/bytes/key_range.ts";
import { compareEntries, type Pages, showDifferences } from "../compare.ts";
import { warn } from "../warn.ts";
import { readEntries } from "./files.ts";
import { gapsAfter } from "./gaps.ts";
import { intactChain } from "./intact_chain.ts";
import type { Backup, BackupFile, Gap } from "./manifest.ts";
import { RestoredState } from "./restored_state.ts";

export interface SnapshotCheck {
  /** The whole range was compared and is equal. */
  readonly isChecked: boolean;
  /** The difference found, and the timestamp of the snapshot that the log was replayed from. */
  readonly mismatch?: Pick<Gap, "fromTs" | "detail"> | undefined;
}

/**
 * Compares a new snapshot with the previous one plus the replayed log, to detect writes that bypassed the
 * change feed. Waits for the log to reach the snapshot, then reads both from disk in bounded memory.
 */
export async function checkSnapshot(
  backup: Backup,
  { ts, parts }: { readonly ts: Timestamp; readonly parts: readonly BackupFile[] },
  { signal, onProgress }: { readonly signal: AbortSignal; readonly onProgress: () => void },
): Promise<SnapshotCheck> {
  const gapsSince = (fromTs: Timestamp): Gap[] =>
    gapsAfter(backup.manifest, fromTs).filter((gap) => gap.fromTs < ts);
  // A gap that is confined to a range leaves the other keys comparable.
  const isComparable = (fromTs: Timestamp): boolean =>
    gapsSince(fromTs).every(({ range }) => range !== undefined);
  const previous = backup.manifest.snapshots.at(-1);
  if (previous === undefined || !isComparable(previous.ts)) return { isChecked: false };
  while (backup.manifest.checkpointTs < ts) {
    await delay(POLL_MS);
    signal.throwIfAborted();
  }
  const files = { directory: backup.directory, manifest: { ...backup.manifest, gaps: [] } };
  const { chain, faults } = await intactChain(files, ts, { signal });
  for (const { message } of faults.values()) warn(message);
  if (chain === undefined || !isComparable(chain.fromTs)) return { isChecked: false };

  const excluded = gapsSince(chain.fromTs).flatMap(({ range }) => range ?? []);
  async function* comparable(pages: Pages): Pages {
    for await (const page of pages) {
      onProgress();
      yield page.filter(({ key }) => !excluded.some((range) => contains(range, key)));
    }
  }
  const state = new RestoredState(files, { chain, range: backup.manifest.range, signal });
  try {
    await state.load();
    const differences = await compareEntries(
      comparable(state.pages()),
      comparable(readEntries(backup, parts, { signal })),
    );
    if (differences.size === 0) return { isChecked: excluded.length === 0 };
    const detail = `in the snapshot: ${showDifferences(differences)}`.slice(0, DETAIL_LENGTH);
    return { isChecked: false, mismatch: { fromTs: chain.fromTs, detail } };
  } finally {
    state.close();
  }
}

const POLL_MS = 25;
const DETAIL_LENGTH = 300;
