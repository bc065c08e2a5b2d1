// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { ItemsSource } from "../../plan/part_source.ts";
import type { CommitRun } from "./run.ts";
import { sizeOfMutation } from "./mutation.ts";
import type { CommitMutation } from "./mutation.ts";

/**
 * Splits the regions that receive very many mutations, to spread the load across stores. Best effort: it uses
 * a fraction of the deadline, and a failure only emits a warning.
 */
export async function preSplit(run: CommitRun, operation: Operation): Promise<void> {
  const { session } = run.options.txn;
  const { splitter, settings } = session;
  const { mutations } = run.options;
  if (splitter === undefined || mutations.length < run.limits.preSplitKeys) return;
  const { regions } = session.routing;
  const groups = new ItemsSource({
    regions,
    items: mutations,
    keyOf: ({ key }) => key,
    most: Infinity,
    sizeOf: () => 1,
  });
  const keys: Uint8Array[] = [];
  for (const { items } of await groups.next(operation)) {
    if (items.length >= run.limits.preSplitKeys) keys.push(...splitKeysOf(run, items));
  }
  if (keys.length === 0) return;
  const timeoutMs = Math.min(MAX_SPLIT_MS, operation.deadline.remainingMs() * SPLIT_DEADLINE_RATIO);
  const child = operation.fork({
    deadline: operation.deadline.within(timeoutMs),
    isolatesUndetermined: true,
  });
  try {
    await splitter.split(keys, child);
  } catch (cause) {
    operation.deadline.throwIfExpired("split regions before a huge transaction");
    const message = "Failed to pre-split regions for a large transaction; using the existing regions";
    settings.observe({ type: "warning", message, cause });
  } finally {
    operation.join(child);
  }
}

/** Returns a split key every `preSplitBytes`. */
function splitKeysOf({ limits }: CommitRun, mutations: readonly CommitMutation[]): Uint8Array[] {
  const keys: Uint8Array[] = [];
  let bytes = 0;
  for (const mutation of mutations) {
    bytes += sizeOfMutation(mutation);
    if (bytes < limits.preSplitBytes) continue;
    bytes = 0;
    keys.push(mutation.key);
  }
  return keys;
}

/** The upper bound of client-go's `splitRegionBackoff`. */
const MAX_SPLIT_MS = 120_000;
/** The fraction of the remaining deadline that splitting may use. */
const SPLIT_DEADLINE_RATIO = 0.25;
