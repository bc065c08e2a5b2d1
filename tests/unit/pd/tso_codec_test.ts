// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import test from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { TsoRequestSchema, TsoResponseSchema } from "../../../gen/pdpb_pb.ts";
import * as tsopb from "../../../gen/tsopb_pb.ts";
import { decodeTsoResponse, encodeServiceTsoRequest, encodeTsoRequest } from "../../../src/pd/tso/stream.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { throwsKind } from "../../helpers/error_kind.ts";

function u64(random: SeededRandom): bigint {
  const bits = random.int(65);
  let value = 0n;
  for (let bit = 0; bit < bits; bit++) value = value << 1n | BigInt(random.int(2));
  return value;
}

test("encodeTsoRequest() matches the generated encoder", () => {
  const random = new SeededRandom(1);
  for (let n = 0; n < 300; n++) {
    const header = { clusterId: u64(random), callerId: random.pick(["", "tikv", "ä".repeat(80)]) };
    const count = random.pick([0, 1, 127, 128, 10_000, 0xffff_ffff]);
    const expected = toBinary(TsoRequestSchema, create(TsoRequestSchema, { header, count }));
    assert.deepEqual(encodeTsoRequest(header, count), expected);
    assert.equal(fromBinary(TsoRequestSchema, encodeTsoRequest(header, count)).count, count);
  }
});

test("[PD-030] TSO service requests and responses match the generated codec", () => {
  const random = new SeededRandom(3);
  for (let n = 0; n < 300; n++) {
    const clusterId = u64(random);
    const keyspaceId = random.pick([0, 1, 0xff_ffff, 0xffff_ffff]);
    const groupId = random.int(4_096);
    const count = random.pick([1, 127, 10_000]);
    const address = "tso-1.example:3379";
    const bytes = encodeServiceTsoRequest({ clusterId, keyspaceId, groupId, address, count });
    const request = fromBinary(tsopb.TsoRequestSchema, bytes);
    const { header } = request;
    assert.deepEqual(
      [request.count, header?.clusterId, header?.keyspace.value, header?.keyspaceGroupId, header?.calleeId],
      [count, clusterId, keyspaceId, groupId, address],
    );
    const response = create(tsopb.TsoResponseSchema, {
      header: { clusterId, keyspaceGroupId: groupId, keyspace: { case: "keyspaceId", value: keyspaceId } },
      count,
      timestamp: { physical: 9n, logical: 3n },
    });
    assert.deepEqual(decodeTsoResponse(toBinary(tsopb.TsoResponseSchema, response)), {
      clusterId,
      groupId,
      error: undefined,
      count,
      physicalMs: 9n,
      logical: 3n,
      suffixBits: 0,
    });
  }
});

test("decodeTsoResponse() matches the generated decoder and skips unknown fields", () => {
  const random = new SeededRandom(2);
  for (let n = 0; n < 300; n++) {
    const hasError = random.int(2) === 0;
    const response = create(TsoResponseSchema, {
      header: {
        clusterId: u64(random),
        ...(hasError ? { error: { type: random.int(13) as 1, message: random.pick(["", "no", "nö"]) } } : {}),
      },
      count: random.pick([0, 1, 300, 0xffff_ffff]),
      timestamp: {
        physical: BigInt.asIntN(64, u64(random)),
        logical: BigInt.asIntN(64, u64(random)),
        suffixBits: random.int(20),
      },
    });
    const unknownFields = Uint8Array.of(0xfa, 0x06, 0x03, 1, 2, 3, 0xf5, 0x06, 1, 2, 3, 4);
    const bytes = Uint8Array.from([
      ...unknownFields,
      ...toBinary(TsoResponseSchema, response),
      ...unknownFields,
    ]);
    const error = response.header?.error;
    assert.deepEqual(decodeTsoResponse(bytes), {
      clusterId: response.header?.clusterId,
      groupId: 0,
      error: error === undefined ? undefined : { type: error.type, message: error.message },
      count: response.count,
      physicalMs: response.timestamp?.physical,
      logical: response.timestamp?.logical,
      suffixBits: response.timestamp?.suffixBits,
    });
  }
});

test("decodeTsoResponse() decodes an empty message as zeros and rejects a truncated one", () => {
  assert.deepEqual(decodeTsoResponse(new Uint8Array()), {
    clusterId: 0n,
    groupId: 0,
    error: undefined,
    count: 0,
    physicalMs: 0n,
    logical: 0n,
    suffixBits: 0,
  });
  const response = create(TsoResponseSchema, {
    header: { clusterId: 1n },
    count: 1,
    timestamp: { physical: 300n },
  });
  const bytes = toBinary(TsoResponseSchema, response);
  throwsKind(() => decodeTsoResponse(bytes.subarray(0, bytes.length - 1)), "protocol");
  throwsKind(() => decodeTsoResponse(Uint8Array.of(0x0a, 0x7f)), "protocol");
});
