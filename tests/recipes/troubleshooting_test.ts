// SPDX-License-Identifier: Apache-2.0
// Checks that the troubleshooting guide quotes the real error messages.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { type Client, connect, type ConnectOptions } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { createAuthority } from "../helpers/certificates.ts";
import { closedAddress } from "../helpers/network_faults.ts";
import { withGrowingTimeout } from "../helpers/growing_timeout.ts";

const PAGE = await readFile(
  join(import.meta.dirname ?? ".", "..", "..", "docs/production/troubleshooting.md"),
  "utf8",
);

/** The messages in the first column of the page's tables, without a trailing "…". */
const QUOTES: readonly string[] = Array.from(
  PAGE.matchAll(/^\| `([^`]+)`/gm),
  ([, quote = ""]) => quote.replace(/…$/, ""),
);

/** Asserts that connecting or `work` fails with a message that the page quotes. */
async function assertExplained(
  pd: string | Playground,
  options: ConnectOptions,
  work: (client: Client) => Promise<unknown> = () => Promise.resolve(),
): Promise<void> {
  let message = "";
  try {
    await using client = await connect(pd, options);
    await work(client);
  } catch (error) {
    message = String(error);
  }
  assert.ok(
    QUOTES.some((quote) => message.includes(quote)),
    `the page does not explain: ${message || "no error"}`,
  );
}

const put = (client: Client): Promise<unknown> => client.transaction((txn) => txn.put("a", "1"));

test("the troubleshooting guide covers connect() errors", async () => {
  const httpServer = createServer((_, response) => response.end("hello"));
  await new Promise<void>((resolve) => httpServer.listen(0, "127.0.0.1", resolve));
  const port = (httpServer.address() as AddressInfo).port;
  await assertExplained(`http://127.0.0.1:${port}`, {});
  httpServer.closeAllConnections();
  await new Promise((resolve) => httpServer.close(resolve));
  await assertExplained(`http://${await closedAddress()}`, {});

  await using cluster = await Playground.start({ ports: {} });
  await assertExplained(`http://${cluster.stores()[0]?.address}`, {});
  await assertExplained(`https://${cluster.pdAddresses[0]}`, {});
});

test("the troubleshooting guide covers TLS errors", async () => {
  const ca = createAuthority();
  const tls = { ...ca.issue({ ips: ["127.0.0.1"] }), ca: ca.cert };
  await using cluster = await Playground.start({ ports: { tls } });
  await assertExplained(`http://${cluster.pdAddresses[0]}`, {});
  await assertExplained(`https://${cluster.pdAddresses[0]}`, {});
  await assertExplained(`https://${cluster.pdAddresses[0]}`, { tls: { ca: ca.cert } });
});

test("the troubleshooting guide covers unreachable advertised addresses", () =>
  withGrowingTimeout(400, async (timeoutMs) => {
    await using cluster = await Playground.start({ ports: { advertiseHost: "127.0.0.9" } });
    const address = `http://127.0.0.1:${cluster.pdAddresses[0]?.split(":").at(-1)}`;
    await assertExplained(address, { timeoutMs }, put);
    await assertExplained(address, { timeoutMs }, (client) => client.raw.put("a", "1"));
  }));

test("the troubleshooting guide covers settings that do not match the cluster", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await assertExplained(cluster, { keyspace: "shop" });
  const address = `http://${cluster.pdAddresses[0]}`;
  await assertExplained(address, { apiVersion: 2 }, (client) => client.raw.get("a"));
  await assertExplained(cluster, {}, (client) => client.raw.put("a", "1", { ttlSeconds: 5 }));
  await assertExplained(cluster, {}, async (client) => {
    await put(client);
    await client.raw.get("a");
  });
});

test("the troubleshooting guide covers busy stores, full disks, leaderless regions and lost responses", () =>
  withGrowingTimeout(1_000, async (timeoutMs) => {
    await using cluster = await Playground.start({ stores: 3 });
    await assertExplained(cluster, { timeoutMs }, async (client) => {
      using _regionErrorRule = cluster.faults.add({ method: "KvPrewrite" }, fault.serverIsBusy());
      await put(client);
    });
    await assertExplained(cluster, { timeoutMs }, async (client) => {
      using _diskFullRule = cluster.faults.add({ method: "KvPrewrite" }, fault.diskFull());
      await put(client);
    });
    await assertExplained(cluster, { timeoutMs }, async (client) => {
      await put(client);
      cluster.dropLeader("a");
      await put(client);
    });
    await cluster.transferLeader("a");
    await assertExplained(cluster, { timeoutMs }, async (client) => {
      using _dropRule = cluster.faults.add({ method: "KvPrewrite" }, fault.dropResponse());
      await put(client);
    });
  }));

test("the troubleshooting guide covers lock waits and API misuse", () =>
  withGrowingTimeout(1_000, async (timeoutMs) => {
    await using cluster = await Playground.start();
    await using otherClient = await connect(cluster);
    const lockingTxn = await otherClient.begin({ mode: "pessimistic" });
    await lockingTxn.lock(["a"]);
    const lockWithWait = (waitMs: number) => (client: Client) =>
      client.transaction((txn) => txn.lock(["a"], { waitMs }), { mode: "pessimistic" });
    await assertExplained(cluster, {}, lockWithWait(100));
    await assertExplained(cluster, { timeoutMs }, lockWithWait(Infinity));
    await lockingTxn.rollback();

    await assertExplained(cluster, {}, (client) => client.transaction((txn) => void txn.get("a")));
    await assertExplained(cluster, {}, (client) => client.transaction((txn) => txn.put("a", "")));
    await assertExplained(cluster, {}, async (client) => {
      await client.close();
      await put(client);
    });
  }));
