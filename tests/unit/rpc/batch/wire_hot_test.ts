// SPDX-License-Identifier: Apache-2.0
// Compares the hand-written codecs of hot-path messages with the generated code.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type DescMessage, fromBinary, type Message, toBinary } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import * as kvrpc from "../../../../gen/kvrpcpb_pb.ts";
import { concatBytes } from "../../../../src/bytes/concat.ts";
import { ProtoReader } from "../../../../src/bytes/reader.ts";
import type { Descriptor } from "../../../../src/rpc/commands/descriptor.ts";
import { type CommandName, COMMANDS } from "../../../../src/rpc/commands/table.ts";
import type { DetailedResponse } from "../../../../src/rpc/commands/bodies.ts";
import { execDetailsOf } from "../../../../src/rpc/commands/exec_details.ts";
import { arbitraryMessage, toPlainObject, unknownFields } from "../../../helpers/arbitraries.ts";
import { throwsKind } from "../../../helpers/error_kind.ts";

const HOT_PATH_SCHEMAS: Partial<Record<CommandName, readonly [DescMessage, DescMessage]>> = {
  KvGet: [kvrpc.GetRequestSchema, kvrpc.GetResponseSchema],
  KvBatchGet: [kvrpc.BatchGetRequestSchema, kvrpc.BatchGetResponseSchema],
  KvScan: [kvrpc.ScanRequestSchema, kvrpc.ScanResponseSchema],
  KvPrewrite: [kvrpc.PrewriteRequestSchema, kvrpc.PrewriteResponseSchema],
  KvCommit: [kvrpc.CommitRequestSchema, kvrpc.CommitResponseSchema],
  KvPessimisticLock: [kvrpc.PessimisticLockRequestSchema, kvrpc.PessimisticLockResponseSchema],
  RawGet: [kvrpc.RawGetRequestSchema, kvrpc.RawGetResponseSchema],
  RawPut: [kvrpc.RawPutRequestSchema, kvrpc.RawPutResponseSchema],
  RawDelete: [kvrpc.RawDeleteRequestSchema, kvrpc.RawDeleteResponseSchema],
  RawBatchGet: [kvrpc.RawBatchGetRequestSchema, kvrpc.RawBatchGetResponseSchema],
  RawBatchPut: [kvrpc.RawBatchPutRequestSchema, kvrpc.RawBatchPutResponseSchema],
  RawBatchDelete: [kvrpc.RawBatchDeleteRequestSchema, kvrpc.RawBatchDeleteResponseSchema],
  RawScan: [kvrpc.RawScanRequestSchema, kvrpc.RawScanResponseSchema],
};

const hotPathCommands = Object.entries(HOT_PATH_SCHEMAS).map(([name, [request, response]]) => ({
  command: COMMANDS[name as CommandName] as Descriptor<unknown, unknown>,
  request,
  response,
}));

// Clears each pair's `error` and `commitTs`, which are only set in responses.
function clearResponseFields(message: Message): Message {
  for (const pair of (message as { pairs?: Partial<kvrpc.KvPair>[] }).pairs ?? []) {
    delete pair.error;
    pair.commitTs = 0n;
  }
  return message;
}

test("[RPC-033] the hot-path commands, and no others, have hand-written codecs", () => {
  const handWritten = Object.values(COMMANDS).filter(({ decodeFrom }) => decodeFrom !== undefined);
  assert.deepEqual(handWritten.map(({ name }) => name).sort(), Object.keys(HOT_PATH_SCHEMAS).sort());
});

for (const { command, request, response } of hotPathCommands) {
  test(`[RPC-033] encode() of ${command.name} matches the generated encoder`, async () => {
    const bodies = arbitraryMessage(request, { without: ["context"] }).map(clearResponseFields);
    await fc.assert(fc.property(bodies, (body) => {
      assert.deepEqual(command.encode(body), toBinary(request, body));
    }));
  });

  test(`decode() of ${command.name} matches the generated decoder and skips unknown fields`, async () => {
    await fc.assert(
      fc.property(arbitraryMessage(response), unknownFields, unknownFields, (message, before, after) => {
        const bytes = concatBytes(before, toBinary(response, message), after);
        // Zero the input afterwards to verify that the decoder copies the bytes it keeps.
        const input = bytes.slice();
        const decoded = command.decode(input);
        input.fill(0);
        const details = execDetailsOf(decoded as DetailedResponse);
        const actual = {
          ...(decoded as Record<string, unknown>),
          execDetailsV2: details,
          execDetailsV2Bytes: undefined,
        };
        assert.deepEqual(toPlainObject(actual), toPlainObject(fromBinary(response, bytes)));
      }),
    );
  });

  test(`decodeFrom() of ${command.name} does not read beyond its message`, async () => {
    await fc.assert(fc.property(arbitraryMessage(response), (message) => {
      const bytes = toBinary(response, message);
      const reader = new ProtoReader(concatBytes(new Uint8Array(3), bytes, new Uint8Array([0xff, 0xff])));
      reader.pos = 3;
      reader.end = 3 + bytes.length;
      assert.deepEqual(command.decodeFrom?.(reader), command.decode(bytes));
      assert.equal(reader.pos, 3 + bytes.length);
    }));
  });

  test(`decode() of ${command.name} fails on truncated input only with a protocol error or RangeError`, async () => {
    await fc.assert(fc.property(arbitraryMessage(response, { depth: 1 }), fc.nat(), (message, cutOffset) => {
      const bytes = toBinary(response, message);
      const truncated = bytes.subarray(0, cutOffset % (bytes.length + 1));
      try {
        command.decode(truncated);
      } catch (error) {
        // The generated decoder of nested errors throws RangeError, which the caller wraps.
        if (!(error instanceof RangeError)) throwsKind(() => command.decode(truncated), "protocol");
      }
    }));
  });
}

test("encode() rejects out-of-range numbers without corrupting the next body", () => {
  const body = { startKey: new Uint8Array(5), limit: -1 };
  assert.throws(() => COMMANDS.RawScan.encode(body), RangeError);
  assert.throws(() => COMMANDS.RawScan.encode({ ...body, limit: 2 ** 32 }), RangeError);
  assert.throws(() => COMMANDS.KvGet.encode({ key: new Uint8Array(5), version: -1n }), RangeError);
  assert.deepEqual(COMMANDS.RawGet.encode({ key: new Uint8Array([7]) }), new Uint8Array([0x12, 1, 7]));
});

test("later encode() calls do not overwrite earlier results", () => {
  const first = COMMANDS.RawGet.encode({ key: new Uint8Array([1]) });
  for (let index = 0; index < 10_000; index++) {
    COMMANDS.RawGet.encode({ key: new Uint8Array([index & 0xff]) });
  }
  assert.deepEqual(first, new Uint8Array([0x12, 1, 1]));
});
