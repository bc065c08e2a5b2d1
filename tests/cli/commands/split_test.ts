// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import { tikv } from "../../helpers/command_line.ts";
import { startCliFixture } from "../fixture.ts";
import { closedAddress } from "../../helpers/network_faults.ts";

async function boundariesOf(client: Client): Promise<string[]> {
  return await Array.fromAsync(client.pd.regions({}), ({ start }) => new TextDecoder().decode(start));
}

test("tikv split splits regions at the given raw or transactional keys", async () => {
  for (const [mode, ...options] of [["raw"], ["txn", "--txn"]] as const) {
    await using fixture = await startCliFixture({ stores: 3, dataMode: mode }, { dataMode: mode });
    const { client, run } = fixture;
    const splitResult = await run("split", "k", "t", ...options);
    assert.deepEqual(splitResult, { code: 0, out: "regions begin at 2 keys:\nk\nt", err: "" });
    assert.deepEqual(await boundariesOf(client), ["", "k", "t"]);
    // Existing boundaries are not an error.
    assert.equal((await run("split", "m", "t", ...options)).code, 0);
    assert.deepEqual(await boundariesOf(client), ["", "k", "m", "t"]);
    const scatterResult = await run("scatter", "--start", "k", ...options, "--json");
    assert.deepEqual([scatterResult.code, scatterResult.out], [0, '{"regions":3,"failed":0}']);
  }
});

test("tikv split --regions splits a range evenly by its data", async () => {
  await using fixture = await startCliFixture({ stores: 3, dataMode: "txn" }, { dataMode: "txn" });
  const { client, run } = fixture;
  await client.transaction((txn) => {
    for (let index = 10; index < 50; index++) txn.put(`job/${index}`, "waits");
  });
  const { out } = await run("split", "--txn", "--prefix", "job/", "--regions", "4");
  assert.deepEqual(out.split("\n").slice(1), ["job/", "job/20", "job/30", "job/40", "job0"]);
  assert.deepEqual(await boundariesOf(client), ["", ...out.split("\n").slice(1)]);
  assert.equal(
    (await run("scatter", "--txn", "--prefix", "job/")).out,
    "4 regions are spread over the stores",
  );
});

test("tikv split rejects raw split keys in a range with transactional data", async () => {
  await using fixture = await startCliFixture({ stores: 3, dataMode: "txn" }, { dataMode: "txn" });
  const { client, run } = fixture;
  await client.transaction((txn) => txn.put("a", "1"));
  const { code, err } = await run("split", "m");
  assert.deepEqual([code, err], [
    2,
    "tikv: Nothing is split: the range has transactional data: pass --txn",
  ]);
  assert.deepEqual(await boundariesOf(client), [""]);
});

test("tikv split rejects incomplete or conflicting arguments", async () => {
  const range = ["--prefix", "a"];
  const invalidArgs = [
    [],
    range,
    ["a", ...range],
    ["--regions", "3", "--txn"],
    ["--regions", "3", ...range],
    [
      "--txn",
      ...range,
      "--regions",
      "3",
      "--region-mb",
      "1",
    ],
  ];
  for (const args of invalidArgs) {
    const { code, err } = await tikv("--pd", await closedAddress(), "split", ...args);
    assert.equal(code, 2, err);
  }
});
