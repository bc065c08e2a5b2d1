// SPDX-License-Identifier: Apache-2.0
// An error's stack must include the caller's frame within the runtime's 10-frame limit, although the error is
// created deep in the library and often in a later event loop turn.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec, Rpc, TikvError, type Transaction } from "../../../mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { type ClientFixture, startClientFixture } from "../txn/client_fixture.ts";

type Call = (client: Client) => Promise<unknown>;

const SHORT_TIMEOUT = { timeoutMs: 50 };

async function drain(entries: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of entries) { /* Discard the entries. */ }
}

/** Asserts that the stack includes both the transaction callback and the caller of `transaction()`. */
async function inTransaction(client: Client, call: (txn: Transaction) => Promise<unknown>): Promise<void> {
  async function readStock(txn: Transaction): Promise<void> {
    await call(txn);
  }
  try {
    await client.transaction(readStock);
  } catch (error) {
    assert.match((error as Error).stack ?? "", /readStock[^]*loadOrders/);
    throw error;
  }
}

/** Each of these calls fails with the injected fault. */
const CALLS: Readonly<Record<string, Call>> = {
  "raw.get": (client) => client.raw.get("k", SHORT_TIMEOUT),
  "raw.put": (client) => client.raw.put("k", "v", SHORT_TIMEOUT),
  "raw.batchGet": (client) => client.raw.batchGet(["k", "l"], SHORT_TIMEOUT),
  "raw.batchPut": (client) => client.raw.batchPut([["k", "v"], ["l", "w"]], SHORT_TIMEOUT),
  "raw.compareAndSwap": (client) => client.raw.atomic().putIfAbsent("k", "v", SHORT_TIMEOUT),
  "raw.deleteRange": (client) => client.raw.deleteRange({}, SHORT_TIMEOUT),
  "raw.scan": (client) => drain(client.raw.scan({}, SHORT_TIMEOUT)),
  "raw.scan().pages": (client) => drain(client.raw.scan({}, SHORT_TIMEOUT).pages()),
  "raw.scan().toArray": (client) => client.raw.scan({}, SHORT_TIMEOUT).toArray(),
  "snapshot.get": async (client) => await (await client.snapshot()).get("k", SHORT_TIMEOUT),
  "snapshot.batchGet": async (client) => await (await client.snapshot()).batchGet(["k", "l"], SHORT_TIMEOUT),
  "snapshot.scan": async (client) => await drain((await client.snapshot()).scan({}, SHORT_TIMEOUT)),
  "txn.get": (client) => inTransaction(client, (txn) => txn.get("k", SHORT_TIMEOUT)),
  "txn.getForUpdate": (client) => inTransaction(client, (txn) => txn.getForUpdate("k", SHORT_TIMEOUT)),
  "txn.scan": (client) => inTransaction(client, (txn) => drain(txn.scan({}, SHORT_TIMEOUT))),
  "txn.scan().toArray": (client) => inTransaction(client, (txn) => txn.scan({}, SHORT_TIMEOUT).toArray()),
  "txn.commit": async (client) => {
    await using txn = await client.begin();
    txn.put("k", "v");
    await txn.commit(SHORT_TIMEOUT);
  },
  "transaction": (client) => client.transaction((txn) => txn.put("k", "v"), SHORT_TIMEOUT),
  "plan": (client) => client.plan(Rpc.kvScanLock, {}).toRegionsOf({}, () => ({})).run(SHORT_TIMEOUT),
};

const FAULTS = {
  "ServerIsBusy": fault.serverIsBusy(),
  "lost responses": fault.dropResponse(),
  "StaleCommand": fault.staleCommand(),
} as const;

/** Runs the call from a function named `loadOrders` and returns the stack of its error. */
async function captureStack(fixture: ClientFixture, call: Call): Promise<string> {
  async function loadOrders(): Promise<void> {
    await call(fixture.client);
  }
  const error = await fixture.run(
    loadOrders().then(() => assert.fail("it worked"), (reason) => reason as unknown),
  );
  assert.ok(TikvError.is(error), `${error}`);
  return error.stack ?? "";
}

