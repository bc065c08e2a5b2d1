// SPDX-License-Identifier: Apache-2.0
// The coprocessor's checksum request, which also counts the keys of a range at one timestamp.

import type { Response } from "../../../gen/coprocessor_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { ProtoReader } from "../../bytes/reader.ts";
import { ProtoWriter } from "../../bytes/writer.ts";
import { TikvError } from "../../errors.ts";
import { runByRegion, runSubranges } from "../../plan/range_task.ts";
import { requestBounds } from "../../plan/scan.ts";
import type { Session } from "../../plan/dispatch.ts";
import type { Region } from "../../region/cache/region.ts";
import { STALE, type Stale } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { Timestamp } from "../../types.ts";
import type { SnapshotContext } from "./snapshot_context.ts";
import { ReadLockResolver } from "./snapshot_locks.ts";

export interface ChecksumResult {
  readonly checksum: bigint;
  readonly keys: number;
  readonly bytes: number;
}

export interface ChecksumRange {
  readonly range: KeyRange;
  /** The keyspace prefix, which is excluded from the checksum and the byte count. */
  readonly keyPrefix: Uint8Array;
}

/** Computes a range's checksum and totals on the stores, without transferring entries. */
export async function computeChecksum(
  snapshot: SnapshotContext,
  { range, keyPrefix }: ChecksumRange,
  operation: Operation,
): Promise<ChecksumResult> {
  const { routing: { regions, concurrency }, settings } = snapshot.deps.session;
  const requestData = encodeRequest(keyPrefix);
  let [checksum, keys, bytes] = [0n, 0, 0];
  const pendingPrepare = snapshot.prepare(operation);
  if (pendingPrepare !== undefined) await pendingPrepare;
  const work = async (
    region: Region,
    regionRange: KeyRange,
    batchOperation: Operation,
  ): Promise<Stale | undefined> => {
    if (await checkFlashback(snapshot, region, batchOperation) === STALE) return STALE;
    const data = await checksumRegion(snapshot, { region, range: regionRange, requestData }, batchOperation);
    if (data === STALE) return STALE;
    const totals = decodeResponse(data);
    checksum ^= totals.checksum;
    keys += totals.keys;
    bytes += totals.bytes;
    return undefined;
  };
  await runSubranges(regions, {
    range,
    regionsPerTask: 1,
    byBuckets: true,
    concurrency,
    lookupMs: settings.timeoutMs,
    work: ({ range: subrange }, subrangeOperation) =>
      runByRegion(regions, { range: subrange, work }, subrangeOperation),
  }, operation);
  const pendingCheck = snapshot.deps.safePoint.check(snapshot.ts, operation);
  if (pendingCheck !== undefined) await pendingCheck;
  return { checksum, keys, bytes };
}

/**
 * Returns whether a range within one region has a write lock that started at or before `ts`. The store scans
 * the range, even during a flashback.
 */
export async function hasLock(
  { routing: { sender }, settings }: Session,
  { region, range, keyPrefix, ts }: ChecksumRange & { readonly region: Region; readonly ts: Timestamp },
  operation: Operation,
): Promise<boolean | typeof STALE> {
  const { startKey: end } = requestBounds(range, true, settings);
  const ranges = [{ start: range.start, end }];
  const body = { tp: REQ_TYPE_CHECKSUM, data: encodeRequest(keyPrefix), startTs: ts, ranges };
  const response = await sender.send(region, sender.request(COMMANDS.Coprocessor, body), operation);
  if (response === STALE) return STALE;
  if (response.otherError !== "") throw checksumError(response.otherError);
  return response.locked !== undefined;
}

/**
 * Throws if a flashback blocks reads of the region at this timestamp. TiKV exempts checksum requests from
 * that check (`allowed_in_flashback` in `src/coprocessor/endpoint.rs`), so an empty BatchGet is sent first.
 * If that succeeds, any flashback of the region has either finished or will commit after this timestamp.
 */
async function checkFlashback(
  snapshot: SnapshotContext,
  region: Region,
  operation: Operation,
): Promise<Stale | undefined> {
  const { sender } = snapshot.deps.session.routing;
  const options = snapshot.requestOptions({ isFirst: true, keys: 1, isLockRetry: false });
  const request = sender.request(COMMANDS.KvBatchGet, { keys: [], version: snapshot.ts }, options);
  const response = await snapshot.record(request, operation, () => sender.send(region, request, operation));
  if (response === STALE) return STALE;
  if (response.error !== undefined) throw snapshot.toError("KvBatchGet", response.error);
  return undefined;
}

/** Sends the checksum request for one region, resolving locks and retrying. */
async function checksumRegion(
  snapshot: SnapshotContext,
  { region, range, requestData }: {
    readonly region: Region;
    readonly range: KeyRange;
    readonly requestData: Uint8Array;
  },
  operation: Operation,
): Promise<Uint8Array | typeof STALE> {
  const { routing: { sender }, settings } = snapshot.deps.session;
  // The coprocessor treats an empty end as the smallest key, as a reverse scan does.
  const { startKey: end } = requestBounds(range, true, settings);
  const body = {
    tp: REQ_TYPE_CHECKSUM,
    data: requestData,
    startTs: snapshot.ts,
    ranges: [{ start: range.start, end }],
  };
  let resolver: ReadLockResolver | undefined;
  try {
    for (;;) {
      const isLockRetry = resolver !== undefined;
      const options = snapshot.requestOptions({ isFirst: !isLockRetry, keys: 1, isLockRetry });
      const request = sender.request(COMMANDS.Coprocessor, body, options);
      const response = await snapshot.record<WithoutExecDetails<Response> | Stale>(
        request,
        operation,
        () => sender.send(region, request, operation),
      );
      if (response === STALE) return STALE;
      if (response.locked !== undefined) {
        resolver ??= new ReadLockResolver(snapshot);
        await resolver.resolve([response.locked], operation);
        continue;
      }
      if (response.otherError === "") return response.data;
      throw checksumError(response.otherError);
    }
  } finally {
    resolver?.done();
    snapshot.settings.details?.addWaits(operation);
  }
}

function checksumError(text: string): TikvError {
  return new TikvError("server", `Checksum failed: the store returned "${text}"`, {
    context: { method: "Coprocessor" },
  });
}

/** Encodes a `tipb.ChecksumRequest` with a rewrite rule that strips the keyspace prefix. */
function encodeRequest(keyPrefix: Uint8Array): Uint8Array {
  const writer = new ProtoWriter(32);
  if (keyPrefix.length === 0) return writer.finish();
  writer.tag(4, 2);
  const ruleStart = writer.fork();
  writer.tag(1, 2).varint(0).tag(2, 2).bytes(keyPrefix);
  return writer.join(ruleStart).finish();
}

/** Decodes a `tipb.ChecksumResponse`. */
function decodeResponse(data: Uint8Array): ChecksumResult {
  const reader = new ProtoReader(data);
  let [checksum, keys, bytes] = [0n, 0, 0];
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag >>> 3 === 1) checksum = reader.varint64();
    else if (tag >>> 3 === 2) keys = reader.varintNumber();
    else if (tag >>> 3 === 3) bytes = reader.varintNumber();
    else reader.skip(tag);
  }
  return { checksum, keys, bytes };
}

type WithoutExecDetails<R> = R & { readonly execDetailsV2Bytes?: undefined };

/** `REQ_TYPE_CHECKSUM` in `src/coprocessor/mod.rs` of TiKV. */
const REQ_TYPE_CHECKSUM = 105n;
