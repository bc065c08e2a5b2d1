// SPDX-License-Identifier: Apache-2.0
// Region lookups that finish after their calls have ended.

import assert from "node:assert/strict";
import { test } from "node:test";
import { RegionFixture, regionMeta } from "../../helpers/region_fixture.ts";

const KEY = Uint8Array.of(1);
const RANGE = { start: KEY, end: Uint8Array.of(2) };

const LOOKUPS: Record<string, (fixture: RegionFixture) => Promise<unknown>> = {
  "key": (fixture) => fixture.regions.locate(KEY, fixture.operation(100)),
  "range": (fixture) => fixture.regions.locateRange(RANGE, fixture.operation(100)),
  "page": (fixture) => fixture.regions.loadPage(RANGE, fixture.operation(100)),
};

for (const [name, lookUp] of Object.entries(LOOKUPS)) {
  for (const isOvertaken of [false, true]) {
    test(`a late ${name} lookup ${isOvertaken ? "keeps a newer leader" : "fills the cache"}`, async () => {
      await using fixture = new RegionFixture();
      const { clock, meta, regions } = fixture;
      const [former] = meta.regions;
      meta.gate = new Promise((resolve) => clock.timer(1_000, resolve));
      await clock.run(lookUp(fixture).catch(() => {}));
      meta.gate = Promise.resolve();
      if (isOvertaken) {
        meta.regions = [regionMeta(1n, "", "", { leader: 1 })];
        await clock.run(regions.locate(KEY, fixture.operation()));
        meta.regions = [former ?? assert.fail()];
      }
      await clock.advance(1_000);
      assert.equal(regions.peek(KEY)?.leader.storeId, isOvertaken ? 2n : 1n);
    });
  }
}
