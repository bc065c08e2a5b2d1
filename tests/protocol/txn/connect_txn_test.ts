// SPDX-License-Identifier: Apache-2.0
// The client of `connectTxn()`. It shares its layers with the full client, whose suites cover them in depth.

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, connect } from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { connectTxn, streamTransport, type TxnClient } from "../../../src/rpc/edge/mod.ts";
import { socketDialer } from "../../helpers/transports.ts";
import { until } from "../../helpers/until.ts";
import { closedAddress } from "../../helpers/network_faults.ts";

const text = (bytes: Uint8Array | undefined): string | undefined => bytes && new TextDecoder().decode(bytes);

for (const keyspace of [undefined, "DEFAULT"]) {
  test(`connectTxn() shares data with a full client (keyspace ${keyspace})`, async () => {
    const apiVersion = keyspace === undefined ? "v1" : "v2";
    await using cluster = await Playground.start({ apiVersion, dataMode: "txn", ports: {} });
    const transport = streamTransport(socketDialer);
    await using client = await connectTxn(cluster.pdAddresses, { transport, keyspace });
    await using fullClient = await connect(cluster, { keyspace });
    const fullAsTxnClient: TxnClient = fullClient;
    assert.equal(client.clusterId, fullAsTxnClient.clusterId);
    await fullClient.pd.splitRegions(["m"]);
    assert.ok((await client.warmUp()).regions >= 2);

    await client.transaction((txn) => void ["a", "z"].forEach((key) => txn.put(key, "1")));
    const before = await client.snapshot();
    await client.transaction(async (txn) => txn.put("a", `${text(await txn.getForUpdate("a"))}2`), {
      mode: "pessimistic",
    });
    const serializable = await client.begin({ isolation: "serializable" });
    serializable.put("b", await serializable.get("z") ?? "");
    await fullClient.transaction((txn) => txn.put("z", "3"));
    await assert.rejects(serializable.commit(), { kind: "write-conflict" });

    assert.equal(text(await before.get("a")), "1");
    const rows = await (await fullClient.snapshot()).scan({}).toArray();
    assert.deepEqual(rows.map(({ key, value }) => [text(key), text(value)]), [["a", "12"], ["z", "3"]]);

    const reason = new Error("stop");
    await assert.rejects(client.with({ signal: AbortSignal.abort(reason) }).snapshot(), reason);
    await client.close();
    assert.equal(client.isClosed, true);
    await assert.rejects(client.begin(), { kind: "closed" });
  });
}

test("collections and expiring keys work with connectTxn(), and a sweeper failure emits a warning", async () => {
  await using cluster = await Playground.start({ dataMode: "txn" });
  const warnings: string[] = [];
  await using client = await connectTxn(cluster, {
    observe: (event) => void (event.type === "warning" && warnings.push(event.message)),
  });
  const text = { key: codec.utf8, value: codec.utf8 };
  const users = defineCollection({ prefix: "user/", ...text, unique: { byCity: (city) => city } });
  const sessions = defineExpiring({ prefix: "session/", ...text });
  await client.transaction(async (txn) => {
    await users.in(txn).put("ada", "London");
    sessions.in(txn).put("s1", "ada", { ttlMs: 3_600_000 });
  });
  assert.equal((await users.in(await client.snapshot()).byCity.get("London"))?.key, "ada");
  assert.equal(await sessions.get(client, "s1"), "ada");

  for (const { id } of cluster.stores()) cluster.stopStore(id);
  await using _sweeper = sessions.startSweeper(client, { everyMs: 10, timeoutMs: 20 });
  await until(() => warnings.some((message) => /sweep/i.test(message)), "the sweeper's warning");
});

test("connectTxn() rejects options that need the full client", async () => {
  await using cluster = await Playground.start({ dataMode: "txn" });
  const meter = { createHistogram: () => assert.fail("used"), createCounter: () => assert.fail("used") };
  for (
    const [name, value] of Object.entries({
      meter,
      resourceControl: true,
      gcSchedule: { keepMs: 600_000 },
      dataMode: "raw",
    })
  ) {
    await assert.rejects(connectTxn(cluster, { [name]: value }), {
      name: "TypeError",
      message: new RegExp(`^Cannot use "${name}".* with connectTxn\\(\\): use connect\\(\\)$`),
    });
  }
  await assert.rejects(connectTxn(await closedAddress()), {
    name: "TypeError",
    message: /needs the option "transport"/,
  });

  await using client = await connectTxn(cluster, { resourceControl: false } as object);
  const expected = { name: "TypeError", message: /^Cannot use "pipelined" with connectTxn/ };
  await assert.rejects(client.begin({ pipelined: true }), expected);
  await assert.rejects(client.transaction(() => assert.fail("called"), { pipelined: true }), expected);
});
