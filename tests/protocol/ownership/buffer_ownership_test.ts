// SPDX-License-Identifier: Apache-2.0
// Checks docs/guides/data.md#buffer-ownership: reusing a buffer after a call must not change the data that is read
// or stored.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { type Client, connect, TikvError } from "../../../mod.ts";
import { systemClock } from "../../../src/async/time/clock.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { type BufferUsage, Caller } from "./caller.ts";
import * as table from "./calls.ts";

const NO_REUSE: BufferUsage = { input: "Uint8Array", after: "keep" };
const USAGES: readonly BufferUsage[] = [
  { input: "Buffer", after: "overwrite" },
  { input: "Uint8Array", after: "transfer" },
  { input: "pooled Buffer", after: "overwrite" },
  { input: "subarray", after: "overwrite" },
  { input: "other realm", after: "overwrite" },
];

/** The largest sizes that take the fast paths of src/bytes, the snapshot cache and the write buffer. */
const THRESHOLDS = [24, 48, 64, 128, 256, 512, 1_024, 2_048, 65_536, 262_143];
/** The calls that implement those fast paths; all others build on them. */
const HAS_FAST_PATHS =
  /^(raw\.(put|load|get|scan)|snapshot\.(get|batchGet)|(txn|pipelined)\.put|codec\.structured)$/;

const { output: [{ code }] } = await build({
  input: fileURLToPath(new URL("calls.ts", import.meta.url)),
  platform: "node",
  write: false,
  output: { format: "cjs", codeSplitting: false },
});
const evaluate = new Function("exports", "require", code);

/** Loads the call table with a fresh copy of the library, so that module-level state is uninitialized. */
function loadFreshCalls(): typeof table {
  const exports = {};
  evaluate(exports, createRequire(import.meta.url));
  return exports as typeof table;
}

async function reset(client: Client, mode: "raw" | "txn", size: number): Promise<void> {
  // Transactions reject empty values.
  const caller = new Caller(NO_REUSE, mode === "txn" ? Math.max(size, 1) : size);
  const entries = Array.from(
    "abcde",
    (letter) => [caller.key(letter), caller.value(letter.toUpperCase())] as const,
  );
  if (mode === "raw") {
    await client.raw.batchDelete(await client.raw.scanKeys({}).toArray());
    return await client.raw.batchPut(entries);
  }
  await client.transaction(async (txn) => {
    for (const key of await txn.scanKeys({}).toArray()) txn.delete(key);
    for (const [key, value] of entries) txn.put(key, value);
  });
}

for (const [mode, group] of [["raw", "RAW_CALLS"], ["txn", "TXN_CALLS"]] as const) {
  for (const name of Object.keys(table[group])) {
    test(`${name} is unaffected if the caller reuses its buffers`, { timeout: 120_000 }, async () => {
      const clock = new ManualClock();
      // API V2 would hide a missing copy, because it copies each key to add the keyspace prefix.
      const apiVersion = mode === "raw" ? "v1ttl" : "v1";
      await using cluster = await Playground.start({
        dataMode: mode,
        apiVersion,
        clock,
        splitKeys: ["d", "e"],
      });
      await using warmClient = await connect(cluster);

      const observe = async (usage: BufferUsage, size: number, library = table): Promise<unknown[]> => {
        await reset(warmClient, mode, size);
        await using coldClient = library === table ? undefined : await library.connect(cluster);
        const caller = new Caller(usage, size);
        try {
          await caller.read(library[group][name]?.(caller, coldClient ?? warmClient));
        } catch (error) {
          // Some calls reject empty input. The error is logged, so it must be the same for every buffer
          // usage.
          if (size > 0) {
            throw new Error(`${JSON.stringify(usage)}, ${size} bytes: ${error}`, { cause: error });
          }
          caller.log.push((error as Error).name);
        }
        // Skip the KV database under "z": its versionstamps differ between runs.
        await caller.read((mode === "raw" ? warmClient.raw : await warmClient.snapshot()).scan({ end: "z" }));
        return caller.log;
      };
      const compare = async (size: number, usages: readonly BufferUsage[]): Promise<void> => {
        const expected = await clock.run(observe(NO_REUSE, size));
        for (const usage of usages) {
          const actual = await clock.run(observe(usage, size));
          assert.deepEqual({ usage, size, log: actual }, { usage, size, log: expected });
        }
      };

      await compare(3, USAGES);
      const hasFastPaths = HAS_FAST_PATHS.test(name);
      await compare(0, hasFastPaths ? USAGES : USAGES.slice(1, 2));
      for (const size of hasFastPaths ? THRESHOLDS.flatMap((last) => [last, last + 1]) : []) {
        await compare(size, USAGES.slice(0, 2));
      }
      // Repeat as the first call of a process, with an empty key and value.
      for (const input of hasFastPaths ? ["string", "Buffer"] as const : ["Buffer"] as const) {
        const usage: BufferUsage = { input, after: "keep" };
        assert.deepEqual(
          await clock.run(observe(usage, 0, loadFreshCalls())),
          await clock.run(observe(usage, 0)),
        );
      }
    });
  }
}

test("a batch call copies its input before it returns, even if encoding yields to the event loop", async () => {
  let now = 0;
  await using cluster = await Playground.start({ clock: { ...systemClock, now: () => now += 5 } });
  await using client = await connect(cluster, { timeoutMs: 1e6, attemptTimeoutMs: 1e6 });
  const caller = new Caller({ input: "Buffer", after: "overwrite" }, 1);
  const names = Array.from({ length: 100 }, (_, i) => `k${i}`);
  await caller.call(
    client.raw.batchPut(
      names.map((key, i) =>
        i < 50
          ? [key, key] as const
          : i % 2 === 0
          ? [caller.bytes(key), key] as const
          : { key, value: caller.bytes(key) }
      ),
    ),
  );
  caller.consumeResult(
    (await caller.call(client.raw.batchGet(names.map((key) => caller.bytes(key))))).values(),
  );
  assert.deepEqual(caller.log, names);
});

test("a Uint8Array with a detached buffer is rejected instead of being treated as empty", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  await client.raw.put("a", "1");
  const detachedBytes = Uint8Array.of(0x78);
  structuredClone(detachedBytes.buffer, { transfer: [detachedBytes.buffer] });
  await assert.rejects(client.raw.put("a", detachedBytes), /detached/);
  await assert.rejects(client.raw.deleteRange({ end: detachedBytes }), /detached/);
  assert.deepEqual(await client.raw.get("a"), Uint8Array.of(0x31));
});

test("raw.coprocessor() copies its request", async () => {
  await using cluster = await Playground.start();
  const caller = new Caller({ input: "Buffer", after: "overwrite" }, 1);
  await using client = await connect(cluster, {
    interceptors: [(call, next) => {
      if (call.method === "RawCoprocessor") caller.consumeResult(structuredClone(call.request));
      return next(call);
    }],
  });
  const request = { version: "*", ranges: [caller.range()], data: caller.value("X") };
  await assert.rejects(caller.call(client.raw.coprocessor("none", request)), TikvError);
  assert.deepEqual(caller.log, ["a", "f", "X"]);
});
