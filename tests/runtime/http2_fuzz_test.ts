// SPDX-License-Identifier: Apache-2.0
// Fuzzes the HTTP/2 client with mutated response frames. Each call must end in a response or a TikvError,
// without leaks.

import assert from "node:assert/strict";
import { versions } from "node:process";
import { concatBytes } from "../../src/bytes/concat.ts";
import { TikvError } from "../../src/errors.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import { FRAME, PeerConnection, startPeer, uint32 } from "../helpers/h2_peer.ts";
import { randomMutation } from "../helpers/mutations.ts";
import { store, wireOptions, withTransport } from "../helpers/wire.ts";
import { forEachSeed } from "../simulation/seeds.ts";
import { testUnless } from "../helpers/skip.ts";

const RESPONSES = 60;

/** Captures the bytes that `respond` writes. */
function bytesOf(respond: (peer: PeerConnection) => void): Uint8Array {
  const chunks: Uint8Array[] = [];
  const socket = { on: () => socket, write: (chunk: Uint8Array) => chunks.push(chunk) };
  respond(new PeerConnection(socket as never));
  return concatBytes(...chunks);
}

function samplesOf(streamId: number): Uint8Array[] {
  return [
    bytesOf((peer) => peer.respond(streamId, new Uint8Array(30).fill(7))),
    bytesOf((peer) => {
      peer.settings([4, 70_000], [5, 20_000]);
      peer.send(FRAME.WINDOW_UPDATE, 0, 0, Uint8Array.from(uint32(100)));
      peer.headers(streamId, { ":status": "200", "grpc-status": "14", "grpc-message": "away%20" }, true);
    }),
    bytesOf((peer) => {
      peer.reset(streamId, 7);
      peer.goaway(streamId);
    }),
  ];
}

/** On HEADERS for an unknown stream, Bun 1.4 creates an unreachable stream whose error crashes the process. */
const skip = versions["bun"]?.startsWith("1.4.") ? "Bun 1.4 crashes on an unhandled stream error" : false;

testUnless(skip)("mutated HTTP/2 responses never hang or crash a call", { timeout: 120_000 }, async () => {
  const counts = { responses: 0, errors: 0 };
  const isDefaultSeeds = await forEachSeed(1, async (seed) => {
    const random = new SeededRandom(seed);
    const responded = new Set<PeerConnection>();
    await using peer = await startPeer((connection) => {
      connection.settings();
      void (async () => {
        const { streamId } = await connection.next(FRAME.HEADERS);
        responded.add(connection);
        // Closing the connection ends any call that the mutated response leaves open.
        connection.socket.end(randomMutation(random, samplesOf(streamId)));
      })().catch(() => {});
    });
    for (let i = 0; i < RESPONSES; i++) {
      await withTransport({}, async (transport) => {
        try {
          await transport.unary(store(peer.address), "/test/A", Uint8Array.of(1), wireOptions());
          counts.responses++;
        } catch (error) {
          assert.ok(TikvError.is(error), `response ${i} of seed ${seed}: ${String(error)}`);
          assert.notEqual(error.kind, "timeout", `response ${i} of seed ${seed} has left the call open`);
          counts.errors++;
        }
      });
    }
    assert.ok(responded.size >= RESPONSES);
  });
  console.log(`HTTP/2 peer: ${JSON.stringify(counts)}`);
  if (isDefaultSeeds) assert.ok(counts.responses > 0 && counts.errors > 20);
});
