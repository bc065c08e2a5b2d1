// SPDX-License-Identifier: Apache-2.0
// Lower bounds for two reads: only the work that their API requires, each in one async function. They check
// options, copy keys, have a deadline and are routed. They have no retries, lock handling, second region,
// codecs or events.

import { Deadline } from "../../src/async/time/deadline.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import { TimeSlicer } from "../../src/async/time/time_slice.ts";
import { pooledCopy } from "../../src/bytes/pool.ts";
import { EMPTY } from "../../src/bytes/concat.ts";
import { KeyMap } from "../../src/bytes/key_map.ts";
import { ROOT_CODEC } from "../../src/codec/coding.ts";
import { checkScanOptions } from "../../src/plan/scan_options.ts";
import type { Session } from "../../src/plan/dispatch.ts";
import type { Region } from "../../src/region/cache/region.ts";
import { type RegionRequest, RegionSender } from "../../src/region/send.ts";
import * as COMMANDS from "../../src/rpc/commands/descriptors.ts";
import { SCAN_RAW_ENTRIES } from "../../src/rpc/commands/entry_scans.ts";
import { checkSnapshotOptions } from "../../src/txn/snapshot/snapshot_options.ts";
import type { SnapshotDependencies } from "../../src/txn/snapshot/snapshot_context.ts";
import { SnapshotReads } from "../../src/txn/snapshot/snapshot_reads.ts";
import type { VersionedBytes } from "../../src/txn/snapshot/snapshot_cache.ts";
import type { Timestamp } from "../../src/types.ts";

/** Reads one page of raw data. */
export async function flatScan(session: Session, from: Uint8Array, rows: number): Promise<unknown> {
  const { regions, sender } = session.routing;
  const { limit } = checkScanOptions({ limit: rows });
  const { start, end } = ROOT_CODEC.encodeRange({ start: from });
  const operation = operationOf(session);
  const region = regions.peek(start) ?? await regions.locate(start, operation);
  const request = sender.request(SCAN_RAW_ENTRIES, { startKey: start, endKey: end, limit });
  const { kvs } = await sendToLeader(session, region, request, operation);
  if (kvs.some(({ error }) => error !== undefined)) throw new Error("The scan failed");
  return ROOT_CODEC.decodeEntries(kvs);
}

/** Reads keys from a new snapshot, checks the GC safe point, and fills a result map and the cache. */
export async function flatBatchGet(
  parts: SnapshotDependencies,
  ts: Timestamp,
  given: readonly Uint8Array[],
): Promise<unknown> {
  const { session, session: { settings, routing: { regions, sender } } } = parts;
  const snapshot = new SnapshotReads(parts, ts, checkSnapshotOptions({ ts }, settings.labels));
  const found = new KeyMap<VersionedBytes | undefined>();
  const keys = given.map((key) => pooledCopy(EMPTY, key)).filter((key) => found.add(key, undefined));
  const operation = operationOf(session);
  const region = regions.peek(keys[0] ?? EMPTY) ?? await regions.locate(keys[0] ?? EMPTY, operation);
  if (!keys.every((key) => region.contains(key))) throw new Error("The floor needs a single region");
  const request = sender.request(COMMANDS.KvBatchGet, { keys, version: ts });
  const { pairs } = await sendToLeader(session, region, request, operation);
  for (const pair of pairs) found.set(pair.key, pair);
  const checking = parts.safePoint.check(ts, operation);
  if (checking !== undefined) await checking;
  await snapshot.cache?.setAll(keys, found, new TimeSlicer(settings.environment.clock));
  return found;
}

function operationOf({ settings: { environment, timeoutMs } }: Session): Operation {
  return new Operation("floor", { deadline: Deadline.after(environment.clock, timeoutMs), environment });
}

function sendToLeader<I, O>(
  { routing: { sender } }: Session,
  region: Region,
  request: RegionRequest<I, O>,
  operation: Operation,
): Promise<O> {
  const response = sender instanceof RegionSender
    ? sender.sendToLeader(region, request, operation)
    : undefined;
  if (response === undefined) throw new Error("The floor needs a reachable leader");
  return response;
}
