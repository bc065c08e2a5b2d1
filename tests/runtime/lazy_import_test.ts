// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { type Clock, nextTurn } from "../../src/async/time/clock.ts";
import { ManualClock, Playground } from "../../src/playground/mod.ts";

/** A clock on which modules take many event loop iterations to load, as on a slow disk. */
class SlowLoadingClock extends ManualClock implements Clock {
  loads = 0;

  override pauseFor<T>(work: Promise<T>): Promise<T> {
    return super.pauseFor(work.finally(async () => {
      const before = this.now();
      for (let tick = 0; tick < 50; tick++) await nextTurn();
      assert.equal(this.now(), before);
      this.loads++;
    }));
  }
}

for (const method of ["run", "advance"] as const) {
  test(`ManualClock.${method}() does not advance while the first changes() loads its modules`, async () => {
    const clock = new SlowLoadingClock();
    await using cluster = await Playground.start({ clock, dataMode: "txn" });
    await using client = await connect(cluster);
    const feed = client.changes({ prefix: "a" })[Symbol.asyncIterator]();
    let kind: unknown;
    const first = feed.next().then(({ value }) => kind = value?.kind);
    await (method === "run" ? clock.run(first, 5_000) : clock.advance(5_000));
    assert.equal(kind, "resolved");
    assert.ok(clock.loads >= 1);
    await feed.return?.();
  });
}
