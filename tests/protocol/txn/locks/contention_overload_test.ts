// SPDX-License-Identifier: Apache-2.0
// client.transaction() on a hot key with slow callbacks, and under overload.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec, type TikvError } from "../../../../mod.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { startClientFixture } from "../client_fixture.ts";

interface Load {
  readonly clients: number;
  readonly callers: number;
  readonly calls: number;
  readonly callbackMs: number;
  /** The transaction timeout. The callers' start times are spread over this period too. */
  readonly timeoutMs?: number;
}

/** Increments one key, and returns the error kinds and the commit rate relative to serial execution. */
async function run(
  { clients, callers, calls, callbackMs, timeoutMs }: Load,
): Promise<{ failures: string[]; serialRateRatio: number }> {
  await using fixture = await startClientFixture();
  const { clock, cluster, sleep } = fixture;
  const openClients: Client[] = [];
  while (openClients.length < clients) openClients.push(await fixture.open());
  cluster.faults.add({ method: ["KvGet", "KvPrewrite", "KvPessimisticLock"] }, fault.delay(2));
  const failures: string[] = [];
  const startedAt = clock.now();
  let remainingCalls = calls;
  await fixture.run(Promise.all(
    Array(callers / clients).fill(openClients).flat().map(async (client: Client, caller) => {
      await sleep(caller * (timeoutMs ?? 0) / callers);
      while (remainingCalls-- > 0) {
        await client.transaction(async (txn) => {
          await txn.sub("", { value: codec.int64 }).increment("hot");
          await sleep(callbackMs);
        }, { timeoutMs }).catch((error: TikvError) => failures.push(error.kind));
      }
    }),
  ));
  return {
    failures,
    serialRateRatio: (calls - failures.length) * (callbackMs + 4) / (clock.now() - startedAt),
  };
}

for (const clients of [1, 2]) {
  test(`hot-key transactions with callbacks over 1 s all commit at about the serial throughput (clients: ${clients})`, async () => {
    const { failures, serialRateRatio } = await run({ clients, callers: 8, calls: 24, callbackMs: 1_200 });
    assert.deepEqual(failures, []);
    assert.ok(serialRateRatio > 0.8, `${serialRateRatio} of the serial rate`);
  });

  test(`hot-key transactions keep committing when the queueing delay exceeds their timeout (clients: ${clients})`, async () => {
    const load = { clients, callers: 60, calls: 300, callbackMs: 50, timeoutMs: 1_000 };
    const { failures, serialRateRatio } = await run(load);
    assert.ok(serialRateRatio > 0.7, `${serialRateRatio} of the serial rate`);
    assert.ok(failures.includes("timeout"));
    assert.ok(failures.filter((kind) => kind !== "timeout").length <= 3, failures.join());
  });
}
