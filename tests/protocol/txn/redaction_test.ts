// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { type Client, type ClientEvent, TikvError, type Transaction } from "../../../mod.ts";
import { startClientFixture } from "./client_fixture.ts";

const SECRET = "secret-customer-4711";
const OTHER = "secret-customer-4712";

/** Triggers each kind of error that includes a key. */
const ERROR_TRIGGERS: Readonly<Record<string, (client: Client) => Promise<unknown>>> = {
  "write-conflict": async (client) => {
    const txn = await client.begin();
    await client.transaction((other) => other.put(SECRET, "theirs"));
    txn.put(SECRET, "mine");
    await txn.commit();
  },
  "key-exists": async (client) => {
    await client.transaction((txn) => txn.put(SECRET, "v"));
    await client.transaction((txn) => txn.insert(SECRET, "v"));
  },
  "assertion-failed": (client) =>
    client.transaction((txn) => (txn.assertNotExists(SECRET), txn.put(SECRET, "v")), {
      assertions: "strict",
    }),
  "lock-wait-timeout": async (client) => {
    await using holder = await client.begin({ mode: "pessimistic" });
    await holder.lock([SECRET]);
    await client.transaction((txn) => txn.lock([SECRET], { waitMs: 0 }), { mode: "pessimistic" });
  },
  "too-large": (client) => client.transaction((txn) => txn.put(SECRET.repeat(1_000), "v")),
  "misuse": (client) =>
    client.transaction((txn) => {
      txn.assertExists(SECRET);
      txn.assertNotExists(SECRET);
    }),
  "deadlock": async (client) => {
    await using firstTxn = await client.begin({ mode: "pessimistic" });
    await using secondTxn = await client.begin({ mode: "pessimistic" });
    const lockBoth = async (txn: Transaction, first: string, second: string): Promise<void> => {
      await txn.lock([first]);
      await txn.lock([second]);
    };
    await lockBoth(firstTxn, SECRET, `${SECRET}-free`);
    await secondTxn.lock([OTHER]);
    const lockPromise = firstTxn.lock([OTHER]).catch(() => {});
    try {
      await secondTxn.lock([SECRET]);
    } finally {
      await secondTxn.rollback();
      await lockPromise;
    }
  },
};

for (const [kind, trigger] of Object.entries(ERROR_TRIGGERS)) {
  for (const revealKeys of [false, true]) {
    test(`[TXN-191] [OBS-073] a "${kind}" error redacts keys unless revealKeys is set (revealKeys: ${revealKeys})`, async () => {
      const events: ClientEvent[] = [];
      await using fixture = await startClientFixture({ revealKeys, observe: (event) => events.push(event) });
      await fixture.run(fixture.client.transaction((txn) => txn.put(SECRET, "before")));
      const error: unknown = await fixture.run(trigger(fixture.client)).then(
        () => undefined,
        (thrown) => thrown,
      );
      assert.ok(TikvError.is(error), `${error}`);
      assert.equal(error.kind, kind);
      const output = [inspect(error, { depth: 10 }), JSON.stringify(error), String(error), inspect(events)]
        .join("\n");
      const hex = [...new TextEncoder().encode("secret-customer")].map((byte) => byte.toString(16)).join("");
      const isRevealed = output.includes("secret-customer") || output.includes(hex);
      assert.equal(isRevealed && !revealKeys, false, output);
      if (kind === "write-conflict") assert.equal(isRevealed, revealKeys, output);
      if ("key" in error) {
        assert.ok(error.key instanceof Uint8Array);
        assert.match(new TextDecoder().decode(error.key), /^secret-customer/);
      }
    });
  }
}
