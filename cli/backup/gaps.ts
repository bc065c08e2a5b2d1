// SPDX-License-Identifier: Apache-2.0
// The recorded gaps of a log.

import { showMoment } from "../duration.ts";
import { showRange } from "../range.ts";
import type { Gap, Manifest, Notes } from "./manifest.ts";

/** The union of notes. Of two records of one gap, the longer one counts. */
export function mergeNotes(all: readonly Notes[]): Notes {
  const gaps = new Map<string, Gap>();
  for (const gap of all.flatMap((notes) => notes.gaps)) {
    const key = `${gap.cause} ${gap.fromTs} ${gap.range && showRange(gap.range)}`;
    if (gap.toTs > (gaps.get(key)?.toTs ?? 0n)) gaps.set(key, gap);
  }
  return {
    gaps: [...gaps.values()].sort((a, b) => Number(a.toTs - b.toTs)),
    omitted: [...new Set(all.flatMap((notes) => notes.omitted))].sort(),
  };
}

/** The gaps that limit what a snapshot at this timestamp restores. */
export function gapsAfter({ gaps }: Pick<Notes, "gaps">, snapshotTs: bigint): Gap[] {
  return gaps.filter(({ toTs }) => toTs > snapshotTs);
}

/** A sentence with the times that a gap costs, and its cause. */
export function showGap(gap: Gap, { snapshots }: Pick<Manifest, "snapshots">): string {
  const next = snapshots.find(({ ts }) => ts >= gap.toTs);
  const end = next === undefined ? "until the next snapshot" : `to ${showMoment(next.ts)}`;
  const detail = gap.detail ?? (gap.range && showRange(gap.range));
  return `The log has a gap from ${showMoment(gap.fromTs)} ${end}: ${CAUSES[gap.cause] ?? gap.cause}` +
    (detail === undefined ? "" : ` (${detail})`);
}

/** What it means that no snapshot has confirmed a time. */
export const UNCONFIRMED =
  "a restore may not reflect a range deletion by another client, an ingestion or a late commit";

const CAUSES = {
  "gc": "GC had passed the end of the log",
  "range-deletion": "a range deletion bypassed it",
  "late-commit": "an out-of-order change was committed below its checkpoint",
  "source-reverted": "the source cluster went back in time, as after a restore of its disks",
  "mismatch":
    "a snapshot differed from the replayed log, as after a range deletion, an ingestion or a late commit",
  "unknown": "PD has a record of it that this directory had lost",
} satisfies Record<Gap["cause"], string>;
