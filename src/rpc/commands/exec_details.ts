// SPDX-License-Identifier: Apache-2.0

// Most responses keep `ExecDetailsV2` encoded until it is needed, because decoding it costs more than the
// rest of the response.

import { fromBinary } from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import type { ExecDetailsV2 } from "../../../gen/kvrpcpb_pb.ts";
import { ProtoReader } from "../../bytes/reader.ts";
import { LENGTH_DELIMITED, VARINT } from "./wire_fields.ts";

/** A response with execution details, encoded or decoded. */
export interface MeasuredResponse {
  readonly execDetailsV2Bytes?: Uint8Array | undefined;
  readonly execDetailsV2?: ExecDetailsV2 | undefined;
}

/** Returns a response's execution details, if any. */
export function execDetailsOf(response: MeasuredResponse): ExecDetailsV2 | undefined {
  const { execDetailsV2Bytes: bytes, execDetailsV2: details } = response;
  return bytes === undefined ? details : fromBinary(compact.kvrpcpb_ExecDetailsV2, bytes);
}

/**
 * Returns the RPC's total wall time on the store, if reported. Reads only that field instead of decoding the
 * message's roughly 60 fields.
 */
export function serverTimeMsOf(response: unknown): number | undefined {
  if (typeof response !== "object" || response === null) return undefined;
  const { execDetailsV2Bytes: bytes, execDetailsV2: details } = response as MeasuredResponse;
  const ns = bytes === undefined
    ? Number(details?.timeDetailV2?.totalRpcWallTimeNs ?? details?.timeDetail?.totalRpcWallTimeNs ?? 0n)
    : readNestedVarint(bytes, TOTAL_NS) || readNestedVarint(bytes, LEGACY_TOTAL_NS);
  return ns === 0 ? undefined : ns / NS_PER_MS;
}

/** Returns the store's read time and bytes read, for a response whose execution details are still encoded. */
export function readCostOf(
  { execDetailsV2Bytes: bytes }: MeasuredResponse,
): { readonly readMs: number; readonly readBytes: number } | undefined {
  if (bytes === undefined) return undefined;
  const readMs = readNestedVarint(bytes, READ_NS) / NS_PER_MS || readNestedVarint(bytes, LEGACY_READ_MS);
  return { readMs, readBytes: readNestedVarint(bytes, READ_BYTES) };
}

/** The field number of a nested message in `ExecDetailsV2`, and a field number within that message. */
type FieldPath = readonly [message: number, field: number];

function readNestedVarint(bytes: Uint8Array, path: FieldPath): number {
  const reader = new ProtoReader(bytes);
  if (!seek(reader, path[0] << 3 | LENGTH_DELIMITED)) return 0;
  reader.enter();
  return seek(reader, path[1] << 3 | VARINT) ? reader.varintNumber() : 0;
}

function seek(reader: ProtoReader, targetTag: number): boolean {
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === targetTag) return true;
    reader.skip(tag);
  }
  return false;
}

/** The total RPC time and KV read time fields, in `time_detail_v2` and in the older `time_detail`. */
const TOTAL_NS: FieldPath = [4, 5];
const LEGACY_TOTAL_NS: FieldPath = [1, 4];
const READ_NS: FieldPath = [4, 4];
const LEGACY_READ_MS: FieldPath = [1, 3];
/** `scan_detail_v2.processed_versions_size` */
const READ_BYTES: FieldPath = [2, 8];
const NS_PER_MS = 1_000_000;
