// SPDX-License-Identifier: Apache-2.0
// Frame-level tests of the edge transport's HTTP/2 client. `TIKV_TRANSPORT=edge` runs the end-to-end call
// tests over it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { Connection } from "../../../src/rpc/edge/connection.ts";
import {
  encodeFrameHeader,
  FLAG,
  FRAME,
  type Frame,
  FrameReader,
  ProtocolViolation,
  uint32At,
  uint32Bytes,
} from "../../../src/rpc/edge/frames.ts";
import { encodeHeaders, HpackDecoder } from "../../../src/rpc/edge/hpack.ts";
import type { Stream } from "../../../src/rpc/edge/stream.ts";
import { END_STREAM, H2_ERROR } from "../../../src/rpc/http2/connector.ts";
import { SeededRandom } from "../../../src/testing/mod.ts";
import { randomMutation } from "../../helpers/mutations.ts";
import { forEachSeed } from "../../simulation/seeds.ts";

function frame(type: number, flags: number, streamId: number, ...parts: ArrayLike<number>[]): Uint8Array {
  const payload = concatBytes(...parts.map((part) => Uint8Array.from(part)));
  return concatBytes(encodeFrameHeader({ type, flags, streamId }, payload.length), payload);
}

function settings(id: number, value: number): Uint8Array {
  return frame(FRAME.SETTINGS, 0, 0, [0, id], uint32Bytes(value));
}

function windowUpdate(streamId: number, bytes: number): Uint8Array {
  return frame(FRAME.WINDOW_UPDATE, 0, streamId, uint32Bytes(bytes));
}

function hex(text: string): Uint8Array {
  return Uint8Array.from(text.match(/\w\w/g) ?? [], (pair) => parseInt(pair, 16));
}

/** `:status: 200` from the static table. */
const OK = [0x88];

/** A connection after the exchange of SETTINGS. */
class Client {
  readonly connection = new Connection(4 * 1024 * 1024, () => {});
  readonly events: unknown[] = [];

  constructor() {
    this.receive(frame(FRAME.SETTINGS, 0, 0));
    this.connection.takeOutput();
  }

  open(): Stream {
    const stream = this.connection.request({ ":path": "/" });
    stream.on("response", (headers) => this.events.push({ ...headers }));
    stream.on("trailers", (trailers) => this.events.push({ ...trailers }));
    stream.on("data", (chunk) => this.events.push([...chunk]));
    stream.on("end", () => this.events.push("end"));
    return stream;
  }

  receive(...frames: Uint8Array[]): void {
    this.connection.receive(concatBytes(...frames));
  }

  sent(type: number): Frame[] {
    const frames: Frame[] = [];
    for (let bytes; (bytes = this.connection.takeOutput());) frames.push(...new FrameReader().read(bytes));
    return frames.filter((sentFrame) => sentFrame.type === type);
  }

  sentDataBytes(): number {
    return this.sent(FRAME.DATA).reduce((sum, { payload }) => sum + payload.length, 0);
  }
}

/** The three responses of RFC 7541 C.6, after an update to its table size of 256. */
const RFC_RESPONSES = [
  "3fe101 4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504 0b81 66e0 82a6 2d1b ff6e 919d 29ad" +
  "1718 63c7 8f0b 97c8 e9ae 82ae 43d3",
  "4883 640e ffc1 c0bf",
  "88c1 6196 d07a be94 1054 d444 a820 0595 040b 8166 e084 a62d 1bff c05a 839b d9ab 77ad 94e7 821d d7f2 e6c7 b335" +
  "dfdf cd5b 3960 d5af 2708 7f36 72c1 ab27 0fb5 291f 9587 3160 65c0 03ed 4ee5 b106 3d50 07",
].map(hex);

