// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { type Context, ContextSchema, ResourceControlContextSchema } from "../../../gen/kvrpcpb_pb.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { type ContextFields, encodeFields, encodeRegionContext } from "../../../src/rpc/commands/context.ts";
import { arbitraryMessage, toPlainObject } from "../../helpers/arbitraries.ts";

// Context fields that this test does not generate.
const UNUSED_FIELDS = [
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
  assert.deepEqual(toPlainObject(fromBinary(ContextSchema, bytes)), toPlainObject(expected));
});

test("[RPC-029] peer roles encode to their metapb.PeerRole numbers", () => {
  const roles = ["voter", "learner", "incoming-voter", "demoting-voter"] as const;
  for (const [roleNumber, role] of roles.entries()) {
    const bytes = encodeRegionContext({ ...REGION, peer: { id: 1n, storeId: 1n, role } });
    assert.equal(fromBinary(ContextSchema, bytes).peer?.role, roleNumber);
  }
  assert.equal(fromBinary(ContextSchema, encodeRegionContext(REGION)).keyspace.case, undefined);
});

test("[RPC-029] every per-request Context field round-trips through the generated decoder", async () => {
  const names = ["regionId", "regionEpoch", "peer", "apiVersion", "keyspaceId", "keyspaceName", "clusterId"];
  const messages = arbitraryMessage(ContextSchema, {
    without: [...UNUSED_FIELDS, ...names, "resourceControlContext"],
  });
  const resourceControl = fc.option(fc.record({ name: fc.string() }), { nil: undefined });
  await fc.assert(fc.property(messages, resourceControl, (message, resourceControl) => {
    const generatedContext = message as Context;
    const expectedContext = create(ContextSchema, {
      ...generatedContext,
      // The encoder supports only non-negative enums and 32-bit durations.
      priority: generatedContext.priority === NEGATIVE ? 0 : generatedContext.priority,
      isolationLevel: generatedContext.isolationLevel === NEGATIVE ? 0 : generatedContext.isolationLevel,
      diskFullOpt: generatedContext.diskFullOpt === NEGATIVE ? 0 : generatedContext.diskFullOpt,
      requestOrigin: generatedContext.requestOrigin === NEGATIVE ? 0 : generatedContext.requestOrigin,
      maxExecutionDurationMs: BigInt.asUintN(32, generatedContext.maxExecutionDurationMs),
      ...(resourceControl === undefined ? {} : {
        resourceControlContext: create(ResourceControlContextSchema, {
          resourceGroupName: resourceControl.name,
        }),
      }),
    });
    const fields = {
      ...expectedContext,
      maxExecutionDurationMs: Number(expectedContext.maxExecutionDurationMs),
      resourceGroup: resourceControl?.name,
    } as ContextFields;
    assert.deepEqual(
      toPlainObject(fromBinary(ContextSchema, encodeFields(fields))),
      toPlainObject(expectedContext),
    );
  }));
});

test("per-request fields can be appended to a cached Context without changing it", () => {
  const cachedContext = encodeRegionContext(REGION);
  const before = cachedContext.slice();
  const bytes = concatBytes(
    cachedContext,
    encodeFields({ isRetryRequest: true, maxExecutionDurationMs: 5000 }),
  );
  const context = fromBinary(ContextSchema, bytes);
  assert.deepEqual([context.regionId, context.isRetryRequest, context.maxExecutionDurationMs], [
    2n ** 60n,
    true,
    5000n,
  ]);
  assert.deepEqual(cachedContext, before);
});

test("default values are not encoded", () => {
  assert.equal(encodeFields({ isRetryRequest: false, requestSource: "" }).length, 0);
});
