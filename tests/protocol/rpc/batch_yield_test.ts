// SPDX-License-Identifier: Apache-2.0
// Large calls yield to the event loop between time slices. A simulated clock makes this deterministic.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec, connect, type ConnectOptions, type Raw } from "../../../mod.ts";
import { nextTurn } from "../../../src/async/time/clock.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { hasKind } from "../../helpers/error_kind.ts";
import { workEnvironment } from "../../helpers/work_clock.ts";

const ROWS = 4_000;
const KEYS: readonly string[] = Array.from({ length: ROWS }, (_, i) => `k${String(i).padStart(5, "0")}`);

interface Fixture extends AsyncDisposable {
  readonly client: Client;
  /** The RPC names, in send order. */
  readonly sent: string[];
}

async function start(options: ConnectOptions = {}): Promise<Fixture> {
  const cluster = await Playground.start({ splitKeys: ["k01000", "k02000"] });
  const sent: string[] = [];
  const client = await connect(cluster, {
    dataMode: "mixed",
    // This clock advances on every read, so the timeouts must be large.
    timeoutMs: 10_000_000,
    attemptTimeoutMs: 1_000_000,
    environment: workEnvironment(),
    interceptors: [(call, next) => {
      sent.push(call.method);
      return next(call);
    }],
    ...options,
  });
  return {
    client,
    sent,
    async [Symbol.asyncDispose](): Promise<void> {
      await client.close();
      await cluster.close();
    },
  };
}

/** Runs `largeCall` and asserts that a get started in the next event loop turn is sent before it finishes. */
async function runWithConcurrentGet<T>({ client, sent }: Fixture, largeCall: () => Promise<T>): Promise<T> {
  sent.length = 0;
  const [result] = await Promise.all([largeCall(), nextTurn().then(() => client.raw.get("other"))]);
  const getIndex = sent.indexOf("RawGet");
  assert.ok(
    getIndex >= 0 && getIndex < sent.length - 1,
    `the other call was number ${getIndex} of ${sent.length}`,
  );
  return result;
}

test("[RAW-005] [RAW-008] [RAW-010] a large raw batch yields to the event loop, so a concurrent call is sent before it finishes", async () => {
  await using fixture = await start();
  const { raw } = fixture.client;
  await runWithConcurrentGet(fixture, () => raw.batchPut(KEYS.map((name) => [name, name] as const)));
  const values = await runWithConcurrentGet(fixture, () => raw.batchGet(KEYS));
  assert.equal(values.size, ROWS);
  const texts = Array.from(values.values(), (value) => new TextDecoder().decode(value));
  assert.deepEqual(texts, KEYS);
  await runWithConcurrentGet(fixture, () => raw.batchDelete(KEYS));
  assert.equal((await raw.batchGet(KEYS)).size, 0);
});

test("[TXN-071] [TXN-142] a large commit or batchGet() yields to the event loop, so a concurrent call is sent before it finishes", async () => {
  await using fixture = await start();
  const { client } = fixture;
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await client.begin({ mode });
    for (const name of KEYS) txn.put(name, `${mode} ${name}`);
    await runWithConcurrentGet(fixture, () => txn.commit());
    const snapshot = await client.snapshot();
    const values = await runWithConcurrentGet(fixture, () => snapshot.batchGet(KEYS));
    const texts = Array.from(values.values(), (value) => new TextDecoder().decode(value));
    assert.deepEqual(texts, KEYS.map((name) => `${mode} ${name}`));
  }
});

test("a burst of calls yields to the event loop, and all calls complete", async () => {
  await using fixture = await start();
  const { client, sent } = fixture;
  await client.raw.batchPut(KEYS.map((name) => [name, name] as const));
  sent.length = 0;
  const allReads = Promise.all(KEYS.map((name) => client.raw.get(name)));
  await nextTurn();
  assert.ok(sent.length > 0 && sent.length < ROWS / 2, `${sent.length} of them were sent in one go`);
  assert.deepEqual((await allReads).map((value) => new TextDecoder().decode(value)), KEYS);
});

test("[RAW-008] a large batch sends no request if its last entry is invalid", async () => {
  await using fixture = await start({ maxEntryBytes: 100 });
  const { client: { raw }, sent } = fixture;
  await raw.get("warm");
  sent.length = 0;
  const validEntries = KEYS.map((name): [string, string] => [name, "v"]);
  await assert.rejects(raw.batchPut([...validEntries, ["last", 7 as unknown as string]]), TypeError);
  await assert.rejects(raw.batchPut([...validEntries, ["last", "\ud800"]]), TypeError);
  await assert.rejects(raw.batchPut([...validEntries, ["last", "é".repeat(50)]]), hasKind("too-large"));
  await assert.rejects(raw.batchDelete([...KEYS, undefined as unknown as string]), TypeError);
  assert.deepEqual(sent, []);
});

test("[RAW-008] a large batch is unaffected by later mutation of its input", async () => {
  await using fixture = await start();
  const raw: Raw = fixture.client.raw;
  const list = KEYS.map((name) => [name, "list"] as const);
  const map = new Map(KEYS.map((name) => [`map/${name}`, "map"]));
  const writePromises = [raw.batchPut(list), raw.batchPut(map)];
  list.length = 0;
  map.clear();
  const reusedEntry: [string, string] = ["", ""];
  const generated = function* (): Generator<[string, string]> {
    for (const name of KEYS) {
      // Yields the same array each time.
      reusedEntry[0] = `generated/${name}`;
      reusedEntry[1] = name;
      yield reusedEntry;
    }
  };
  await Promise.all([...writePromises, raw.batchPut(generated())]);
  assert.equal((await raw.batchGet(KEYS)).size, ROWS);
  assert.equal((await raw.scanKeys({ prefix: "map/" }).toArray()).length, ROWS);
  const texts = raw.sub("generated/", { key: codec.utf8, value: codec.utf8 });
  assert.deepEqual([...await texts.batchGet(KEYS)], KEYS.map((name) => [name, name]));
});

test("a large batch stops sending soon after an abort", async () => {
  await using fixture = await start();
  const { client: { raw }, sent } = fixture;
  const reason = new Error("enough");
  for (const turnsBeforeAbort of [0, 3]) {
    sent.length = 0;
    const controller = new AbortController();
    const batch = raw.batchGet(KEYS, { signal: controller.signal });
    for (let tick = 0; tick < turnsBeforeAbort; tick++) await nextTurn();
    controller.abort(reason);
    await assert.rejects(batch, (error) => error === reason);
    assert.ok(sent.length < 20, `${sent.length} requests were sent`);
  }
});
