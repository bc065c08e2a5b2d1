// SPDX-License-Identifier: Apache-2.0

import type { Timestamp } from "../../mod.ts";
import { faultsOf } from "./files.ts";
import type { Backup } from "./manifest.ts";
import { type Chain, chainTo, type Fault, type Faults, filesOfChain, intactPart } from "./windows.ts";

/**
 * Finds a verified chain that restores `ts`, falling back to older snapshots. Also returns the faults found.
 */
export async function intactChain(
  backup: Backup,
  ts: Timestamp,
  { signal }: { readonly signal: AbortSignal },
): Promise<{ readonly chain: Chain | undefined; readonly faults: Faults }> {
  const faults = new Map<string, Fault>();
  for (;;) {
    const chain = chainTo(intactPart(backup.manifest, faults), ts);
    if (chain === undefined) return { chain, faults };
    const found = await faultsOf(backup, filesOfChain(chain), { untilTs: ts, signal });
    if (found.size === 0) return { chain, faults };
    // A log that fails verification twice is dropped entirely.
    for (const [name, fault] of found) {
      faults.set(name, faults.has(name) ? { message: fault.message } : fault);
    }
  }
}
