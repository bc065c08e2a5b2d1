// SPDX-License-Identifier: Apache-2.0
// Large messages are assembled in pooled buffers, and their responses are delivered a few at a time across
// microtasks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { BatchCommandsResponseSchema } from "../../../../gen/tikvpb_pb.ts";
import { Deadline } from "../../../../src/async/time/deadline.ts";
import { BatchStreamPool } from "../../../../src/rpc/batch/stream_pool.ts";
import { acquireBuffer, releaseBuffer } from "../../../../src/rpc/batch/stream.ts";
import { COMMANDS } from "../../../../src/rpc/commands/table.ts";
import type { StreamHandlers } from "../../../../src/rpc/transport.ts";
import { ManualClock } from "../../../../src/testing/mod.ts";

const VALUE_BYTES = 100_000;
const EMPTY_BYTES = new Uint8Array();

/** Sends `count` gets with IDs 1 to `count`. Each resolves to the distinct bytes of its value. */
async function sendGets(
  count: number,
  signal?: AbortSignal,
): Promise<{ batchStreams: BatchStreamPool; results: Promise<number[]>[]; handlers: StreamHandlers }> {
  const clock = new ManualClock();
  const streams: StreamHandlers[] = [];
  const transport = {
    stream(_endpoint: unknown, _path: string, handlers: StreamHandlers): unknown {
      streams.push(handlers);
      return { send: () => true, end: () => {}, cancel: () => {} };
    },
  };
  const limits = {
    poolSize: 1,
    maxBatchSize: 128,
    maxInFlight: 128,
    maxQueuedBytes: 1e6,
    maxMessageBytes: 1e7,
  };
  const owner = { onResponses: () => {}, onBatch: () => {}, onSettled: () => {} };
  const batchStreams = new BatchStreamPool(
    { address: "store", transport: transport as never, clock },
    limits,
    owner as never,
  );
  const deadline = Deadline.after(clock, 1_000, signal);
  const request = {
    command: COMMANDS.RawGet,
    context: EMPTY_BYTES,
    body: EMPTY_BYTES,
    deadline,
    priority: 0,
  };
  const results = Array.from(
    { length: count },
    () =>
      new Promise((resolve, reject) => batchStreams.submit(request, resolve, reject))
        .then((response) => [...new Set((response as { value: Uint8Array }).value)]),
  );
  await clock.advance(0);
  return { batchStreams, results, handlers: streams[0] ?? assert.fail("no stream") };
}

function messageOf(ids: readonly number[]): Uint8Array {
  const responses = ids.map((id) => ({
    cmd: { case: "RawGet" as const, value: { value: new Uint8Array(VALUE_BYTES).fill(id) } },
  }));
  const message = create(BatchCommandsResponseSchema, { responses, requestIds: ids.map(BigInt) });
  return toBinary(BatchCommandsResponseSchema, message);
}

function respond(handlers: StreamHandlers, ids: readonly number[]): void {
  const message = messageOf(ids);
  const buffer = handlers.allocate?.(message.length) ?? assert.fail("no allocator");
  buffer.set(message);
  handlers.onMessage(buffer);
}

const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from + 1 }, (_, i) => from + i);

test("a message's buffer is not reused until all its responses are delivered, even if more messages arrive and the stream closes", async () => {
  const { batchStreams, results, handlers } = await sendGets(24);
  for (const ids of [range(1, 8), range(9, 16), [17], range(18, 24)]) respond(handlers, ids);
  assert.ok(batchStreams.size > 0, "everything was decoded at once");
  handlers.onClose({ code: 14, message: "lost", trailers: {}, origin: "transport", isMaybeExecuted: true });
  assert.deepEqual(await Promise.all(results), range(1, 24).map((id) => [id]));
  assert.equal(batchStreams.size, 0);
});

test("an abort during the delivery of a large message rejects the calls that are still pending", async () => {
  const controller = new AbortController();
  const { batchStreams, results, handlers } = await sendGets(8, controller.signal);
  respond(handlers, range(1, 8));
  controller.abort("aborted");
  const outcomes = await Promise.all(results.map((result) => result.catch((reason) => reason)));
  assert.deepEqual(outcomes, [[1], [2], [3], ...Array(5).fill("aborted")]);
  assert.deepEqual([batchStreams.size, batchStreams.inFlight], [0, 0]);
});

test("a message in a transport-owned buffer is decoded before onMessage returns", async () => {
  const { results, handlers } = await sendGets(8);
  const message = messageOf(range(1, 8));
  handlers.onMessage(message);
  message.fill(0);
  assert.deepEqual(await Promise.all(results), range(1, 8).map((id) => [id]));
});

test("a pooled buffer is never handed out twice concurrently, and an oversized buffer is not pooled", () => {
  const size = 4 * 1024 * 1024;
  const first = acquireBuffer(size);
  releaseBuffer(first);
  const [reusedBuffer, freshBuffer] = [acquireBuffer(size - 1), acquireBuffer(size - 1)];
  assert.deepEqual([reusedBuffer.buffer === first.buffer, freshBuffer.buffer === first.buffer], [
    true,
    false,
  ]);
  assert.equal(reusedBuffer.length, size - 1);
  const oversizedBuffer = acquireBuffer(size + 1);
  releaseBuffer(oversizedBuffer);
  assert.ok(acquireBuffer(size + 1).buffer !== oversizedBuffer.buffer);
});
