// SPDX-License-Identifier: Apache-2.0

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import assert from "node:assert/strict";
import { test } from "node:test";
import { BatchCommandsResponseSchema } from "../../../../gen/tikvpb_pb.ts";
import { type FilteredBatch, OversizedBatchFilter } from "../../../../src/rpc/batch/oversized_batch.ts";
import { SeededRandom } from "../../../../src/testing/seeded_random.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

const LIMIT = 300;

/** Feeds a message to `OversizedBatchFilter` in chunks whose sizes come from `nextChunkSize`. */
function read(message: Uint8Array, nextChunkSize: () => number): FilteredBatch {
  let result: FilteredBatch | undefined;
  const batch = new OversizedBatchFilter(message.length, LIMIT, (reduced) => {
    assert.equal(result, undefined);
    result = reduced;
  });
  for (let offset = 0; offset < message.length;) {
    assert.equal(result, undefined);
    const size = nextChunkSize();
    batch.push(message.subarray(offset, offset + size));
    offset += size;
  }
  return result ?? assert.fail("it did not end");
}

test("OversizedBatchFilter drops only the responses above the limit, at any chunk size", () => {
  for (let seed = 1; seed <= 200; seed++) {
    const random = new SeededRandom(seed);
    const randomBelow = (limit: number): number => Math.floor(random.next() * limit);
    const values = Array.from(
      { length: randomBelow(12) },
      () => new Uint8Array(randomBelow(2 * LIMIT)).fill(randomBelow(256)),
    );
    const response = (value: Uint8Array) => ({ cmd: { case: "RawGet", value: { value } } } as const);
    const batchFields = {
      requestIds: values.map((_, index) => BigInt(index) * 2n ** BigInt(randomBelow(40))),
      transportLayerLoad: BigInt(randomBelow(1_000)),
      healthFeedback: { storeId: 2n ** 60n, feedbackSeqNo: 1n, slowScore: 3 },
    };
    const fullBatch = create(BatchCommandsResponseSchema, {
      ...batchFields,
      responses: values.map(response),
    });
    const sizes = fullBatch.responses.map((item) => {
      const singleBatch = create(BatchCommandsResponseSchema, { responses: [item] });
      // Subtract the tag and the one- or two-byte length prefix.
      const size = toBinary(BatchCommandsResponseSchema, singleBatch).length;
      return size - (size > 0x80 + 1 ? 3 : 2);
    });
    const { message, skipped } = read(
      toBinary(BatchCommandsResponseSchema, fullBatch),
      () => 1 + randomBelow(seed),
    );
    const oversized = sizes.flatMap((size, index) => size > LIMIT ? [[index, size] as const] : []);
    assert.deepEqual([...skipped], oversized, `seed ${seed}`);
    const responses = values.map((value, index) => skipped.has(index) ? {} : response(value));
    const expected = create(BatchCommandsResponseSchema, { ...batchFields, responses });
    assert.deepEqual(fromBinary(BatchCommandsResponseSchema, message), expected, `seed ${seed}`);
  }
});

test("OversizedBatchFilter rejects a malformed message", () => {
  const malformedMessages: readonly (readonly number[])[] = [
    // A field longer than the message, an unterminated varint and an invalid wire type.
    [0x0a, 0x7f, 1],
    Array(30).fill(0x80),
    [0x0b, 1],
  ];
  for (const bytes of malformedMessages) {
    for (const size of [1, bytes.length]) {
      assert.throws(() => read(Uint8Array.from(bytes), () => size), hasKind("protocol"));
    }
  }
});

test("OversizedBatchFilter preserves fixed-size fields", () => {
  const bytes = Uint8Array.from([0x79, 1, 2, 3, 4, 5, 6, 7, 8, 0x7d, 1, 2, 3, 4, 0x18, 5]);
  assert.deepEqual(read(bytes, () => 3).message, bytes);
});
