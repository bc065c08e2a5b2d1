// SPDX-License-Identifier: Apache-2.0
// Data that the adapters of released commits stored, read through the real packages; see ../compat/README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { promisify } from "node:util";
import { openAdapters } from "../compat/954aacd/adapters.ts";
import { RELEASES, replay } from "../compat/954aacd/replay.ts";
import { BINARY, HOUR_MS, SESSION } from "../compat/954aacd/samples.ts";

for (const release of RELEASES) {
  test(`${release}: the adapters read their entries and keep their TTLs`, async () => {
    await using fixture = await replay({}, release);
    const { keyv5, unprefixed, keyv6, storage, level, sessions, limiter } = await openAdapters(
      fixture.client,
    );
    const session = promisify(sessions.get.bind(sessions));
    for (const keyv of [keyv5, unprefixed, keyv6]) assert.deepEqual(await keyv.get("page"), { title: "thé" });
    assert.deepEqual(await storage.getKeys(), ["raw", "users:ada"]);
    assert.deepEqual(await storage.getItem("users:ada"), { city: "London" });
    assert.deepEqual(await storage.getItemRaw("raw"), BINARY);
    assert.deepEqual(await level.iterator().all(), [["!sub!a", "thé"], ["empty", ""]]);
    assert.deepEqual(await session("sid"), SESSION);
    assert.equal((await limiter.consume("ada")).consumedPoints, 4);

    fixture.cluster.jumpTso(2 * HOUR_MS);
    assert.deepEqual([await storage.getKeys(), await session("sid"), await limiter.get("ada")], [
      ["raw"],
      null,
      null,
    ]);
    await level.close();
  });
}