test("HPACK decodes Huffman strings and evicts from the dynamic table as in RFC 7541 C.6", () => {
  const decoder = new HpackDecoder();
  const common = {
    "cache-control": "private",
    "date": "Mon, 21 Oct 2013 20:13:21 GMT",
    "location": "https://www.example.com",
  };
  assert.deepEqual(RFC_RESPONSES.map((block) => Object.fromEntries(decoder.decode(block))), [
    { ":status": "302", ...common },
    { ":status": "307", ...common },
    {
      ":status": "200",
      ...common,
      "date": "Mon, 21 Oct 2013 20:13:22 GMT",
      "content-encoding": "gzip",
      "set-cookie": "foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1",
    },
  ]);
  assert.throws(() => decoder.decode(Uint8Array.of(0x80 | 65)), /invalid index/);
});

test("HPACK encodes pseudo-headers first and handles value lengths at the integer encoding boundaries", () => {
  for (const length of [0, 126, 127, 128, 254, 255, 256, 16_510, 16_511, 70_000]) {
    const value = "v".repeat(length);
    assert.deepEqual(new HpackDecoder().decode(encodeHeaders({ ":path": "/", "1": value })), [
      [":path", "/"],
      ["1", value],
    ]);
  }
});

test("a response with padding, priority, CONTINUATION and unknown frames is read at any chunk size", () => {
  const block = concatBytes(Uint8Array.from(OK), encodeHeaders({ a: "1" }).subarray(1));
  const bytes = concatBytes(
    frame(FRAME.HEADERS, FLAG.END_HEADERS, 1, encodeHeaders({ ":status": "100" })),
    frame(FRAME.HEADERS, FLAG.PADDED | FLAG.PRIORITY, 1, [2], [0, 0, 0, 0, 9], block.subarray(0, 3), [0, 0]),
    frame(FRAME.CONTINUATION, 0, 1),
    frame(FRAME.CONTINUATION, FLAG.END_HEADERS, 1, block.subarray(3)),
    frame(0xfa, 0xff, 9, [1, 2, 3]),
    frame(FRAME.DATA, FLAG.PADDED, 1, [3], [7, 8], [0, 0, 0]),
    frame(FRAME.HEADERS, FLAG.END_HEADERS | END_STREAM, 1, encodeHeaders({ "grpc-status": "0" })),
  );
  for (let size = 1; size <= bytes.length; size++) {
    const client = new Client();
    client.open().end();
    for (let offset = 0; offset < bytes.length; offset += size) {
      client.receive(bytes.subarray(offset, offset + size));
    }
    assert.deepEqual(client.events, [{ ":status": 200, "a": "1" }, [7, 8], { "grpc-status": "0" }, "end"]);
  }
});

test("headers for a cancelled stream still update the dynamic table", () => {
  const client = new Client();
  client.open().close(H2_ERROR.CANCEL);
  client.open();
  client.receive(frame(FRAME.HEADERS, FLAG.END_HEADERS, 1, OK, [0x40, 1, 97, 1, 98]));
  client.receive(frame(FRAME.HEADERS, FLAG.END_HEADERS, 3, OK, [0x80 | 62]));
  assert.deepEqual(client.events, [{ ":status": 200, "a": "b" }]);
});

test("large request headers are split into HEADERS and CONTINUATION frames", () => {
  const { connection } = new Client();
  const value = "x".repeat(40_000);
  connection.request({ a: value });
  const frames = [...new FrameReader().read(connection.takeOutput() ?? new Uint8Array(0))];
  assert.deepEqual(frames.map(({ type, flags }) => [type, flags]), [[1, 0], [9, 0], [9, FLAG.END_HEADERS]]);
  assert.deepEqual(new HpackDecoder().decode(concatBytes(...frames.map(({ payload }) => payload))), [[
    "a",
    value,
  ]]);
});

test("DATA frames respect the stream and connection windows, even if SETTINGS makes a window negative", () => {
  const client = new Client();
  const stream = client.open();
  stream.end(new Uint8Array(100_000));
  assert.equal(client.sentDataBytes(), 65_535);
  client.receive(windowUpdate(1, 1_000));
  assert.equal(client.sentDataBytes(), 0);
  client.receive(windowUpdate(0, 400));
  assert.equal(client.sentDataBytes(), 400);
  client.receive(settings(4, 64_535), windowUpdate(0, 1 << 20), windowUpdate(1, 400));
  assert.deepEqual([client.sentDataBytes(), stream.writableLength], [0, 34_065]);
  client.receive(settings(4, 1 << 20));
  assert.deepEqual(client.sent(FRAME.DATA).map(({ flags }) => flags), [0, 0, END_STREAM]);
});

