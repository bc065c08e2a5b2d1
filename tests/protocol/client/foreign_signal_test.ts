// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { CallOptions, Client } from "../../../mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { startClientFixture } from "../txn/client_fixture.ts";

/** An AbortSignal-compatible object, such as one from a polyfill or another realm. */
class ForeignSignal extends EventTarget {
  aborted = false;
  reason: unknown;

  abort(reason: unknown): void {
    this.aborted = true;
    this.reason = reason;
    this.dispatchEvent(new Event("abort"));
  }
}

const CALLS: Readonly<Record<string, (client: Client, options: CallOptions) => Promise<unknown>>> = {
  "raw.get": (client, options) => client.raw.get("k", options),
  "raw.scan": (client, options) => client.raw.scan({}, options).toArray(),
  "snapshot": async (client, options) => await (await client.snapshot(options)).get("k"),
  "snapshot.scan": async (client, options) => await (await client.snapshot()).scan({}, options).toArray(),
  "transaction": (client, options) => client.transaction((txn) => txn.get("k"), options),
  "txn.scan": (client, options) => client.transaction((txn) => txn.scan({}, options).toArray()),
  "view": (client, options) => client.with(options).raw.get("k"),
};

test("a cross-realm signal aborts every kind of call with its reason", async () => {
  for (const [name, call] of Object.entries(CALLS)) {
    await using fixture = await startClientFixture({ dataMode: "mixed" }, { stores: 1, dataMode: undefined });
    fixture.cluster.faults.add({ storeId: 1n }, fault.dropResponse());
    const signal = new ForeignSignal();
    const callPromise = call(fixture.client, { signal: signal as unknown as AbortSignal });
    const reason = new Error("enough");
    const rejection = assert.rejects(callPromise, (error) => error === reason, name);
    await fixture.clock.advance(50);
    signal.abort(reason);
    await fixture.run(rejection);
    await assert.rejects(
      fixture.run(call(fixture.client, { signal: signal as unknown as AbortSignal })),
      reason,
      name,
    );
  }
});
