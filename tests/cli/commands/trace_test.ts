// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { RecordedSpan } from "../../../cli/commands/trace/span_recorder.ts";
import { latencyBreakdown, renderWaterfall } from "../../../cli/commands/trace/waterfall.ts";
import { connect } from "../../../mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { tikv } from "../../helpers/command_line.ts";
import { closedAddress } from "../../helpers/network_faults.ts";
import { withGrowingTimeout } from "../../helpers/growing_timeout.ts";

test("[OBS-051] tikv trace get prints the spans and the latency breakdown of a read", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {}, dataMode: "txn" });
  await using client = await connect(cluster);
  await client.transaction((txn) => txn.put("user/1", "Ada"));
  const trace = (...args: readonly string[]) => tikv("--pd", cluster.pdAddresses.join(","), "trace", ...args);
  const { code, out, err } = await trace("get", "user/1", "--txn");
  assert.deepEqual([code, err], [0, ""]);
  const [connectTrace = "", firstReadTrace = "", laterReadTrace = "", ...extra] = out.split("\n\n");
  assert.deepEqual(extra, []);
  assert.match(connectTrace, /^connect .*\n {2}GetMembers +127\.0\.0\.1:\d+ .*\n {4}dial /m);
  assert.match(
    firstReadTrace,
    /^first read .*[^]*^ {4}Tso .*[^]*^ {4}KvGet .* region \d+ .*[^]*^ {6}dial /m,
  );
  assert.match(
    laterReadTrace,
    /^later read .*\n {2}snapshot .*\n {4}Tso .*\n {2}snapshot\.get .*\n {4}KvGet /m,
  );
  assert.doesNotMatch(laterReadTrace, /dial|GetRegion/);
  assert.match(laterReadTrace.split("\n").at(-1) ?? "", /^\d+\.\d ms: [a-zA-Z -]+ \d+\.\d/);

  const missingKeyResult = await trace("get", "user/2", "--txn", "--json");
  assert.deepEqual([missingKeyResult.code, missingKeyResult.err], [1, "not found"]);
  const spans = missingKeyResult.out.split("\n").map((line) => JSON.parse(line));
  assert.deepEqual(spans.map(({ name }) => name), ["connect", "first read", ...Array(5).fill("later read")]);
  for (const { tookMs, spentMs } of spans) {
    const sum = (Object.values(spentMs) as number[]).reduce((a, b) => a + b, 0);
    assert.ok(Math.abs(sum - tookMs) < 0.01, `${sum} of ${tookMs}`);
  }
  assert.match(
    (await trace("scan", "--prefix", "user/", "--txn")).out,
    /^ {2}snapshot\.scan .*\n {4}KvScan /m,
  );
});

test("tikv trace shows the region lookup of a first raw read, which is not prefetched", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  const { out } = await tikv("--pd", cluster.pdAddresses.join(","), "trace", "get", "a");
  assert.match(out, /^first read .*[^]*^ {4}find a region .*\n {6}GetRegion .*[^]*^ {4}RawGet /m);
});

test("tikv trace prints the recorded spans when the read fails", () =>
  withGrowingTimeout(1_500, async (timeoutMs) => {
    await using cluster = await Playground.start({ stores: 1, ports: {} });
    cluster.faults.add({ method: "RawGet" }, fault.regionError({ serverIsBusy: {} }));
    const { code, out, err } = await tikv(
      ...["--pd", cluster.pdAddresses.join(","), "--timeout-ms", `${timeoutMs}`, "trace", "get", "a"],
    );
    assert.equal(code, 3);
    assert.match(err, /^tikv: /);
    assert.match(out, /^first read .*[^]*RawGet .* serverIsBusy .*\n {4}back-off +tikvServerBusy /m);
  }));

test("tikv trace get rejects --ts without --txn, as tikv get does", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  const pd = cluster.pdAddresses.join(",");
  const { code, out, err } = await tikv("--pd", pd, "--ts", "1", "trace", "get", "a");
  assert.deepEqual([code, out], [2, ""]);
  assert.match(err, /--ts requires --txn/);
});

test("tikv trace rejects writes and malformed reads", async () => {
  const unusedAddress = await closedAddress();
  const trace = (...args: readonly string[]) => tikv("--pd", unusedAddress, "trace", ...args);
  for (const args of [["put", "a", "b"], ["get"], ["scan", "a"], []]) {
    const { code, err } = await trace(...args);
    assert.equal(code, 2, args.join(" "));
    assert.match(err, /^tikv: trace /);
  }
});

function span(
  name: string,
  [startedAt, endedAt]: [number, number],
  extra: Partial<RecordedSpan> = {},
): RecordedSpan {
  return { name, startedAt, endedAt, attributes: {}, hasFailed: false, events: [], children: [], ...extra };
}

test("latency is attributed to the innermost span, and the waterfall draws each span at its offset", () => {
  const storeAttributes = { "rpc.method": "KvGet", "tikv.store.id": "1", "tikv.region.id": "7" };
  const rootSpan = span("read", [100, 110], {
    children: [
      span("Tso", [100, 102], { attributes: { "rpc.method": "Tso" } }),
      span("KvGet", [102, 110], {
        attributes: { ...storeAttributes, "server.address": "store-1", "server.port": 20160 },
        events: [{ name: "sent", at: 104 }],
        children: [
          span("tikv.RPC", [105, 109], {
            children: [span("tikv.Wait", [105, 106]), span("tikv.Process", [106, 109])],
          }),
        ],
      }),
    ],
  });
  assert.deepEqual(latencyBreakdown(rootSpan), [
    ["store works", 3],
    ["timestamp", 2],
    ["queue", 2],
    ["network", 2],
    ["store waits", 1],
  ]);
  assert.equal(
    renderWaterfall(rootSpan, 10),
    [
      "                                            at ms  took ms",
      "──────────────────  ──────────────────────  ─────  ───────  ──────────",
      "read                                          0.0     10.0  ██████████",
      "  Tso                                         0.0      2.0  ██",
      "  KvGet             store-1:20160 region 7    2.0      8.0    ░░██████",
      "    tikv.RPC                                  5.0      4.0       ████",
      "      tikv.Wait                               5.0      1.0       █",
      "      tikv.Process                            6.0      3.0        ███",
      "10.0 ms: store works 3.0, timestamp 2.0, queue 2.0, network 2.0, store waits 1.0",
    ].join("\n"),
  );
});
