// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { noopObserver } from "../../../../src/observe/events.ts";
import { systemEnvironment } from "../../../../src/async/time/clock.ts";
import { LockRpcs } from "../../../../src/txn/locks/lock_rpcs.ts";
import { FakeRegions, operationOn } from "../../../helpers/fake_regions.ts";

test("[TXN-163] [TXN-165] ResolveLock and CheckSecondaryLocks split many long keys into size-limited requests", async () => {
  const regions = new FakeRegions(
    [],
    () => ({ regionError: undefined, error: undefined, locks: [], commitTs: 0n }),
  );
  const settings = { revealKeys: false, environment: systemEnvironment, observe: noopObserver };
  const calls = new LockRpcs({ routing: regions.routing, settings });
  const keys = Array.from(
    { length: 300 },
    (_, index) => new Uint8Array(8 * 1024).fill(index & 0xff).fill(index >> 8, 1),
  );
  const operation = operationOn();
  await calls.resolveKeys(keys, { startTs: 1n, commitTs: 2n, isTxnFile: false }, { operation });
  await calls.checkSecondaries(keys, 1n, { operation, onResponse: () => {} });
  const sent = regions.sent.map(({ method, body }) => [method, (body as { keys: Uint8Array[] }).keys.length]);
  assert.deepEqual(sent, [
    ...[124, 124, 52].map((count) => ["KvResolveLock", count]),
    ...[124, 124, 52].map((count) => ["KvCheckSecondaryLocks", count]),
  ]);
});
