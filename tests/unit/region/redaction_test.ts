// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { TikvError } from "../../../src/errors.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";

/** Returns the messages of an error's cause chain. */
function messagesOf(error: unknown): string[] {
  const messages: string[] = [];
  for (
    let current = error;
    typeof current === "object" && current !== null;
    current = (current as { cause?: unknown }).cause
  ) {
    messages.push(String((current as { message?: unknown }).message));
  }
  return messages;
}

for (const revealKeys of [false, true]) {
  test(`[OBS-073] a region error's message ${revealKeys ? "includes" : "redacts"} keys if revealKeys is ${revealKeys}`, async () => {
    const clock = new ManualClock();
    await using cluster = await Playground.start({ stores: 1, clock, dataMode: "txn" });
    const client = await clock.run(connect(cluster, { revealKeys, timeoutMs: 2_000 }));
    cluster.faults.add(
      { method: "KvGet" },
      fault.regionError({
        message: "key 736563726574 is not in region key range [, 6d)",
        keyNotInRegion: { key: utf8Encode("secret") },
      }),
    );
    const error = await clock.run(client.transaction((txn) => txn.get("secret")).catch((error) => error));
    assert.ok(TikvError.is(error));
    assert.equal(messagesOf(error).some((message) => message.includes("736563726574")), revealKeys);
    await clock.run(client.close());
  });
}
