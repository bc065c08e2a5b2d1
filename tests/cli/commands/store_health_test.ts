// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { fetchReserveBytes, type StoreDetails, storeFindings } from "../../../cli/commands/doctor/stores.ts";
import { parseCommandLine } from "../../../cli/args/parse.ts";
import { createDataStore } from "../../../cli/client/data_store.ts";
import type { Client } from "../../../mod.ts";
import type { PdStore, PdStoreReport } from "../../../src/pd/mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { tikv } from "../../helpers/command_line.ts";
import { CommitFixture } from "../../helpers/commit_fixture.ts";
import { withGrowingTimeout } from "../../helpers/growing_timeout.ts";

const GIB = 2 ** 30;

test("doctor fails on a store with a full disk, and a rejected write suggests doctor", () =>
  withGrowingTimeout(1_000, async (timeoutMs) => {
    await using cluster = await Playground.start({ stores: 1, ports: {} });
    const connectArgs = ["--pd", cluster.pdAddresses.join()];
    cluster.fillDisk(1n);
    const { code, out } = await tikv(...connectArgs, "doctor");
    assert.equal(code, 3);
    assert.match(out, /BAD +store 1 disk +0.00 of 100.0 GiB free +full/);
    assert.match(
      (await tikv(...connectArgs, "put", "--txn", "a", "1", "--timeout-ms", `${timeoutMs}`)).err,
      /disk is full.*tikv doctor/,
    );
  }));

test("doctor warns of offline, busy and slow stores", async () => {
  await using cluster = await Playground.start({ stores: 3, ports: {} });
  cluster.retireStore(1n);
  cluster.setBusy(2n, 500);
  cluster.setSlowScore(3n, 100);
  const { code, out } = await tikv("--pd", cluster.pdAddresses.join(), "doctor");
  assert.equal(code, 0, out);
  assert.deepEqual(out.match(/(?<=WARN +store \d state +)\w+/g), ["offline", "busy", "slow"]);
});

test("storeFindings() applies TiKV's disk thresholds and reports each heartbeat condition", () => {
  const findings = (report: Partial<PdStoreReport>, details: StoreDetails = {}): string =>
    storeFindings({ id: 1n, state: "up", report: { capacityBytes: 0, ...report } } as PdStore, details)
      .map(({ what, says, answer, isGood, advice }) =>
        `${!isGood ? "BAD" : advice ? "WARN" : "ok"} ${what.endsWith("disk") ? answer : says}`
      ).join();
  const disk = (available: number, capacity: number, reserve?: number): string =>
    findings({ availableBytes: available * GIB, capacityBytes: capacity * GIB }, {
      reserveBytes: reserve === undefined ? undefined : reserve * GIB,
    });
  assert.deepEqual(
    [25, 26, 50, 51, 200].map((available) => disk(available, 1_000)),
    ["BAD full", "BAD almost full", "BAD almost full", "WARN low on space", "ok ok"],
  );
  assert.deepEqual(
    [disk(4, 10), disk(4, 10, 5), disk(4, 10, 0), disk(0, 10, 0), disk(400, 1_000, 500)],
    ["WARN probably almost full", "BAD almost full", "ok ok", "BAD full", "BAD almost full"],
  );
  assert.equal(
    findings({ damagedRegionIds: [2n], isPaused: true, isStopping: true }),
    "BAD damaged,BAD paused,WARN stopping",
  );
  assert.deepEqual(
    ["Up", "Disconnected", "Down"].map((stateName) => findings({}, { stateName })),
    ["", "BAD disconnected", "BAD down"],
  );
  const newStore = storeFindings({ id: 1n, state: "up" } as PdStore, { stateName: "Down" });
  assert.deepEqual(newStore.map(({ says, isGood }) => [says, isGood]), [["starting", true]]);
});

test("fetchReserveBytes() reads storage.reserve-space, and returns undefined for another response", async () => {
  const bodies = [
    '{"storage":{"reserve-space":"5GiB"}}',
    '{"storage":{"reserve-space":"0KiB"}}',
    "not found",
  ];
  const server = createServer((_, response) => response.end(bodies.shift()));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  try {
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    for (const expected of [5 * GIB, 0, undefined]) {
      assert.equal(await fetchReserveBytes(address, undefined), expected);
    }
  } finally {
    await new Promise((resolve) => server.close(resolve));
  }
});

test("transactional deletes of the CLI are allowed on an almost full disk, and puts are not", async () => {
  await using fixture = await CommitFixture.start();
  const client = { transaction: fixture.txns.run.bind(fixture.txns) } as Client;
  const store = createDataStore(client, parseCommandLine(["delete", "--txn"]));
  const key = Uint8Array.of(1);
  await fixture.run(store.batchPut([[key, key]], {}));
  await fixture.run(store.batchDelete([key]));
  assert.deepEqual(fixture.contexts("Prewrite").map(({ diskFullOpt }) => diskFullOpt), [0, 1]);
});
