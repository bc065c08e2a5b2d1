// SPDX-License-Identifier: Apache-2.0

import { showMoment } from "../duration.ts";
import { printable } from "../encoding.ts";
import { InputError } from "../input.ts";
import { type Backup, faultsOf } from "./files.ts";
import type { BackupFile } from "./manifest.ts";
import { type Chain, chainTo } from "./windows.ts";

/**
 * Verifies the files of a chain, and returns it or, with `skipsDamaged`, an intact one to the same timestamp. That is
 * not the default, because an older snapshot predates the range deletions and ingestions that the log misses.
 */
export async function intactChain(
  backup: Backup,
  newest: Chain,
  { skipsDamaged, signal }: { readonly skipsDamaged: boolean; readonly signal: AbortSignal },
): Promise<Chain> {
  const { snapshots, logs } = backup.manifest;
  const faults = new Map<BackupFile, string>();
  const isUsable = (file: BackupFile): boolean => !faults.has(file);
  let chain = newest;
  for (;;) {
    const found = await faultsOf(backup, [chain.snapshot, ...chain.logs], { signal });
    if (found.size === 0) break;
    for (const [file, fault] of found) faults.set(file, fault);
    const older = chainTo({ snapshots: snapshots.filter(isUsable), logs: logs.filter(isUsable) }, chain.toTs);
    if (older === undefined || !skipsDamaged) {
      const advice = older === undefined ? "" : "; pass --skip-damaged to start from an older snapshot";
      throw new InputError([...faults.values(), `Nothing is written${advice}`].join("\n"));
    }
    chain = older;
  }
  if (chain === newest) return chain;
  for (const fault of faults.values()) console.error(`tikv: warning: ${printable(fault)}`);
  console.error(`(starting from the older snapshot of ${showMoment(chain.fromTs)})`);
  return chain;
}