test("a small request is not queued behind a large one", () => {
  const client = new Client();
  client.open().end(new Uint8Array(40_000));
  client.open().end(new Uint8Array(10));
  assert.deepEqual(client.sent(FRAME.DATA).map(({ streamId }) => streamId), [1, 3, 1, 1]);
});

test("padding and DATA on closed streams are credited back to the connection window", () => {
  const client = new Client();
  client.open().close(H2_ERROR.CANCEL);
  for (let i = 0; i < 64; i++) {
    client.receive(frame(FRAME.DATA, FLAG.PADDED, 1, [255], new Uint8Array(16_383)));
  }
  const updates = client.sent(FRAME.WINDOW_UPDATE).map((
    { streamId, payload },
  ) => [streamId, uint32At(payload, 0)]);
  assert.deepEqual(updates, [[0, 1 << 20]]);
});

test("a malformed response resets only its stream", () => {
  const headers = frame(FRAME.HEADERS, FLAG.END_HEADERS, 1, OK);
  for (
    const frames of [[frame(FRAME.DATA, 0, 1, [1])], [frame(FRAME.HEADERS, FLAG.END_HEADERS, 1)], [
      headers,
      headers,
    ]]
  ) {
    const client = new Client();
    const [resetStream, other] = [client.open(), client.open()];
    client.receive(...frames);
    assert.deepEqual([resetStream.rstCode, other.rstCode], [H2_ERROR.PROTOCOL_ERROR, undefined]);
    assert.equal(client.sent(FRAME.RST_STREAM).length, 1);
  }
});

const { PROTOCOL_ERROR, FRAME_SIZE_ERROR, FLOW_CONTROL_ERROR, COMPRESSION_ERROR, ENHANCE_YOUR_CALM } =
  H2_ERROR;
const block = (...parts: ArrayLike<number>[]): Uint8Array =>
  frame(FRAME.HEADERS, FLAG.END_HEADERS, 1, ...parts);
const repeated = (count: number, bytes: Uint8Array): Uint8Array[] => Array(count).fill(bytes);
const VIOLATIONS: Readonly<Record<string, readonly [code: number, ...Uint8Array[]]>> = {
  "the header of an oversized frame": [
    FRAME_SIZE_ERROR,
    encodeFrameHeader({ type: 0, flags: 0, streamId: 1 }, 16_385),
  ],
  "a short PING": [FRAME_SIZE_ERROR, frame(FRAME.PING, 0, 0, [1])],
  "padding beyond the frame": [PROTOCOL_ERROR, frame(FRAME.DATA, FLAG.PADDED, 1, [1])],
  "DATA on an idle stream": [PROTOCOL_ERROR, frame(FRAME.DATA, 0, 3)],
  "a PUSH_PROMISE frame": [PROTOCOL_ERROR, frame(FRAME.PUSH_PROMISE, FLAG.END_HEADERS, 1, [0, 0, 0, 2])],
  "a stray CONTINUATION": [PROTOCOL_ERROR, frame(FRAME.CONTINUATION, FLAG.END_HEADERS, 1)],
  "a frame inside a header block": [PROTOCOL_ERROR, frame(FRAME.HEADERS, 0, 1), frame(0xfa, 0, 1)],
  "a frame size below the minimum": [PROTOCOL_ERROR, settings(5, 100)],
  "a window overflow": [FLOW_CONTROL_ERROR, windowUpdate(1, 2 ** 31 - 1)],
  "an unterminated HPACK integer": [COMPRESSION_ERROR, block(Array(9).fill(0xff))],
  "a Huffman string with EOS": [COMPRESSION_ERROR, block([0x08, 0x84, 0xff, 0xff, 0xff, 0xff])],
  "Huffman padding with a zero": [COMPRESSION_ERROR, block([0x08, 0x81, 0x00])],
  "a dynamic table size update above the limit": [COMPRESSION_ERROR, block([0x3f, 0xe2, 0x1f])],
  "an HPACK bomb": [ENHANCE_YOUR_CALM, block([0x41, 126], Array(126).fill(97), Array(2000).fill(0x80 | 62))],
  "a CONTINUATION flood": [
    ENHANCE_YOUR_CALM,
    frame(1, 0, 1),
    ...repeated(30_000, frame(FRAME.CONTINUATION, 0, 1)),
  ],
  "a PING flood": [
    ENHANCE_YOUR_CALM,
    ...repeated(10_001, frame(FRAME.PING, 0, 0, new Uint8Array(8))),
  ],
};

