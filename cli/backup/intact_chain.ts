// SPDX-License-Identifier: Apache-2.0

import type { Timestamp } from "../../mod.ts";
import { faultsOf } from "./files.ts";
import type { Backup } from "./manifest.ts";
import { type Chain, chainTo, type Fault, type Faults, filesOfChain, intactPart } from "./windows.ts";

/** The verified files that restore a timestamp, from an older snapshot if necessary, and the faults on the way. */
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
    // A log that fails again is dropped whole.
    for (const [name, fault] of found) {
      faults.set(name, faults.has(name) ? { message: fault.message } : fault);
    }
  }
}
