// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClusterSample, renderFrame } from "../../../cli/commands/top.ts";
import { connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { tikv } from "../../helpers/command_line.ts";
import { until } from "../../helpers/until.ts";

test("tikv top lists every store with its load", async () => {
  await using cluster = await Playground.start({ stores: 2, ports: {} });
  await using client = await connect(cluster);
  await client.raw.put("a", "1");
  const top = (...args: readonly string[]) => tikv("--pd", cluster.pdAddresses.join(","), "top", ...args);
  // Stores send a heartbeat every two seconds.
  await until(
    async () => {
      await client.raw.get("a");
      const { stores } = JSON.parse((await top("--json")).out);
      return stores.some(({ report }: { report?: { queries: number } }) => (report?.queries ?? 0) > 0);
    },
    "a store reports queries",
    20_000,
  );
  const { code, out, err } = await top();
  assert.deepEqual([code, err], [0, ""]);
  const [header = "", , columns = "", , ...rows] = out.split("\n");
  assert.match(header, /^cluster \d+ .* PD leader pd-1, 1 in all$/);
  assert.match(columns, /^store +address +state +regions /);
  const addresses = cluster.stores().map(({ address }) => address);
  assert.deepEqual(rows.map((row) => row.trim().split(/ +/)[1]).sort(), addresses.sort());
});

test("tikv regions --top lists the hottest regions", async () => {
  await using cluster = await Playground.start({ stores: 2, dataMode: "txn", ports: {} });
  await using client = await connect(cluster);
  const regions = (...args: readonly string[]) =>
    tikv("--pd", cluster.pdAddresses.join(","), "--txn", "regions", "--top", ...args);
  for (const key of ["h", "p"]) await cluster.split(key);
  await client.transaction((txn) => txn.put("m", "x".repeat(100_000)));
  await client.transaction((txn) => txn.put("q", "x".repeat(1_000)));
  const { code, out } = await regions("--json");
  assert.equal(code, 0);
  const hotRegions = out.split("\n").map((line) => JSON.parse(line));
  assert.deepEqual(hotRegions.slice(0, 2).map(({ start, end }) => [start, end]), [["h", "p"], ["p", ""]]);
  assert.ok(hotRegions[0].writtenBytesPerSecond > hotRegions[1].writtenBytesPerSecond);
  const tableResult = await regions("--start", "q", "--limit", "1");
  assert.match(tableResult.out.split("\n").at(-1) ?? "", /^ *\d+ {2}p +\(end\) +store \d .* kB\/s/);
  assert.match((await regions("--prefix", "a")).err, /no region has much traffic/);
});

const REPORT = {
  at: new Date(0),
  intervalMs: 10_000,
  capacityBytes: 100e9,
  availableBytes: 25e9,
  regions: 12,
  readBytes: 50e6,
  writtenBytes: 1e6,
  queries: 200,
  isBusy: false,
  slowScore: 1,
};

function sampleOf(...stores: readonly Partial<ClusterSample["stores"][number]>[]): ClusterSample {
  const defaults = {
    state: "up",
    labels: new Map(),
    version: "",
    statusAddress: "",
    peerAddress: "",
  } as const;
  return {
    clusterId: 7n,
    time: new Date(0),
    pdLeader: "pd\x1b[2J",
    pdMembers: 3,
    historyMs: 600_000,
    stores: stores.map((store, at) => ({
      id: BigInt(at + 1),
      address: `s${at + 1}:20160`,
      report: REPORT,
      silentMs: undefined,
      ...defaults,
      ...store,
    })),
  };
}

test("top sorts stores by load and marks a store without recent heartbeats", () => {
  const frame = renderFrame(
    sampleOf({ silentMs: 90_000 }, {}, { report: { ...REPORT, queries: 9_000, isBusy: true } }, {
      report: undefined,
      state: "offline",
      address: "\x1b[31mred",
    }),
    {},
  );
  const [header, , , , ...rows] = frame.split("\n");
  assert.equal(
    header,
    "cluster 7   1970-01-01T00:00:00.000Z   PD leader pd\\x1b[2J, 3 in all   history of 10 m",
  );
  assert.deepEqual(rows.map((row) => row.trim().split(/ {2,}/)), [
    ["3", "s3:20160", "busy", "12", "75 % of 100 GB", "5.0 MB/s", "0.1 MB/s", "900/s", "1"],
    ["2", "s2:20160", "up", "12", "75 % of 100 GB", "5.0 MB/s", "0.1 MB/s", "20/s", "1"],
    ["1", "s1:20160", "silent for 1.5 m", "12", "75 % of 100 GB", "-", "-", "-", "-"],
    ["4", "\\x1b[31mred", "moves its data away", "-", "-", "-", "-", "-", "-"],
  ]);
});

test("top truncates its output to the terminal size", () => {
  const frame = renderFrame(sampleOf({}, {}, {}, {}, {}, {}), { rows: 9, columns: 30 }).split("\n");
  assert.equal(frame.length, 8);
  assert.ok(frame.every((line) => line.length <= 30));
  assert.equal(frame.at(-1), "… 3 more stores");
});
