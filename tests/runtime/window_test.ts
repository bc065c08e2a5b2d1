// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type ConnectOptions } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { streamTransport } from "../../src/rpc/edge/mod.ts";
import { FRAME, startPeer, uint32 } from "../helpers/h2_peer.ts";
import { socketDialer } from "../helpers/transports.ts";
import { until } from "../helpers/until.ts";

const TRANSPORTS: Readonly<Record<string, ConnectOptions["transport"]>> = {
  "node:http2": undefined,
  "web streams": streamTransport(socketDialer),
};

for (const [name, transport] of Object.entries(TRANSPORTS)) {
  test(`[CFG-005] windowBytes sets the advertised stream and connection flow-control windows (${name})`, async () => {
    const peer = await startPeer();
    const controller = new AbortController();
    const windowBytes = 128 * 1024 * 1024;
    const connectRejection = assert.rejects(
      connect(peer.address, { transport, windowBytes, signal: controller.signal }),
    );
    try {
      await until(() => peer.connections.length > 0, "the connection");
      const connection = peer.connections[0] ?? assert.fail();
      // SETTINGS_INITIAL_WINDOW_SIZE has ID 4. The connection window starts at 65,535 bytes (RFC 9113 6.9.2).
      const { payload: settings } = await connection.next(FRAME.SETTINGS);
      assert.ok(Buffer.from(settings).includes(Buffer.from([0, 4, ...uint32(windowBytes)])));
      const { streamId, payload } = await connection.next(FRAME.WINDOW_UPDATE);
      assert.deepEqual([streamId, ...payload], [0, ...uint32(windowBytes - 65_535)]);
    } finally {
      controller.abort();
      await connectRejection;
      await peer.close();
    }
  });

  test(`[CFG-005] large responses arrive intact with the minimum and maximum windowBytes (${name})`, async () => {
    await using cluster = await Playground.start({ stores: 1, ports: {} });
    const value = new Uint8Array(300_000).fill(7);
    for (const windowBytes of [65_535, 2 ** 31 - 1]) {
      await using client = await connect(cluster.pdAddresses, { transport, windowBytes });
      await client.raw.put("k", value);
      for (const readValue of await Promise.all([1, 2, 3].map(() => client.raw.get("k")))) {
        assert.ok(Buffer.from(readValue ?? []).equals(value));
      }
    }
  });
}
