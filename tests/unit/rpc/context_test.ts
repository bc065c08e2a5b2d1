// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { type Context, ContextSchema, ResourceControlContextSchema } from "../../../gen/kvrpcpb_pb.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { type ContextFields, encodeFields, encodeRegionContext } from "../../../src/rpc/commands/context.ts";
import { arbitraryMessage, plain } from "../../helpers/arbitraries.ts";

// Context fields that this test does not generate.
const UNUSED = [
  "recordTimeStat",
  "recordScanStat",
  "traceId",
  "traceControlFlags",
  "term",
  "appliedIndex",
  "traceContext",
  "sourceStmt",
  "keyspaceIdentity",
];

const NEGATIVE = -1;

const REGION = {
  regionId: 2n ** 60n,
  confVer: 5n,
  version: 6n,
  peer: { id: 7n, storeId: 8n, role: "voter" },
  apiVersion: 0,
} as const;

test("[RPC-029] a region Context round-trips through the generated decoder", () => {
  const bytes = encodeRegionContext({
    ...REGION,
    peer: { id: 7n, storeId: 8n, role: "learner", isWitness: true },
    apiVersion: 2,
    keyspaceId: 0,
    keyspaceName: "orders",
    clusterId: 2n ** 63n,
  });
  const expected = create(ContextSchema, {
    regionId: 2n ** 60n,
    regionEpoch: { confVer: 5n, version: 6n },
    peer: { id: 7n, storeId: 8n, role: 1, isWitness: true },
    apiVersion: 2,
    // ID 0 is the default keyspace, so it must be encoded explicitly.
    keyspace: { case: "keyspaceId", value: 0 },
    keyspaceName: "orders",
    clusterId: 2n ** 63n,
  });
  assert.deepEqual(plain(fromBinary(ContextSchema, bytes)), plain(expected));
});

test("[RPC-029] peer roles encode to their metapb.PeerRole numbers", () => {
  const roles = ["voter", "learner", "incoming-voter", "demoting-voter"] as const;
  for (const [number, role] of roles.entries()) {
    const bytes = encodeRegionContext({ ...REGION, peer: { id: 1n, storeId: 1n, role } });
    assert.equal(fromBinary(ContextSchema, bytes).peer?.role, number);
  }
  assert.equal(fromBinary(ContextSchema, encodeRegionContext(REGION)).keyspace.case, undefined);
});

test("[RPC-029] every per-request Context field round-trips through the generated decoder", () => {
  const names = ["regionId", "regionEpoch", "peer", "apiVersion", "keyspaceId", "keyspaceName", "clusterId"];
  const messages = arbitraryMessage(ContextSchema, {
    without: [...UNUSED, ...names, "resourceControlContext"],
  });
  const control = fc.option(fc.record({ name: fc.string() }), { nil: undefined });
  fc.assert(fc.property(messages, control, (message, control) => {
    const any = message as Context;
    const wanted = create(ContextSchema, {
      ...any,
      // The encoder supports only non-negative enums and 32-bit durations.
      priority: any.priority === NEGATIVE ? 0 : any.priority,
      isolationLevel: any.isolationLevel === NEGATIVE ? 0 : any.isolationLevel,
      diskFullOpt: any.diskFullOpt === NEGATIVE ? 0 : any.diskFullOpt,
      requestOrigin: any.requestOrigin === NEGATIVE ? 0 : any.requestOrigin,
      maxExecutionDurationMs: BigInt.asUintN(32, any.maxExecutionDurationMs),
      ...(control === undefined ? {} : {
        resourceControlContext: create(ResourceControlContextSchema, {
          resourceGroupName: control.name,
        }),
      }),
    });
    const fields = {
      ...wanted,
      maxExecutionDurationMs: Number(wanted.maxExecutionDurationMs),
      resourceGroup: control?.name,
    } as ContextFields;
    assert.deepEqual(plain(fromBinary(ContextSchema, encodeFields(fields))), plain(wanted));
  }));
});

test("per-request fields can be appended to a cached Context without changing it", () => {
  const kept = encodeRegionContext(REGION);
  const before = kept.slice();
  const bytes = concatBytes(kept, encodeFields({ isRetryRequest: true, maxExecutionDurationMs: 5000 }));
  const context = fromBinary(ContextSchema, bytes);
  assert.deepEqual([context.regionId, context.isRetryRequest, context.maxExecutionDurationMs], [
    2n ** 60n,
    true,
    5000n,
  ]);
  assert.deepEqual(kept, before);
});

test("default values are not encoded", () => {
  assert.equal(encodeFields({ isRetryRequest: false, requestSource: "" }).length, 0);
});
