// SPDX-License-Identifier: Apache-2.0
// Keyspace lookups while the cluster starts, a keyspace is created, or a region splits.

import assert from "node:assert/strict";
import test from "node:test";
import { connect, type ConnectOptions, TikvError } from "../../../mod.ts";
import { ManualClock, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SHOP = { apiVersion: "v2", keyspaces: ["shop"], stores: 1 } as const satisfies PlaygroundOptions;
const LAG_MS = 1_000;

/** Connects `afterMs` after PD first responds, and returns the client's keyspace and the time that it took. */
async function connectAfter(
  afterMs: number,
  options: ConnectOptions,
  playground: PlaygroundOptions = {},
): Promise<{ readonly result: unknown; readonly tookMs: number }> {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ ...SHOP, clock, seed: 1, pdLagMs: LAG_MS, ...playground });
  await clock.advance(afterMs);
  const start = clock.now();
  const result = await clock.run(connect(cluster, options)).then(
    (client) => clock.run(client.close()).then(() => "connected"),
    (error) => error,
  );
  return { result, tookMs: clock.now() - start };
}

for (const version of ["8.5", "latest"] as const) {
  test(`${version}: connect() succeeds at every stage of a cluster's start`, async () => {
    for (const keyspace of ["shop", "DEFAULT"]) {
      for (let afterMs = 0; afterMs <= 3 * LAG_MS; afterMs += LAG_MS / 2) {
        const { result, tookMs } = await connectAfter(afterMs, { keyspace }, { version });
        assert.equal(result, "connected", `${keyspace} after ${afterMs} ms`);
        const usableAt = keyspace === "shop" ? 3 * LAG_MS : LAG_MS;
        assert.ok(afterMs + tookMs >= usableAt, "the keyspace was usable from the start");
      }
    }
  });

  test(`${version}: a misspelt keyspace fails without a retry, also with waitForPd`, async () => {
    const options = { keyspace: "shoop", waitForPd: true, connectTimeoutMs: 120_000 };
    const { result, tookMs } = await connectAfter(3 * LAG_MS, options, { version });
    assert.ok(TikvError.is(result));
    assert.deepEqual([result.kind, tookMs], ["keyspace-not-found", 0]);
  });

  test(`${version}: a misspelt keyspace fails soon after the cluster has started`, async () => {
    const { result, tookMs } = await connectAfter(0, { keyspace: "shoop", connectTimeoutMs: 120_000 }, {
      version,
    });
    assert.ok(TikvError.is(result));
    assert.equal(result.kind, "keyspace-not-found");
    assert.ok(tookMs < 6_000, `${tookMs} ms`);
  });

  test(`${version}: a cluster that does not start in time is not reported as a missing keyspace`, async () => {
    const { result } = await connectAfter(0, { keyspace: "shop" }, { version, pdLagMs: 60_000 });
    assert.ok(TikvError.is(result));
    assert.equal(result.kind, "connection");
    assert.match(result.message, /not bootstrapped/);
  });
}

test("PD 9: connect() waits for a keyspace whose creation takes long", async () => {
  const options = { keyspace: "shop", connectTimeoutMs: 60_000 };
  const { result, tookMs } = await connectAfter(40_000, options, { pdLagMs: 20_000 });
  assert.equal(result, "connected");
  assert.ok(tookMs >= 20_000, `${tookMs} ms`);
});

test("PD 9: every lookup by name finds a keyspace that PD hides after a split", () =>
  withVirtualCluster(async ({ cluster, client, clock, sleep }) => {
    await sleep(3 * LAG_MS);
    const { keyspaces } = client.pd;
    const listings = () => cluster.calls.get("GetAllKeyspaces");
    const [before, start] = [listings(), clock.now()];
    await keyspaces.getEnabled("shop");
    assert.equal(listings(), before, "a visible keyspace takes one request");
    await cluster.split("order/99", { keyspace: "shop" });
    for (const keyspace of ["shop", "DEFAULT"]) {
      await (await connect(cluster, { keyspace })).close();
      assert.equal((await keyspaces.get(keyspace))?.name, keyspace);
      assert.equal((await keyspaces.getEnabled(keyspace)).name, keyspace);
    }
    assert.deepEqual([listings() - before, clock.now() - start], [6, 0]);
  }, { ...SHOP, dataMode: "txn", pdLagMs: LAG_MS }));

test("PD 9: a hidden keyspace is found beyond the first page of the listing", () =>
  withVirtualCluster(async ({ cluster, client }) => {
    cluster.freezePdRegions(true);
    for (let index = 0; index < 1_050; index++) cluster.createKeyspace(`tenant${index}`);
    assert.equal((await client.pd.keyspaces.get("tenant1049"))?.id, 1_051);
    assert.equal(cluster.calls.get("GetAllKeyspaces"), 2);
  }, SHOP));

test("a keyspace that an administrator disabled fails without a retry", () =>
  withVirtualCluster(async ({ cluster, client, clock, sleep }) => {
    await sleep(1_000);
    await client.pd.keyspaces.setState(1, "disabled");
    const start = clock.now();
    const error = await rejectsKind(connect(cluster, { keyspace: "shop" }), "keyspace-not-found");
    assert.match(error.message, /"disabled"/);
    assert.equal(clock.now(), start);
  }, SHOP));

test("the playground splits at the bounds that each PD version uses", async () => {
  const boundsOf = async (version: "8.5" | "latest", keyType?: string): Promise<string> => {
    let bounds = "";
    await withVirtualCluster(async ({ cluster, client }) => {
      if (keyType !== undefined) {
        await client.pd.http("POST", "/pd/api/v1/config", { body: { "pd-server.key-type": keyType } });
      }
      cluster.createKeyspace("shop");
      bounds = cluster.regions().slice(1).map(({ start }) =>
        `${String.fromCharCode(start[0] ?? 0)}${start[3]}`
      )
        .join(" ");
    }, { apiVersion: "v2", stores: 1, version });
    return bounds;
  };
  assert.equal(await boundsOf("8.5"), "r0 r1 r2 x0 x1 x2");
  assert.equal(await boundsOf("latest"), "x0 x1 x2");
  assert.equal(await boundsOf("latest", "raw"), "r1 r2 x0 x1");
});