for (const [faultName, effect] of Object.entries(FAULTS)) {
  test(`the error's stack trace includes the calling function: ${faultName}`, async () => {
    await using fixture = await startClientFixture({ dataMode: "mixed" }, { stores: 1, dataMode: undefined });
    fixture.cluster.faults.add({ storeId: 1n }, effect);
    const missing: string[] = [];
    for (const [name, call] of Object.entries(CALLS)) {
      const stack = await captureStack(fixture, call);
      if (!stack.includes("loadOrders")) missing.push(name);
    }
    assert.deepEqual(missing, []);
  });
}

test("the stack traces of write-conflict, key-exists and undetermined errors include the calling function", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, run } = fixture;
  await run(client.transaction((txn) => txn.put("k", "v")));
  const conflict: Call = async () => {
    const txn = await client.begin();
    txn.put("k", "1");
    await client.transaction((other) => other.put("k", "2"));
    await txn.commit();
  };
  const insert: Call = () => client.transaction((txn) => txn.insert("k", "v"));
  for (const call of [conflict, insert]) assert.match(await captureStack(fixture, call), /loadOrders/);
  cluster.faults.add({ method: "KvPrewrite" }, fault.dropResponse());
  const lostResponseCall: Call = () => client.transaction((txn) => txn.put("k", "v"), SHORT_TIMEOUT);
  assert.match(await captureStack(fixture, lostResponseCall), /^UndeterminedError: [^]*loadOrders/);
});

test("the stack trace of a DecodeError includes the calling function", async () => {
  await using fixture = await startClientFixture({ dataMode: "raw" }, { dataMode: "raw" });
  await fixture.run(fixture.client.raw.put("k", "no json"));
  const view = fixture.client.raw.sub("", { value: codec.json() });
  const calls: readonly Call[] = [
    () => view.get("k"),
    () => drain(view.scan({})),
    () => view.scan({}).toArray(),
  ];
  for (const call of calls) assert.match(await captureStack(fixture, call), /^DecodeError: [^]*loadOrders/);
});

test("calls cancelled by close() get separate errors and stacks", async () => {
  await using fixture = await startClientFixture({ dataMode: "raw" }, { dataMode: "raw" });
  const { client, cluster, run } = fixture;
  cluster.faults.add({ method: ["RawGet", "RawPut"] }, fault.serverIsBusy());
  async function readOne(): Promise<void> {
    await client.raw.get("a");
  }
  async function writeOne(): Promise<void> {
    await client.raw.put("b", "1");
  }
  const settledCalls = Promise.allSettled([readOne(), writeOne()]);
  await fixture.clock.advance(100);
  await run(client.close());
  const [read, written] = (await run(settledCalls)).map((result) =>
    (result as PromiseRejectedResult).reason as TikvError
  );
  assert.deepEqual([read?.kind, read?.context.operation], ["closed", "raw.get"]);
  assert.deepEqual([written?.kind, written?.context.operation], ["closed", "raw.put"]);
  assert.match(read?.stack ?? "", /readOne/);
  assert.doesNotMatch(read?.stack ?? "", /writeOne/);
  assert.match(written?.stack ?? "", /writeOne/);
});

test("an abort reason is rethrown unchanged, including its stack", async () => {
  await using fixture = await startClientFixture();
  const abortReason = new TikvError("server", "the caller's own");
  const { stack } = abortReason;
  const controller = new AbortController();
  controller.abort(abortReason);
  const { client, cluster, run } = fixture;
  await assert.rejects(
    run(client.transaction(() => {}, { signal: controller.signal })),
    (error) => error === abortReason,
  );
  const lateController = new AbortController();
  cluster.faults.add({ method: "KvGet" }, fault.dropResponse());
  const readPromise = client.snapshot().then((snapshot) =>
    snapshot.get("k", { signal: lateController.signal })
  );
  await fixture.clock.advance(10);
  lateController.abort(abortReason);
  await assert.rejects(run(readPromise), (error) => error === abortReason);
  assert.equal(abortReason.stack, stack);
});
