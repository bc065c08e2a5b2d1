// SPDX-License-Identifier: Apache-2.0
// The least of MongoDB's wire protocol that its driver needs for one transaction: a replica set primary that
// acknowledges every command.

import { Buffer } from "node:buffer";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";

/** The part of the driver's `BSON` export that the stub uses. */
export interface Bson {
  serialize(document: object): Uint8Array;
  deserialize(bytes: Uint8Array, options: object): Record<string, unknown>;
}

export interface MongodbStub extends AsyncDisposable {
  readonly url: string;
  /** The number of `commitTransaction` commands so far. */
  commits(): number;
}

const HEADER_BYTES = 16;
const OP_REPLY = 1;
const OP_QUERY = 2004;
const OP_MSG = 2013;

export async function startMongodbStub(bson: Bson): Promise<MongodbStub> {
  let commits = 0;
  const server = createServer((socket) => {
    let received = Buffer.alloc(0);
    // The measured program exits without closing its connections.
    socket.on("error", () => {});
    socket.on("data", (chunk: Buffer) => {
      received = Buffer.concat([received, chunk]);
      while (received.length >= HEADER_BYTES && received.length >= received.readInt32LE(0)) {
        const length = received.readInt32LE(0);
        socket.write(respond(received.subarray(0, length)));
        received = received.subarray(length);
      }
    });
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;

  function respond(request: Buffer): Buffer {
    // Only the first handshake of a connection is an OP_QUERY.
    const isQuery = request.readInt32LE(12) === OP_QUERY;
    const [command] = isQuery ? ["hello"] : Object.keys(
      bson.deserialize(request.subarray(HEADER_BYTES + 5), { allowObjectSmallerThanBufferSize: true }),
    );
    if (command === "commitTransaction") commits++;
    const document = bson.serialize({
      ok: 1,
      ...command === "hello"
        ? { ...HELLO, hosts: [address], me: address }
        : command === "find"
        ? { cursor: { id: 0n, ns: "test.entries", firstBatch: [] } }
        : { n: 1 },
    });
    const prefix = Buffer.alloc(HEADER_BYTES + (isQuery ? 20 : 5));
    prefix.writeInt32LE(prefix.length + document.length, 0);
    prefix.writeInt32LE(request.readInt32LE(4), 8);
    prefix.writeInt32LE(isQuery ? OP_REPLY : OP_MSG, 12);
    // The number of documents.
    if (isQuery) prefix.writeInt32LE(1, 32);
    return Buffer.concat([prefix, document]);
  }

  return {
    url: `mongodb://${address}/test`,
    commits: () => commits,
    [Symbol.asyncDispose]: () => new Promise((resolve) => server.close(() => resolve())),
  };
}

const HELLO = {
  helloOk: true,
  ismaster: true,
  isWritablePrimary: true,
  setName: "stub",
  minWireVersion: 0,
  maxWireVersion: 25,
  logicalSessionTimeoutMinutes: 30,
} as const;
