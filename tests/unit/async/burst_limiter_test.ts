// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { test } from "node:test";
import { BurstLimiter } from "../../../src/async/time/burst_limiter.ts";
import { systemClock } from "../../../src/async/time/clock.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";

test("BurstLimiter admits 1,024 calls at a time until the queue is empty", async () => {
  const turns: (() => void)[] = [];
  const turn = (callback: () => void): void => void turns.push(callback);
  const limiter = new BurstLimiter(Object.assign(new ManualClock(), { turn }));
  let admitted = 0;
  for (let i = 0; i < 2_049; i++) {
    const permit = limiter.enter();
    if (permit === undefined) admitted++;
    else void permit.then(() => admitted++);
  }
  const totals = new Set([admitted]);
  for (const callback of turns) {
    callback();
    await Promise.resolve();
    totals.add(admitted);
  }
  assert.deepEqual([...totals], [1_024, 2_048, 2_049]);
});

test("BurstLimiter never delays callers that wait for their responses", () => {
  const limiter = new BurstLimiter(systemClock);
  for (let i = 0; i < 3_000; i++) {
    assert.equal(limiter.enter(), undefined);
    limiter.onResponse();
  }
});

// Deno does not read its sockets in every turn.
test("sockets are read between the steps of a BurstLimiter", async () => {
  let reads = 0;
  const server = createServer((peer) => peer.on("data", () => reads++)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1").setNoDelay();
  try {
    await Promise.all([once(server, "connection"), once(socket, "connect")]);
    const limiter = new BurstLimiter(systemClock);
    await Promise.all(Array.from({ length: 40 * 1_024 }, async (_, index) => {
      await limiter.enter();
      if (index % 1_024 === 0) socket.write("x");
    }));
    assert.ok(reads >= 20, `${reads} reads in 40 steps`);
  } finally {
    socket.end();
    await Promise.all([once(socket, "close"), once(server.close(), "close")]);
  }
});
