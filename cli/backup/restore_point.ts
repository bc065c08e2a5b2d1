// SPDX-License-Identifier: Apache-2.0
// Resolves `--until` to a timestamp and selects the files that restore it.

import type { Timestamp } from "../../mod.ts";
import { showTimestamp } from "../duration.ts";
import { InputError } from "../input.ts";
import { warn } from "../warn.ts";
import type { Catalog } from "./catalog.ts";
import { gapsAfter, showGap } from "./gaps.ts";
import { intactChain } from "./intact_chain.ts";
import type { Backup } from "./manifest.ts";
import { MANIFEST, TAIL } from "./names.ts";
import { timestampFor, type Until } from "./until.ts";
import { type Chain, chainTo, type Faults, intactPart, latestTs, showWindows, windowsOf } from "./windows.ts";

/** A timestamp that the listing of a backup covers. */
export interface RestorePoint {
  readonly backup: Backup;
  readonly ts: Timestamp;
}

/** Throws unless the backup covers `until`. With `ignoresGaps`, an incomplete log is only a warning. */
export function restorePoint(
  catalog: Catalog,
  until: Until,
  { ignoresGaps }: { readonly ignoresGaps: boolean },
): RestorePoint {
  const { directory, manifest, faults } = catalog;
  const manifestFault = faults.get(MANIFEST)?.message ?? [];
  for (const warning of catalog.warnings.concat(manifestFault)) warn(warning);
  const messages = [...faults].flatMap(([name, { message }]) => name === MANIFEST ? [] : [message]);
  if (manifest.snapshots.length === 0) {
    throw new InputError(
      [...messages, `"${directory}" has no complete snapshot yet: rerun tikv backup`].join("\n"),
    );
  }
  const ts = timestampFor(until, manifest);
  const rest = showFallback(catalog, { ts, faults });
  // If the tail is damaged, "latest" would silently restore an older state.
  if (until === "latest" && faults.has(TAIL)) throw new InputError([...messages, rest].join("\n"));

  const unchecked = { ...manifest, gaps: [] };
  const gaps = gapsAfter(manifest, manifest.snapshots.findLast((file) => file.ts <= ts)?.ts ?? ts);
  const causes = gaps.filter(({ fromTs }) => fromTs < ts).map((gap) => showGap(gap, manifest));
  if (chainTo(manifest, ts) !== undefined) {
    for (const gap of until === "latest" ? gaps : []) warn(showGap(gap, manifest));
    return { backup: catalog, ts };
  }
  const hasFiles = chainTo(unchecked, ts) !== undefined;
  if (hasFiles && ignoresGaps) {
    for (const cause of causes) warn(`${cause}; the restored state may never have existed`);
    return { backup: { directory, manifest: unchecked }, ts };
  }
  const isInside = ts >= (manifest.snapshots[0]?.ts ?? ts) && ts <= latestTs(manifest);
  throw new InputError([
    `${showTimestamp(ts)} is ${isInside ? "in a gap of" : "outside"} the backup, which covers ${
      showWindows(windowsOf(intactPart(manifest, faults)))
    }`,
    ...isInside && causes.length === 0 && messages.length === 0 ? ["Files of the log are missing"] : [],
    ...isInside ? causes : [],
    ...messages,
    ...isInside ? [hasFiles ? `${rest}, or --ignore-gaps to restore what the incomplete log has` : rest] : [],
  ].join("\n"));
}

/**
 * Verifies the files of a restore. Falling back to an older snapshot requires `skipsDamaged`, because no
 * snapshot may have confirmed its log.
 */
export async function verifiedChain(
  { backup, ts }: RestorePoint,
  { skipsDamaged, signal }: { readonly skipsDamaged: boolean; readonly signal: AbortSignal },
): Promise<Chain> {
  const { chain, faults } = await intactChain(backup, ts, { signal });
  const messages = [...faults.values()].map(({ message }) => message);
  if (chain === undefined) {
    throw new InputError([...messages, showFallback(backup, { ts, faults })].join("\n"));
  }
  if (chain.fromTs === chainTo(backup.manifest, ts)?.fromTs) return chain;
  if (!skipsDamaged) {
    const advice = "Nothing is written; pass --skip-damaged to start from an older snapshot";
    throw new InputError([...messages, advice].join("\n"));
  }
  for (const message of messages) warn(message);
  console.error(`(starting from the older snapshot of ${showTimestamp(chain.fromTs)})`);
  return chain;
}

/** Suggests the last restorable time before `ts`, given the faults and gaps. */
function showFallback(
  { manifest }: Backup,
  { ts, faults }: { readonly ts: Timestamp; readonly faults: Faults },
): string {
  const toTs = windowsOf(intactPart(manifest, faults)).findLast(({ fromTs }) => fromTs <= ts)?.toTs;
  if (toTs === undefined) return "Nothing is written";
  return `Nothing is written; pass --until ${toTs} to restore ${showTimestamp(toTs)}`;
}
