// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { SpanRecorder } from "../../../cli/commands/trace/span_recorder.ts";
import { connect } from "../../../mod.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { spanNames } from "../../helpers/span_tree.ts";

test("[OBS-075] background RPCs triggered by a call are not children of its spans", async () => {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock, stores: 3, services: {} });
  const tracer = new SpanRecorder();
  const client = await clock.run(connect(cluster, { tracer }));
  const read = async (): Promise<unknown> => {
    tracer.roots.length = 0;
    await clock.run(client.transaction((txn) => txn.get("a")));
    await clock.advance(100);
    return spanNames(tracer.roots);
  };
  await read();
  await clock.advance(61_000);
  cluster.calls.clear();
  // This read also triggers a refresh of the TSO service mode and the GC state.
  assert.deepEqual(await read(), [["transaction", "Tso", ["txn.get", "KvGet"], "txn.commit"]]);
  assert.deepEqual(["GetClusterInfo", "GetGCState"].map((method) => cluster.calls.get(method)), [1, 1]);

  await cluster.stopStore(cluster.regionOf("a").leader?.storeId ?? 0n);
  assert.doesNotMatch(JSON.stringify(await read()), /GetStore/);
  assert.ok(cluster.calls.get("GetStore") > 0);
  await clock.run(client.close());
  await cluster.close();
});
