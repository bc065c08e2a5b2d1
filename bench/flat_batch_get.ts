// SPDX-License-Identifier: Apache-2.0
// A floor for `snapshotBatchGet`: only the work that its API requires, in one async function. It checks the options,
// copies the keys, has a deadline, routes, checks the GC safe point, and fills a result map and the cache. It has no
// lock handling, retries, multi-region batches, time slices, codecs or events, and opening costs no operation.

import { Deadline } from "../src/async/deadline.ts";
import { Operation } from "../src/async/operation.ts";
import { Pace } from "../src/async/pace.ts";
import { briefCopy } from "../src/bytes/brief_bytes.ts";
import { EMPTY } from "../src/bytes/concat.ts";
import { KeyMap } from "../src/bytes/key_map.ts";
import { RegionSender } from "../src/region/send.ts";
import * as COMMANDS from "../src/rpc/commands/descriptors.ts";
import { checkSnapshotOptions } from "../src/txn/snapshot/snapshot_options.ts";
import { type SnapshotParts, SnapshotReads, type Versioned } from "../src/txn/snapshot/snapshot_reads.ts";
import type { Timestamp } from "../src/types.ts";

/** Reads keys of one region from a new snapshot. */
export async function flatBatchGet(
  parts: SnapshotParts,
  ts: Timestamp,
  given: readonly Uint8Array[],
): Promise<unknown> {
  const { settings: { environment, labels, timeoutMs }, routing: { regions, sender } } = parts.session;
  const snapshot = new SnapshotReads(parts, ts, checkSnapshotOptions({ ts }, labels));
  const found = new KeyMap<Versioned | undefined>();
  const keys = given.map((key) => briefCopy(EMPTY, key)).filter((key) => found.add(key, undefined));
  const deadline = Deadline.after(environment.clock, timeoutMs);
  const operation = new Operation("batchGet", { deadline, environment });
  const region = regions.peek(keys[0] ?? EMPTY) ?? await regions.locate(keys[0] ?? EMPTY, operation);
  if (!(sender instanceof RegionSender) || !keys.every((key) => region.contains(key))) {
    throw new Error("The floor needs a single region");
  }
  const request = sender.request(COMMANDS.KvBatchGet, { keys, version: ts });
  const reply = await sender.askLeader(region, request, operation);
  if (reply === undefined) throw new Error("The floor needs a reachable leader");
  for (const pair of reply.pairs) found.set(pair.key, pair);
  const checking = parts.safePoint.check(ts, operation);
  if (checking !== undefined) await checking;
  await snapshot.cache?.setAll(keys, found, new Pace(environment.clock));
  return found;
}
