// SPDX-License-Identifier: Apache-2.0
// A key's versionstamps increase, also when a retry waits for a lock and then overwrites its holder's write.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec } from "../../../mod.ts";
import { defineExpiring } from "../../../src/expiry/definition.ts";
import { type Kv, type KvU64, openKv } from "../../../src/kv/mod.ts";
import { formatVersionstamp, packU64, ROW_CODEC } from "../../../src/kv/row.ts";
import { SeededRandom } from "../../../src/testing/mod.ts";
import type { ClientFixture } from "../../protocol/txn/client_fixture.ts";
import { openClients, start, times } from "../../protocol/txn/locks/retry_fixture.ts";

const ENTRIES = defineExpiring({ prefix: "kv/", key: codec.tuple<[string]>(), value: ROW_CODEC });

function open(client: Client): Kv {
  return openKv(client, { sweepEveryMs: 0 });
}

function storedKeyOf(name: string): Uint8Array {
  return Uint8Array.of(...codec.utf8.encode("kv/"), ...codec.tuple().encode([name]));
}

/** Locks a key, and 200 ms later writes it with a new versionstamp. Resolves once it has the lock. */
async function writeSlowly(
  { client, sleep }: ClientFixture,
  name: string,
): Promise<{ readonly versionstamp: Promise<string> }> {
  const txn = await client.begin({ mode: "pessimistic" });
  await txn.lock([storedKeyOf(name)]);
  const commit = async (): Promise<string> => {
    await sleep(200);
    const { ts } = await client.snapshot();
    ENTRIES.in(txn).put([name], { ...packU64(1n), versionstamp: ts });
    await txn.commit();
    return formatVersionstamp(ts);
  };
  return { versionstamp: commit() };
}

test("versionstamps increase per key when six clients update overlapping pairs of keys", async () => {
  await using fixture = await start();
  const [clientOf, random] = [await openClients(fixture, 6), new SeededRandom(1)];
  const commits: { pair: string[]; versionstamp: string }[] = [];
  await fixture.run(times(6, async (caller) => {
    using kv = open(clientOf(caller));
    for (let call = 0; call < 15; call++) {
      const first = random.int(4);
      const pair = [`k${first}`, `k${(first + 1 + random.int(3)) % 4}`];
      const result = await pair.reduce((write, key) => write.sum([key], 1n), kv.atomic()).commit();
      assert.ok(result.ok);
      commits.push({ pair, versionstamp: result.versionstamp });
      await fixture.sleep(10 * random.next());
    }
  }));
  for (const key of ["k0", "k1", "k2", "k3"]) {
    const { versions } = await fixture.run(fixture.client.keyHistory(storedKeyOf(key)));
    const stored: string[] = [];
    for (const { kind, commitTs: ts } of versions.toReversed()) {
      if (kind !== "put") continue;
      const row = await fixture.run(fixture.client.snapshot({ ts }).then((at) => ENTRIES.in(at).get([key])));
      stored.push(formatVersionstamp(row?.versionstamp ?? 0n));
    }
    const returned = commits.filter(({ pair }) => pair.includes(key)).map(({ versionstamp }) => versionstamp);
    assert.deepEqual(stored, returned.sort());
  }
});

test("an undelivered message gets a greater versionstamp than the write that it waited for", async () => {
  await using fixture = await start();
  let slowWrite: Promise<string> | undefined;
  using other = open(fixture.client);
  using kv = open(
    await fixture.open({
      // Attempts to write the key conflict until one pre-locks it.
      interceptors: [async (call, next) => {
        const { mutations = [] } = call.request as { mutations?: { key: Uint8Array }[] };
        if (mutations.some(({ key }) => new TextDecoder().decode(key).startsWith("kv/"))) {
          if (call.method === "KvPessimisticLock") {
            slowWrite ??= (await writeSlowly(fixture, "failed")).versionstamp;
          } else if (slowWrite === undefined) await other.set(["failed"], 0);
        }
        return await next(call);
      }],
    }),
  );
  await fixture.run(kv.enqueue("message", { backoffSchedule: [], keysIfUndelivered: [["failed"]] }));
  void kv.listenQueue(() => assert.fail());
  await fixture.run(fixture.sleep(2_000));
  const { value, versionstamp } = await fixture.run(other.get(["failed"]));
  assert.equal(value, "message");
  assert.ok(slowWrite !== undefined && versionstamp !== null && versionstamp > await slowWrite);
});

test("the next write to a key whose stored versionstamp has decreased orders after all its versions", async () => {
  await using fixture = await start();
  const { client, run } = fixture;
  using kv = open(client);
  // As release e71a5ed5 could: the later commit has a timestamp from before the earlier one.
  const { ts: versionstamp } = await run(client.snapshot());
  const greatest = await run(kv.set(["n"], 0));
  await run(client.transaction((txn) => ENTRIES.in(txn).put(["n"], { ...packU64(1n), versionstamp })));
  const entry = await run(kv.get<KvU64>(["n"]));
  assert.ok(entry.versionstamp !== null && entry.versionstamp < greatest.versionstamp);
  const result = await run(kv.atomic().check(entry).set(["n"], entry.value).commit());
  assert.ok(result.ok && result.versionstamp > greatest.versionstamp);
});
