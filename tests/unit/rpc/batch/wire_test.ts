// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import * as fc from "fast-check";
import * as kvrpc from "../../../../gen/kvrpcpb_pb.ts";
import * as tikv from "../../../../gen/tikvpb_pb.ts";
import { chunksOf, flatten } from "../../../../src/bytes/chunks.ts";
import { concatBytes } from "../../../../src/bytes/concat.ts";
import { ProtoReader } from "../../../../src/bytes/reader.ts";
import { ProtoWriter } from "../../../../src/bytes/writer.ts";
import {
  BatchResponses,
  encodeUnaryRequest,
  messageSize,
  readHealthFeedback,
  writeBatchRequest,
} from "../../../../src/rpc/batch/wire.ts";
import { encodeLargePut } from "../../../../src/rpc/commands/wire_raw.ts";
import { arbitraryMessage, unknownFields } from "../../../helpers/arbitraries.ts";
import { throwsKind } from "../../../helpers/error_kind.ts";

const ids = fc.oneof(fc.constantFrom(1, 127, 128, 2 ** 32, 2 ** 53 - 1), fc.maxSafeNat());
const envelopes = fc.constantFrom(...tikv.BatchCommandsRequest_RequestSchema.fields);

const requests = fc.array(
  envelopes.chain((field) => {
    assert.ok(field.message !== undefined);
    return fc.record({
      id: ids,
      field: fc.constant(field),
      message: arbitraryMessage(field.message, { without: ["context"], depth: 1 }),
      context: fc.option(arbitraryMessage(kvrpc.ContextSchema, { depth: 1 }), { nil: undefined }),
    });
  }),
  { maxLength: 6 },
);

test("[RPC-014] writeBatchRequest() matches the generated encoder for every command", async () => {
  const writer = new ProtoWriter();
  await fc.assert(fc.property(requests, fc.constantFrom(0, 1_790_000_000_123), (items, wallMs) => {
    const message = create(tikv.BatchCommandsRequestSchema, {
      requests: items.map(({ field, message, context }) => {
        const hasContext = field.message?.fields[0]?.localName === "context";
        const value = { ...message, ...(hasContext && context !== undefined ? { context } : {}) };
        return { cmd: { case: field.localName, value } } as never;
      }),
      requestIds: items.map(({ id }) => BigInt(id)),
      clientSendTimeNs: BigInt(wallMs) * 1_000_000n,
    });
    const written = writeBatchRequest(
      writer,
      items.map(({ id, field, message, context }) => ({
        id,
        tag: field.number,
        context: field.message?.fields[0]?.localName === "context" && context !== undefined
          ? toBinary(kvrpc.ContextSchema, context as kvrpc.Context)
          : new Uint8Array(),
        body: field.message === undefined ? new Uint8Array() : toBinary(field.message, message),
      })),
      wallMs,
    );
    // An empty Context is omitted, whereas the generated code writes its tag and a zero length.
    if (
      items.some(({ context }) =>
        context !== undefined && toBinary(kvrpc.ContextSchema, context as never).length === 0
      )
    ) {
      return;
    }
    assert.deepEqual(flatten(written), toBinary(tikv.BatchCommandsRequestSchema, message));
  }));
});

test("large values are included in a batch without copying", () => {
  const puts = [10, 20_000, 3_000_000, 0, 16_384].map((length, index) => ({
    key: Uint8Array.of(index),
    value: new Uint8Array(length).fill(index + 1),
    cf: "write",
    ttl: 7n,
    forCas: true,
  }));
  const encode = (put: typeof puts[0]) =>
    toBinary(kvrpc.RawPutRequestSchema, create(kvrpc.RawPutRequestSchema, put));
  const context = toBinary(kvrpc.ContextSchema, create(kvrpc.ContextSchema, { regionId: 4n }));
  const items = puts.map((put, id) => ({ id, tag: 15, context, body: encodeLargePut(put) ?? encode(put) }));
  const written = writeBatchRequest(new ProtoWriter(64), items, 1);
  assert.deepEqual(puts.map(({ value }) => chunksOf(written).includes(value)), [
    false,
    true,
    true,
    false,
    true,
  ]);
  const expected = puts.map((put) =>
    create(kvrpc.RawPutRequestSchema, { ...put, context: { regionId: 4n } })
  );
  const { requests, requestIds } = fromBinary(tikv.BatchCommandsRequestSchema, flatten(written));
  assert.deepEqual(requestIds, [0n, 1n, 2n, 3n, 4n]);
  assert.deepEqual(requests.map(({ cmd }) => cmd.value), expected);
  const unaryRequests = items.map(({ body }) =>
    fromBinary(kvrpc.RawPutRequestSchema, encodeUnaryRequest(context, body))
  );
  assert.deepEqual(unaryRequests, expected);
});

