// SPDX-License-Identifier: Apache-2.0
// A gRPC server that returns one value for every raw `get`, unary or batched. It prints its port.

import { Buffer } from "node:buffer";
import { createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { RawGetResponseSchema } from "../../gen/kvrpcpb_pb.ts";
import { BatchCommandsRequestSchema, BatchCommandsResponseSchema } from "../../gen/tikvpb_pb.ts";
import { VALUE } from "../harness/load.ts";

const PREFIX_BYTES = 5;
const RESPONSE = create(RawGetResponseSchema, { value: VALUE });

function batchResponse(request: Uint8Array): Uint8Array {
  const { requestIds } = fromBinary(BatchCommandsRequestSchema, request);
  const responses = requestIds.map(() => ({ cmd: { case: "RawGet" as const, value: RESPONSE } }));
  return toBinary(
    BatchCommandsResponseSchema,
    create(BatchCommandsResponseSchema, { requestIds, responses }),
  );
}

const server = createServer().on("stream", (stream: ServerHttp2Stream, headers) => {
  const isBatch = headers[":path"]?.endsWith("/BatchCommands");
  let received = Buffer.alloc(0);
  stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
  stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
  stream.on("end", () => stream.end());
  // The benchmark ends by dropping its connections.
  stream.on("error", () => {});
  stream.on("data", (chunk: Buffer) => {
    received = Buffer.concat([received, chunk]);
    while (received.length >= PREFIX_BYTES && received.length >= PREFIX_BYTES + received.readUInt32BE(1)) {
      const end = PREFIX_BYTES + received.readUInt32BE(1);
      const body = isBatch
        ? batchResponse(received.subarray(PREFIX_BYTES, end))
        : toBinary(RawGetResponseSchema, RESPONSE);
      const message = Buffer.concat([Buffer.alloc(PREFIX_BYTES), body]);
      message.writeUInt32BE(body.length, 1);
      stream.write(message);
      received = received.subarray(end);
    }
  });
}).listen(0, "127.0.0.1", () => console.log(String((server.address() as AddressInfo).port)));