for (const [name, [errorCode, ...frames]] of Object.entries(VIOLATIONS)) {
  test(`the connection fails on ${name}`, () => {
    const client = new Client();
    client.open();
    assert.throws(() => frames.forEach((bytes) => client.receive(bytes)), {
      name: "ProtocolViolation",
      errorCode,
    });
  });
}

const SAMPLES = [
  concatBytes(
    ...RFC_RESPONSES.map((bytes, index) => frame(FRAME.HEADERS, FLAG.END_HEADERS, 1 + 2 * index, bytes)),
    frame(FRAME.DATA, FLAG.PADDED | END_STREAM, 3, [2, 1, 2, 3, 0, 0]),
  ),
  concatBytes(
    frame(FRAME.HEADERS, FLAG.PRIORITY, 1, [0, 0, 0, 0, 1], OK),
    frame(FRAME.CONTINUATION, FLAG.END_HEADERS, 1, [0x40, 1, 97, 1, 98]),
    frame(FRAME.HEADERS, FLAG.END_HEADERS | END_STREAM, 1, [0x80 | 62]),
  ),
  concatBytes(
    settings(4, 10),
    windowUpdate(0, 100),
    windowUpdate(3, 70_000),
    frame(FRAME.PING, 0, 0, new Uint8Array(8)),
    frame(FRAME.RST_STREAM, 0, 1, uint32Bytes(7)),
    frame(FRAME.GOAWAY, 0, 0, uint32Bytes(3), uint32Bytes(0)),
  ),
];

/** Feeds the bytes in chunks of the given sizes and returns all observable effects. */
function outcomeOf(
  bytes: Uint8Array,
  nextSize: () => number,
): { failure: string | undefined; observed: unknown } {
  const client = new Client();
  const streams = [client.open(), client.open(), client.open()];
  for (const stream of streams) stream.end(new Uint8Array(50));
  let failure: string | undefined;
  try {
    for (let offset = 0; offset < bytes.length;) client.receive(bytes.subarray(offset, offset += nextSize()));
  } catch (error) {
    if (!(error instanceof ProtocolViolation)) assert.match(String(error), /the peer sent GOAWAY/);
    failure = String(error);
  }
  const sent = client.sentDataBytes();
  client.connection.destroy(H2_ERROR.NO_ERROR);
  const codes = streams.map(({ rstCode }) => rstCode ?? assert.fail("a stream has outlived its connection"));
  return { failure, observed: [client.events, sent, codes] };
}

test("fuzz: mutated frames fail only with a protocol error, independent of chunk size", async () => {
  const failures = new Set<string | undefined>();
  await forEachSeed(1, (seed) => {
    const random = new SeededRandom(seed);
    for (let i = 0; i < 1_500; i++) {
      const bytes = randomMutation(random, SAMPLES);
      const unchunkedOutcome = outcomeOf(bytes, () => bytes.length);
      assert.deepEqual(outcomeOf(bytes, () => 1 + random.int(20)), unchunkedOutcome);
      failures.add(unchunkedOutcome.failure?.replace(/\d+/g, "N"));
    }
    return Promise.resolve();
  });
  assert.ok(failures.has(undefined) && failures.size >= 10, [...failures].join("\n"));
});
