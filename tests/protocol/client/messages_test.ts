// SPDX-License-Identifier: Apache-2.0
// The most common errors and log lines state the condition first, then its cause.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

function withLog(
  body: (fixture: VirtualCluster & { log: readonly string[] }) => Promise<void>,
): Promise<void> {
  const log: string[] = [];
  const write = (line: string): number => log.push(line);
  const logger = { debug: write, info: write, warn: write, error: write };
  return withVirtualCluster((fixture) => body({ ...fixture, log }), { stores: 1 }, { logger });
}

test("a write conflict error includes both timestamps and redacts the key", () =>
  withLog(async ({ client }) => {
    const conflictingTxn = await client.begin();
    await conflictingTxn.get("a");
    await client.transaction((txn) => txn.put("a", "1"));
    conflictingTxn.put("a", "2");
    await assert.rejects(conflictingTxn.commit(), {
      kind: "write-conflict",
      message: new RegExp(
        `^Write conflict on key <redacted> \\(1 byte\\): startTs ${conflictingTxn.startTs}, conflicting commitTs \\d+ `,
      ),
    });
  }));

test("a deadlock error includes the other transaction's startTs", () =>
  withLog(async ({ client }) => {
    const first = await client.begin({ mode: "pessimistic" });
    const second = await client.begin({ mode: "pessimistic" });
    await first.getForUpdate("a");
    await second.getForUpdate("b");
    const blockedLock = first.getForUpdate("b");
    await assert.rejects(second.getForUpdate("a"), {
      kind: "deadlock",
      message: `Deadlock with transaction ${first.startTs} while locking key <redacted> (1 byte)`,
    });
    await second.rollback();
    await blockedLock;
    await first.rollback();
  }));

test("the error message and the log include the ID of an unreachable store", () =>
  withLog(async ({ cluster, client, log }) => {
    await client.raw.get("a");
    const id = cluster.regionOf("a").leader?.storeId ?? 0n;
    await cluster.stopStore(id);
    await assert.rejects(client.raw.get("a"), {
      message: new RegExp(`^raw\\.get timed out after \\d+ retries: store ${id} is unreachable`),
    });
    assert.match(log.join("\n"), new RegExp(`^tikv: store ${id} is unreachable at \\S+$`, "m"));
  }));

test('a scan at "latest" fails because it needs a fixed timestamp', () =>
  withLog(async ({ client }) => {
    const snapshot = await client.snapshot({ ts: "latest" });
    await assert.rejects(async () => await snapshot.scan({}).toArray(), {
      kind: "misuse",
      message: 'Cannot scan at "latest": a consistent result needs a fixed timestamp',
    });
  }));
