// SPDX-License-Identifier: Apache-2.0
// An error's stack must include the caller's frame within the runtime's 10-frame limit, although the error is
// created deep in the library and often in a later event loop turn.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec, Rpc, TikvError, type Transaction } from "../../../mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { type ClientFixture, startClientFixture } from "../txn/client_fixture.ts";

type Call = (client: Client) => Promise<unknown>;

const SHORT = { timeoutMs: 50 };

async function each(entries: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of entries) { /* Drain. */ }
}

/** Asserts that the stack includes both the transaction callback and the caller of `transaction()`. */
async function inBody(client: Client, call: (txn: Transaction) => Promise<unknown>): Promise<void> {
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
  "raw.get": (client) => client.raw.get("k", SHORT),
  "raw.put": (client) => client.raw.put("k", "v", SHORT),
  "raw.batchGet": (client) => client.raw.batchGet(["k", "l"], SHORT),
  "raw.batchPut": (client) => client.raw.batchPut([["k", "v"], ["l", "w"]], SHORT),
  "raw.compareAndSwap": (client) => client.raw.atomic().putIfAbsent("k", "v", SHORT),
  "raw.deleteRange": (client) => client.raw.deleteRange({}, SHORT),
  "raw.scan": (client) => each(client.raw.scan({}, SHORT)),
  "raw.scan().pages": (client) => each(client.raw.scan({}, SHORT).pages()),
  "raw.scan().toArray": (client) => client.raw.scan({}, SHORT).toArray(),
  "snapshot.get": async (client) => await (await client.snapshot()).get("k", SHORT),
  "snapshot.batchGet": async (client) => await (await client.snapshot()).batchGet(["k", "l"], SHORT),
  "snapshot.scan": async (client) => await each((await client.snapshot()).scan({}, SHORT)),
  "txn.get": (client) => inBody(client, (txn) => txn.get("k", SHORT)),
  "txn.getForUpdate": (client) => inBody(client, (txn) => txn.getForUpdate("k", SHORT)),
  "txn.scan": (client) => inBody(client, (txn) => each(txn.scan({}, SHORT))),
  "txn.scan().toArray": (client) => inBody(client, (txn) => txn.scan({}, SHORT).toArray()),
  "txn.commit": async (client) => {
    await using txn = await client.begin();
    txn.put("k", "v");
    await txn.commit(SHORT);
  },
  "transaction": (client) => client.transaction((txn) => txn.put("k", "v"), SHORT),
  "plan": (client) => client.plan(Rpc.kvScanLock, {}).toRegionsOf({}, () => ({})).run(SHORT),
};

const FAULTS = {
  "ServerIsBusy": fault.serverIsBusy(),
  "lost responses": fault.dropReply(),
  "StaleCommand": fault.staleCommand(),
} as const;

/** Runs the call from a function named `loadOrders` and returns the stack of its error. */
async function stackOf(fixture: ClientFixture, call: Call): Promise<string> {
  async function loadOrders(): Promise<void> {
    await call(fixture.client);
  }
  const error = await fixture.run(
    loadOrders().then(() => assert.fail("it worked"), (reason) => reason as unknown),
  );
  assert.ok(TikvError.is(error), `${error}`);
  return error.stack ?? "";
}

for (const [what, injected] of Object.entries(FAULTS)) {
  test(`the error's stack trace includes the calling function: ${what}`, async () => {
    await using fixture = await startClientFixture({ dataMode: "mixed" }, { stores: 1, dataMode: undefined });
    fixture.cluster.faults.add({ storeId: 1n }, injected);
    const missing: string[] = [];
    for (const [name, call] of Object.entries(CALLS)) {
      const stack = await stackOf(fixture, call);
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
  for (const call of [conflict, insert]) assert.match(await stackOf(fixture, call), /loadOrders/);
  cluster.faults.add({ method: "KvPrewrite" }, fault.dropReply());
  const lost: Call = () => client.transaction((txn) => txn.put("k", "v"), SHORT);
  assert.match(await stackOf(fixture, lost), /^UndeterminedError: [^]*loadOrders/);
});

test("the stack trace of a DecodeError includes the calling function", async () => {
  await using fixture = await startClientFixture({ dataMode: "raw" }, { dataMode: "raw" });
  await fixture.run(fixture.client.raw.put("k", "no json"));
  const view = fixture.client.raw.sub("", { value: codec.json() });
  const calls: readonly Call[] = [
    () => view.get("k"),
    () => each(view.scan({})),
    () => view.scan({}).toArray(),
  ];
  for (const call of calls) assert.match(await stackOf(fixture, call), /^DecodeError: [^]*loadOrders/);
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
  const ending = Promise.allSettled([readOne(), writeOne()]);
  await fixture.clock.advance(100);
  await run(client.close());
  const [read, written] = (await run(ending)).map((one) =>
    (one as PromiseRejectedResult).reason as TikvError
  );
  assert.deepEqual([read?.kind, read?.context.operation], ["closed", "raw.get"]);
  assert.deepEqual([written?.kind, written?.context.operation], ["closed", "raw.put"]);
  assert.match(read?.stack ?? "", /readOne/);
  assert.doesNotMatch(read?.stack ?? "", /writeOne/);
  assert.match(written?.stack ?? "", /writeOne/);
});

test("an abort reason is rethrown unchanged, including its stack", async () => {
  await using fixture = await startClientFixture();
  const own = new TikvError("server", "the caller's own");
  const { stack } = own;
  const controller = new AbortController();
  controller.abort(own);
  const { client, cluster, run } = fixture;
  await assert.rejects(
    run(client.transaction(() => {}, { signal: controller.signal })),
    (error) => error === own,
  );
  const late = new AbortController();
  cluster.faults.add({ method: "KvGet" }, fault.dropReply());
  const reading = client.snapshot().then((snapshot) => snapshot.get("k", { signal: late.signal }));
  await fixture.clock.advance(10);
  late.abort(own);
  await assert.rejects(run(reading), (error) => error === own);
  assert.equal(own.stack, stack);
});
