// SPDX-License-Identifier: Apache-2.0

import { timestampOf } from "../../mod.ts";
import { formatTime } from "../args/duration.ts";
import { formatRange } from "../args/options.ts";
import type { CoverageRecords, Gap, Manifest } from "./manifest.ts";

/** Merges gap and omission records. If a gap was recorded twice, the record that ends later wins. */
export function mergeGapRecords(records: readonly CoverageRecords[]): CoverageRecords {
  const gaps = new Map<string, Gap>();
  for (const gap of records.flatMap((record) => record.gaps)) {
    const key = `${gap.cause} ${gap.fromTs} ${gap.range && formatRange(gap.range)}`;
    if (gap.toTs > (gaps.get(key)?.toTs ?? 0n)) gaps.set(key, gap);
  }
  return {
    gaps: [...gaps.values()].sort((a, b) => Number(a.toTs - b.toTs)),
    omitted: [...new Set(records.flatMap((record) => record.omitted))].sort(),
  };
}

/** Returns the gaps that end after a snapshot, and so limit its restorable window. */
export function gapsAfter({ gaps }: Pick<CoverageRecords, "gaps">, snapshotTs: bigint): Gap[] {
  return gaps.filter(({ toTs }) => toTs > snapshotTs);
}

/** Returns the gaps that are still on record. They outlive their files, so that retention cannot end an alarm. */
export function retainedGaps(files: Pick<Manifest, "gaps" | "snapshots">): Gap[] {
  return latestGaps(files.gaps, (files.snapshots[0]?.ts ?? 0n) - timestampOf(GAP_RECORD_MS));
}

/** Returns the last {@linkcode MIN_RECORDED_GAPS} of the sorted gaps, and all that end after `sinceTs`. */
export function latestGaps(gaps: readonly Gap[], sinceTs: bigint): Gap[] {
  return gaps.filter(({ toTs }, index) => toTs > sinceTs || index >= gaps.length - MIN_RECORDED_GAPS);
}

/** Whether a gap is found only after the log has passed it, so that earlier files lack its record. */
export function isRetroactive({ cause }: Gap): boolean {
  return cause === "late-commit" || cause === "mismatch";
}

/** Formats the unrestorable interval of a gap and its cause. */
export function formatGap(gap: Gap, { snapshots }: Pick<Manifest, "snapshots">): string {
  const nextSnapshot = snapshots.find(({ ts }) => ts >= gap.toTs);
  const end = nextSnapshot === undefined ? "until the next snapshot" : `to ${formatTime(nextSnapshot.ts)}`;
  const detail = gap.detail ?? (gap.range && formatRange(gap.range));
  return `The log has a gap from ${formatTime(gap.fromTs)} ${end}: ${
    GAP_CAUSE_MESSAGES[gap.cause] ?? gap.cause
  }` +
    (detail === undefined ? "" : ` (${detail})`);
}

/** The warning for a restore timestamp that no later snapshot has confirmed. */
export const UNCONFIRMED_WARNING =
  "a restore may not reflect a range deletion by another client, an ingestion or a late commit";

/** A record with fewer gaps has all that the backup ever had. */
export const MIN_RECORDED_GAPS = 32;
const GAP_RECORD_MS = 7 * 86_400_000;
const GAP_CAUSE_MESSAGES = {
  "gc": "GC had passed the end of the log",
  "range-deletion": "a range deletion bypassed it",
  "late-commit": "an out-of-order change was committed below its checkpoint",
  "source-reverted": "the source cluster went back in time, as after a restore of its disks",
  "diverged":
    "the cluster's data differed from the end of this log, as when a copy of another history is continued",
  "mismatch":
    "a snapshot differed from the replayed log, as after a range deletion, an ingestion or a late commit",
  "missing-records": "this copy lacks the later files that could record a loss in this time",
  "unknown": "PD has a record of it that this directory had lost",
} satisfies Record<Gap["cause"], string>;
