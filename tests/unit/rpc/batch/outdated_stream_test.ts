// SPDX-License-Identifier: Apache-2.0
// A stream is replaced after the peer changes its flow control window, because Bun miscounts the window of
// existing streams.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { BatchCommandsRequestSchema, BatchCommandsResponseSchema } from "../../../../gen/tikvpb_pb.ts";
import { Deadline } from "../../../../src/async/time/deadline.ts";
import { BatchStreamPool } from "../../../../src/rpc/batch/stream_pool.ts";
import { COMMANDS } from "../../../../src/rpc/commands/table.ts";
import type { StreamHandlers, Transport } from "../../../../src/rpc/transport.ts";
import { ManualClock } from "../../../../src/testing/manual_clock.ts";
import type { Descriptor } from "../../../../src/rpc/commands/descriptor.ts";
import { TikvError } from "../../../../src/errors.ts";

interface Stream {
  readonly handlers: StreamHandlers;
  readonly ids: bigint[];
  state: "open" | "ended" | "cancelled";
}

interface Setup {
  readonly clock: ManualClock;
  readonly batchStreams: BatchStreamPool;
  readonly streams: Stream[];
  get(timeoutMs?: number): Promise<unknown>;
  respond(stream: Stream): void;
}

function setUp(): Setup {
  const clock = new ManualClock();
  const streams: Stream[] = [];
  const transport: Pick<Transport, "stream"> = {
    stream: (_endpoint, _path, handlers) => {
      const stream: Stream = { handlers, ids: [], state: "open" };
      streams.push(stream);
      return {
        send: (message) => {
          stream.ids.push(...fromBinary(BatchCommandsRequestSchema, message).requestIds);
          return true;
        },
        end: () => {
          stream.state = "ended";
        },
        cancel: () => {
          stream.state = "cancelled";
        },
      };
    },
  };
  const batchStreams = new BatchStreamPool({ address: "store:1", transport: transport as Transport, clock }, {
    poolSize: 1,
    maxBatchSize: 128,
    maxInFlight: 1000,
    maxQueuedBytes: 1_000_000,
    maxMessageBytes: 1_000_000,
  }, {
    onResponses: () => {},
    onBatch: () => {},
    onLateResponse: () => {},
    onUnknownId: (id) => assert.fail(`unknown ID ${id}`),
    onSettled: () => {},
    onUnimplemented: () => assert.fail("batches are supported"),
    onAmbiguousClose: () => assert.fail("no stream ends without a reason"),
  });
  const command = COMMANDS.RawGet as Descriptor<unknown, unknown>;
  return {
    clock,
    batchStreams,
    streams,
    get: (timeoutMs = 1000) =>
      new Promise((resolve, reject) => {
        const deadline = Deadline.after(clock, timeoutMs);
        const body = COMMANDS.RawGet.encode({ key: new Uint8Array(1) });
        const request = {
          command,
          context: new Uint8Array(0),
          body,
          deadline,
          priority: 0,
          forwardedHost: undefined,
        };
        batchStreams.submit(request, resolve, reject);
      }),
    respond: ({ handlers, ids }) => {
      const responses = ids.map(() => ({ cmd: { case: "RawGet" as const, value: {} } }));
      const message = create(BatchCommandsResponseSchema, { requestIds: ids.splice(0), responses });
      handlers.onMessage(toBinary(BatchCommandsResponseSchema, message));
    },
  };
}

test("an outdated stream drains its commands and ends, while new commands use a new stream", async () => {
  const { clock, batchStreams, streams, get, respond } = setUp();
  const earlierGet = get();
  await clock.advance(0);
  const [outdatedStream] = streams;
  assert.ok(outdatedStream !== undefined);
  outdatedStream.handlers.onOutdated?.();
  outdatedStream.handlers.onOutdated?.();
  const laterGet = get();
  await clock.advance(0);
  assert.equal(streams.length, 2);
  assert.deepEqual([batchStreams.inFlight, batchStreams.openStreams, outdatedStream.state], [2, 2, "open"]);
  respond(outdatedStream);
  await earlierGet;
  assert.equal(outdatedStream.state, "ended");
  respond(streams[1] ?? assert.fail());
  await laterGet;
  outdatedStream.handlers.onClose({
    code: 0,
    message: "",
    trailers: {},
    origin: "peer",
    isMaybeExecuted: true,
  });
  assert.deepEqual(
    [batchStreams.inFlight, batchStreams.openStreams, batchStreams.size, clock.pendingTimers],
    [0, 1, 0, 0],
  );
});

test("an idle outdated stream ends immediately", async () => {
  const { clock, streams, get, respond } = setUp();
  const first = get();
  await clock.advance(0);
  const [outdatedStream] = streams;
  assert.ok(outdatedStream !== undefined);
  respond(outdatedStream);
  await first;
  outdatedStream.handlers.onOutdated?.();
  assert.equal(outdatedStream.state, "ended");
});

test("a stuck outdated stream is cancelled when its last command times out", async () => {
  const { clock, streams, get } = setUp();
  const stuckGet = get(50);
  const timeoutAssertion = assert.rejects(
    stuckGet,
    (error) => TikvError.is(error) && error.kind === "timeout",
  );
  await clock.advance(0);
  const [outdatedStream] = streams;
  assert.ok(outdatedStream !== undefined);
  outdatedStream.handlers.onOutdated?.();
  assert.equal(outdatedStream.state, "open");
  await clock.advance(60);
  await timeoutAssertion;
  assert.equal(outdatedStream.state, "cancelled");
});

test("close() ends outdated streams too", async () => {
  const { clock, batchStreams, streams, get } = setUp();
  const pending = assert.rejects(get(), (error) => TikvError.is(error) && error.kind === "closed");
  await clock.advance(0);
  streams[0]?.handlers.onOutdated?.();
  batchStreams.close(new TikvError("closed", "the client is closed"));
  await pending;
  assert.equal(streams[0]?.state, "cancelled");
  assert.equal(batchStreams.size, 0);
});
