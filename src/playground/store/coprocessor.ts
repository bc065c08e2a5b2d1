// SPDX-License-Identifier: Apache-2.0
// The coprocessor's checksum request (`src/coprocessor/checksum.rs`). DAG and analyze requests need TiDB's
// table schemas and are not emulated.

import { create } from "@bufbuild/protobuf";
import { type Response, ResponseSchema } from "../../../gen/coprocessor_pb.ts";
import type { Context } from "../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { startsWith } from "../../bytes/compare.ts";
import { concatBytes, EMPTY } from "../../bytes/concat.ts";
import { crc64 } from "../../bytes/crc64.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { ProtoReader } from "../../bytes/reader.ts";
import { ProtoWriter } from "../../bytes/writer.ts";
import { RaftStoreError } from "../errors.ts";
import { MvccError } from "../mvcc/mvcc_error.ts";
import { scanKeys } from "../mvcc/read.ts";
import { readPoolCommand, type StoreCommand, type StoreScope } from "./command.ts";
import { createReadView, prepareRead } from "./txn_access.ts";
import { scanRange } from "./txn_read.ts";

export const COPROCESSOR: readonly StoreCommand[] = [
  readPoolCommand(Tikv.method.coprocessor, "Coprocessor", (scope, { context, tp, data, ranges, startTs }) => {
    if (tp !== REQ_TYPE_CHECKSUM) {
      const hint = tp === REQ_TYPE_DAG || tp === REQ_TYPE_ANALYZE ? ", the playground knows no columns" : "";
      return create(ResponseSchema, { otherError: `unsupported tp ${tp}${hint}` });
    }
    return checksum(scope, context, { rule: decodeRewriteRule(data), ranges, startTs });
  }),
];

/** `tipb.ChecksumRewriteRule`: keys with `newPrefix` are checksummed as if they had `oldPrefix`. */
interface RewriteRule {
  readonly oldPrefix: Uint8Array;
  readonly newPrefix: Uint8Array;
}

function checksum(
  scope: StoreScope,
  context: Context | undefined,
  { rule, ranges, startTs }: {
    readonly rule: RewriteRule;
    readonly ranges: readonly KeyRange[];
    readonly startTs: bigint;
  },
): Response {
  const read = { ts: startTs, source: "coprocessor", isExact: false, isAllowedInFlashback: true };
  const { region } = prepareRead(scope, context, read);
  const buckets = scope.cluster.bucketsOf(region);
  const requestBucketsVersion = context?.bucketsVersion ?? 0n;
  if (buckets !== undefined && requestBucketsVersion !== 0n && requestBucketsVersion < buckets.version) {
    // The check is skipped for a request without a buckets version, as in `handle_unary_request_impl`
    // (`src/coprocessor/endpoint.rs`).
    const keys = [...buckets.keys];
    throw new RaftStoreError({ bucketVersionNotMatch: { version: buckets.version, keys } });
  }
  const { oldPrefix, newPrefix } = rule;
  let [sum, entries, size] = [0n, 0, 0];
  try {
    for (const { start, end } of ranges) {
      // Here an empty end is the smallest key, not unbounded.
      const range = scanRange(region, encodeBytes(start), encodeBytes(end));
      const scanRequest = { range, limit: Infinity, isReverse: false, keysOnly: false, sampleStep: 0 };
      for (const item of scanKeys(scope.cluster.mvcc.cfs, scanRequest, createReadView(context, startTs))) {
        if (item.kind === "error") throw new MvccError(item.error);
        if (!startsWith(item.key, newPrefix)) {
          return create(ResponseSchema, { otherError: `Wrong prefix expect: [${newPrefix.join(", ")}]` });
        }
        const entry = concatBytes(oldPrefix, item.key.subarray(newPrefix.length), item.value);
        sum ^= crc64(entry);
        entries++;
        size += entry.length;
      }
    }
  } catch (error) {
    if (!(error instanceof MvccError)) throw error;
    const { inner } = error;
    return create(
      ResponseSchema,
      inner.kind === "locked" ? { locked: inner.lock } : { otherError: error.message },
    );
  }
  const data = new ProtoWriter(32).tag(1, 0).varint64(sum).tag(2, 0).varint(entries).tag(3, 0).varint(size)
    .finish();
  return create(ResponseSchema, { data, latestBucketsVersion: buckets?.version ?? 0n });
}

/** Decodes the rewrite rule, field 4 of `tipb.ChecksumRequest`. */
function decodeRewriteRule(data: Uint8Array): RewriteRule {
  const reader = new ProtoReader(data);
  let [oldPrefix, newPrefix] = [EMPTY, EMPTY];
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag >>> 3 !== 4) {
      reader.skip(tag);
      continue;
    }
    const outerEnd = reader.enter();
    while (reader.pos < reader.end) {
      const innerTag = reader.tag();
      if (innerTag >>> 3 === 1) oldPrefix = reader.copyBytes();
      else if (innerTag >>> 3 === 2) newPrefix = reader.copyBytes();
      else reader.skip(innerTag);
    }
    reader.leave(outerEnd);
  }
  return { oldPrefix, newPrefix };
}

// `REQ_TYPE_*` in `src/coprocessor/mod.rs`.
const REQ_TYPE_DAG = 103n;
const REQ_TYPE_ANALYZE = 104n;
const REQ_TYPE_CHECKSUM = 105n;
