// SPDX-License-Identifier: Apache-2.0
// An overload of calls that start in batches, of which the first call always ends without being served. It says nothing
// about the others, so a lane must count every request. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { kindOf } from "../../../src/errors.ts";
import { fault } from "../../../src/playground/mod.ts";
import { Draw } from "../../admission/scene.ts";
import { startVirtualCluster } from "../../helpers/virtual_cluster.ts";

const ENDS = ["meets a busy region", "is aborted", "times out"] as const;
const [USUAL_SECONDS, OVERLOAD_SECONDS] = [2, 2];

for (const [seed, end] of ENDS.entries()) {
  test(`an overload is limited if the first call of each batch ${end}`, { timeout: 300_000 }, async () => {
    const draw = new Draw(seed);
    const [capacity, batchSize] = [draw.log(3_500, 4_500), draw.int(15, 25)];
    await using fixture = await startVirtualCluster({
      stores: 1,
      storeCapacity: { serviceMs: 16_000 / capacity, concurrency: 16 },
    }, { timeoutMs: 1_000 });
    const { client: { raw }, clock, cluster } = fixture;
    await clock.run(cluster.split("b"));
    const outcomes: string[] = [];
    let mustEndEarly = false;
    const putFirst = (key: string): Promise<unknown> => {
      if (!mustEndEarly || end === "meets a busy region") return raw.put(key, "value");
      if (end === "times out") return raw.put(key, "value", { timeoutMs: 2 });
      const controller = new AbortController();
      clock.timer(0.5, () => controller.abort());
      return raw.put(key, "value", { signal: controller.signal });
    };
    const putBatch = (batch: number): Promise<unknown> =>
      Promise.allSettled([
        putFirst(`a/${batch}`),
        ...Array.from({ length: batchSize - 1 }, async (_, index) => {
          outcomes.push(await raw.put(`b/${batch}/${index}`, "value").then(() => "ok", kindOf));
        }),
      ]);
    // `offerLoad()` would start several batches at once.
    const offer = async (rate: number, seconds: number): Promise<void> => {
      const batches: Promise<unknown>[] = [];
      while (batches.length < rate * seconds / batchSize) {
        batches.push(putBatch(batches.length));
        await fixture.sleep(batchSize * 1_000 / rate);
      }
      await Promise.all(batches);
    };
    await clock.run(offer(capacity / 2, USUAL_SECONDS));
    outcomes.length = 0;
    mustEndEarly = true;
    if (end === "meets a busy region") {
      cluster.faults.add({ regionId: cluster.regionOf("a").id }, fault.serverIsBusy());
    }
    await clock.run(offer(2 * capacity, OVERLOAD_SECONDS));
    const count = (kind: string): number => outcomes.filter((outcome) => outcome === kind).length;
    assert.ok(count("undetermined") < outcomes.length / 1_000, `${count("undetermined")} are undetermined`);
    assert.ok(count("ok") >= 0.8 * capacity * OVERLOAD_SECONDS, `${count("ok")} succeed`);
  });
}
