// SPDX-License-Identifier: Apache-2.0
// The background check of a store whose requests have all ended without a response.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import type { CachedStore } from "../../../src/region/cache/store.ts";
import type { Liveness } from "../../../src/rpc/store/probe.ts";
import { RegionFixture } from "../../helpers/region_fixture.ts";

/** Returns a store whose first probe has failed, two seconds into its check. */
async function suspect({ clock, stores, liveness }: RegionFixture, result: Liveness): Promise<CachedStore> {
  const store = await clock.run(stores.resolve(1n, Deadline.never(clock)));
  liveness.set(store.address, result);
  stores.monitor.onNoResponse(store, clock.now() - 1_000);
  await clock.advance(2_000);
  assert.equal(store.liveness, "reachable");
  return store;
}

for (const result of ["unknown", "unreachable"] as const) {
  test(`a store becomes "${result}" only after a whole attempt without a response`, async () => {
    await using fixture = new RegionFixture();
    const store = await suspect(fixture, result);
    await fixture.clock.advance(3_100);
    assert.equal(store.liveness, result);
  });

  test(`a response outweighs a probe that returned "${result}"`, async () => {
    await using fixture = new RegionFixture();
    const { clock, stores } = fixture;
    const store = await suspect(fixture, result);
    store.unresponsive.end(clock.now());
    stores.monitor.onNoResponse(store, clock.now());
    await clock.advance(3_100);
    assert.equal(store.liveness, "reachable");
  });

  test(`a second probe must confirm "${result}"`, async () => {
    await using fixture = new RegionFixture();
    const store = await suspect(fixture, result);
    fixture.liveness.clear();
    await fixture.clock.advance(3_100);
    assert.deepEqual([store.liveness, store.epoch], ["reachable", 0]);
  });
}
