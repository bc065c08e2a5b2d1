// SPDX-License-Identifier: Apache-2.0
// gzip between a client and the playground, over TCP and with each runtime's zlib.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { type Client, type ClientOptions, connect } from "../../mod.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { Playground } from "../../src/playground/mod.ts";
import { streamTransport } from "../../src/rpc/edge/mod.ts";
import { encodeFrame, FrameDecoder } from "../../src/rpc/grpc_frame.ts";
import { loadGzip } from "../../src/rpc/grpc_gzip.ts";
import { rejectsKind, throwsKind } from "../helpers/error_kind.ts";
import { socketDialer, usesEdgeTransport } from "../helpers/transports.ts";
import { startTcpProxy, type TcpProxy } from "../helpers/network_faults.ts";

const gzip = loadGzip();

function text(length: number): Uint8Array {
  return new TextEncoder().encode("compressible ".repeat(length / 10)).slice(0, length);
}

function compressedFrame(body: Uint8Array): Uint8Array {
  const frame = encodeFrame(body);
  frame[0] = 1;
  return frame;
}

/** Connects a client whose traffic to the only store passes through a proxy. */
async function withProxy(
  options: ClientOptions,
  work: (client: Client, proxy: TcpProxy) => Promise<void>,
): Promise<void> {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  const address = cluster.stores()[0]?.address ?? "";
  const proxy = await startTcpProxy(address);
  try {
    const addressMap = { [address]: proxy.address };
    const transport = usesEdgeTransport ? streamTransport(socketDialer) : undefined;
    await using client = await connect([...cluster.pdAddresses], { ...options, addressMap, transport });
    await work(client, proxy);
  } finally {
    await proxy.close();
  }
}

// Requests above 1 MiB use unary RPCs, as do all requests if batching is disabled.
for (const [size, maxBatchSize] of [[50_000, 128], [500_000, 128], [1_500_000, 128], [50_000, 0]] as const) {
  test(`[RPC-006] [CFG-003] gzip compresses a ${size}-byte value in both directions with maxBatchSize ${maxBatchSize}`, async () => {
    for (const compression of ["gzip", undefined] as const) {
      await withProxy({ compression, maxBatchSize }, async ({ raw }, proxy) => {
        await raw.put("key", text(size));
        assert.deepEqual(await raw.get("key"), text(size));
        for (const bytes of [proxy.sentBytes, proxy.receivedBytes]) {
          assert.ok(compression === "gzip" ? bytes < size / 10 : bytes > size, `${compression}: ${bytes}`);
        }
      });
    }
  });
}

test("[RPC-006] a compressed response above maxResponseBytes fails only the request that it belongs to", async () => {
  await withProxy({ compression: "gzip", maxResponseBytes: 10_000 }, async ({ raw }) => {
    await raw.batchPut([["large", text(50_000)], ["small", text(2_000)]]);
    const [, small] = await Promise.all([rejectsKind(raw.get("large"), "too-large"), raw.get("small")]);
    assert.deepEqual(small, text(2_000));
  });
  await withProxy({ compression: "gzip", maxResponseBytes: 10_000, maxBatchSize: 0 }, async ({ raw }) => {
    await raw.put("large", text(50_000));
    await rejectsKind(raw.get("large"), "too-large");
  });
});

test("[CFG-003] an unknown compression is rejected", async () => {
  await using cluster = await Playground.start();
  await assert.rejects(connect(cluster, { compression: "deflate" as never }), /"compression"/);
});

test("[RPC-006] small and incompressible messages stay uncompressed, and mixed frames decode at any chunk size", () => {
  const messages = [text(5_000), text(1_000), new Uint8Array(randomBytes(2_000)), text(1_024)];
  const frames = messages.map((message) => encodeFrame(message, gzip));
  assert.deepEqual(frames.map(([flags]) => flags), [1, 0, 0, 1]);
  const wire = concatBytes(...frames);
  for (const size of [1, 7, wire.length]) {
    const decoded: Uint8Array[] = [];
    const decoder = new FrameDecoder(5_000, (message) => decoded.push(message.slice()), undefined, gzip);
    for (let offset = 0; offset < wire.length; offset += size) {
      decoder.push(wire.subarray(offset, offset + size));
    }
    decoder.finish();
    assert.deepEqual(decoded, messages);
  }
});

test("[RPC-006] decompression stops at the message size limit, and corrupt data is a protocol error", () => {
  const push = (frame: Uint8Array): void =>
    new FrameDecoder(100_000, () => assert.fail("delivered"), undefined, gzip).push(frame);
  const oversized = gzipSync(text(100_001));
  throwsKind(() => push(compressedFrame(oversized)), "too-large");
  // Decompression stops before the corrupt trailing checksum.
  const corrupt = gzipSync(new Uint8Array(10_000_000));
  throwsKind(() => push(compressedFrame(corrupt.fill(0, corrupt.length - 8))), "too-large");
  throwsKind(() => push(Uint8Array.of(1, 0, 2, 0, 0)), "too-large");
  const valid = gzipSync(text(5_000));
  throwsKind(() => push(compressedFrame(valid.subarray(0, valid.length - 12))), "protocol");
  throwsKind(() => push(compressedFrame(text(100))), "protocol");
});