test("encodeUnaryRequest() prepends the Context to the body", async () => {
  const requests = arbitraryMessage(kvrpc.RawGetRequestSchema);
  await fc.assert(fc.property(requests, (message) => {
    const { context, ...body } = message as kvrpc.RawGetRequest;
    const contextBytes = context === undefined ? new Uint8Array() : toBinary(kvrpc.ContextSchema, context);
    const bodyBytes = toBinary(kvrpc.RawGetRequestSchema, create(kvrpc.RawGetRequestSchema, body as never));
    const encoded = encodeUnaryRequest(contextBytes, bodyBytes);
    assert.equal(encoded.length, messageSize(contextBytes, bodyBytes));
    if (context === undefined || contextBytes.length > 0) {
      assert.deepEqual(encoded, toBinary(kvrpc.RawGetRequestSchema, message as kvrpc.RawGetRequest));
    }
  }));
});

function read(bytes: Uint8Array, batch: BatchResponses = new BatchResponses()): BatchResponses {
  batch.read(new ProtoReader(bytes));
  return batch;
}

test("[RPC-014] BatchResponses locates each response of a generated message", async () => {
  const shape = fc.array(
    fc.tuple(ids, arbitraryMessage(tikv.BatchCommandsResponse_ResponseSchema, { depth: 2 })),
  );
  const health = fc.option(arbitraryMessage(kvrpc.HealthFeedbackSchema), { nil: undefined });
  const batch = new BatchResponses();
  await fc.assert(fc.property(shape, health, fc.nat(), unknownFields, (pairs, health, load, unknownBytes) => {
    const message = create(tikv.BatchCommandsResponseSchema, {
      responses: pairs.map(([, response]) => response as tikv.BatchCommandsResponse_Response),
      requestIds: pairs.map(([id]) => BigInt(id)),
      transportLayerLoad: BigInt(load),
      tikvSendTimeNs: 2n ** 63n,
      ...(health === undefined ? {} : { healthFeedback: health as kvrpc.HealthFeedback }),
    });
    const bytes = concatBytes(
      unknownBytes,
      toBinary(tikv.BatchCommandsResponseSchema, message),
      unknownBytes,
    );
    read(bytes, batch);
    assert.equal(batch.count, pairs.length);
    assert.equal(batch.transportLayerLoad, load);
    for (const [index, [id, response]] of pairs.entries()) {
      assert.equal(batch.ids[index], id);
      const responseBytes = bytes.subarray(batch.starts[index], batch.ends[index]);
      assert.deepEqual(responseBytes, toBinary(tikv.BatchCommandsResponse_ResponseSchema, response as never));
    }
    assert.equal(batch.health === undefined, health === undefined);
    if (batch.health !== undefined) {
      const { storeId, feedbackSeqNo, slowScore } = fromBinary(kvrpc.HealthFeedbackSchema, batch.health);
      const report = { storeId, sequence: feedbackSeqNo, slowScore };
      assert.deepEqual(readHealthFeedback(batch.health), report);
    }
  }));
});

const responses = (count: number): BinaryWriter => {
  const writer = new BinaryWriter();
  for (let index = 0; index < count; index++) writer.tag(1, WireType.LengthDelimited).bytes(new Uint8Array());
  return writer;
};

test("request IDs are decoded in packed and unpacked form", () => {
  const bytes = responses(2).tag(2, WireType.Varint).uint64(7n).tag(2, WireType.Varint).uint64(300n).finish();
  const batch = read(bytes);
  assert.deepEqual([batch.count, batch.ids.slice(0, 2)], [2, [7, 300]]);
});

test("an ID of 2^53 or more is a protocol error instead of being rounded", () => {
  for (const id of [2n ** 53n, 2n ** 53n + 1n, 2n ** 64n - 1n]) {
    const packed = responses(1).tag(2, WireType.LengthDelimited).bytes(
      new BinaryWriter().uint64(id).finish(),
    );
    throwsKind(() => read(packed.finish()), "protocol");
    throwsKind(() => read(responses(1).tag(2, WireType.Varint).uint64(id).finish()), "protocol");
  }
});

test("a mismatch between the ID and response counts is a protocol error", () => {
  throwsKind(() => read(responses(2).tag(2, WireType.Varint).uint64(7n).finish()), "protocol");
  throwsKind(() => read(responses(0).tag(2, WireType.Varint).uint64(7n).finish()), "protocol");
});

test("a truncated batch is a protocol error", () => {
  const bytes = responses(1).tag(2, WireType.LengthDelimited).bytes(new Uint8Array([1])).finish();
  for (let length = 1; length < bytes.length; length++) {
    throwsKind(() => read(bytes.subarray(0, length)), "protocol", `cut at ${length}`);
  }
});

test("a reused BatchResponses keeps no state from the previous message", () => {
  const batch = read(
    responses(3).tag(2, WireType.LengthDelimited).bytes(new Uint8Array([1, 2, 3])).tag(3, WireType.Varint)
      .uint64(9n)
      .tag(4, WireType.LengthDelimited).bytes(new Uint8Array([8, 1])).finish(),
  );
  assert.deepEqual([batch.count, batch.transportLayerLoad, batch.health?.length], [3, 9, 2]);
  read(new Uint8Array(), batch);
  assert.deepEqual([batch.count, batch.transportLayerLoad, batch.health], [0, 0, undefined]);
});
