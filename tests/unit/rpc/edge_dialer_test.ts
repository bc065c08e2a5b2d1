// SPDX-License-Identifier: Apache-2.0
// The edge transport with dialers and HTTP/1.1 peers that misbehave. Nothing here opens a socket.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import {
  cloudflareDialer,
  type Dialer,
  streamTransport,
  webSocketDialer,
} from "../../../src/rpc/edge/mod.ts";
import { wireOptions } from "../../helpers/wire.ts";

const PD = { address: "pd.invalid:2379", kind: "pd" } as const;

/** Returns a dialer whose peer ignores its input and sends `chunks`. */
function scriptedDialer(chunks: readonly unknown[]): Dialer {
  return () => ({
    readable: new ReadableStream({
      start(controller): void {
        for (const chunk of chunks) controller.enqueue(chunk as Uint8Array);
        controller.close();
      },
    }),
    writable: new WritableStream(),
  });
}

test("a call fails with an unsupported error if the dialer's chunks are not Uint8Arrays", async () => {
  for (const chunk of [new ArrayBuffer(9), "text"]) {
    const transport = streamTransport(scriptedDialer([chunk]))();
    await assert.rejects(transport.unary(PD, "/test/A", new Uint8Array(0), wireOptions()), {
      kind: "unsupported",
      message: /Uint8Array/,
    });
    await transport.close();
  }
});

test("a dialer passed as the transport is rejected with a hint to use streamTransport()", async () => {
  const token = "a-token-for-the-tests";
  for (
    const dial of [
      webSocketDialer("ws://relay.invalid", { token }),
      cloudflareDialer(() => assert.fail()),
    ]
  ) {
    await assert.rejects(connect(PD.address, { transport: dial as never }), /streamTransport\(dialer\)/);
  }
});

test("1xx HTTP responses are skipped, up to a limit", async () => {
  const responseAfter = async (count: number): Promise<unknown> => {
    const text = "HTTP/1.1 100 Continue\r\n\r\n".repeat(count) + "HTTP/1.1 204 No Content\r\n\r\n";
    const transport = streamTransport(scriptedDialer([new TextEncoder().encode(text)]))();
    return await transport.http?.(PD, { method: "GET", target: "/" }, wireOptions());
  };
  assert.deepEqual(await responseAfter(2), { status: 204, body: new Uint8Array(0) });
  await assert.rejects(responseAfter(100), { message: /not valid HTTP/, isMaybeExecuted: true });
});
