// SPDX-License-Identifier: Apache-2.0
// Client options that tune commits and lock resolution.

import assert from "node:assert/strict";
import {
  type BeginOptions,
  type Client,
  type CommitResult,
  type ConnectOptions,
  type Interceptor,
  physicalMsOf,
} from "../../mod.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";
import {
  crash,
  lockedKeys,
  namesOf,
  resolveAllLocks,
  scanAll,
  snapshotNow,
  untilUnlocked,
  write,
} from "./txn_fixture.ts";

export function txnSettingsSuite(backend: Backend): void {
  contract(
    backend,
    "[CFG-037] commitBatchBytes sets the prewrite batch size and thus whether 1PC applies",
    {},
    async (fixture) => {
      const entries = Object.fromEntries(namesOf(40).map((key) => [key, key.repeat(300)]));
      const rows = [[undefined, 3, "async"], [64 * 1024, 1, "1pc"], [1, 40, "async"]] as const;
      for (const [commitBatchBytes, prewrites, path] of rows) {
        const { client, requestsOf } = await recordingClient(fixture, {
          commitBatchBytes,
          asyncCommitWindowMs: 60_000,
        });
        const result = await commit({ ...fixture, client }, entries);
        assert.deepEqual([requestsOf("KvPrewrite").length, result.path], [prewrites, path]);
        assert.deepEqual(await scanAll(fixture), entries);
      }
    },
  );

  contract(
    backend,
    "[CFG-007] asyncCommitMaxKeys and asyncCommitMaxKeyBytes limit the use of async commit",
    {},
    async (fixture) => {
      const keyBytes = fixture.prefix.length + 4;
      const raisedLimits = { asyncCommitMaxKeys: 300, asyncCommitMaxKeyBytes: 300 * keyBytes };
      const rows = [
        [{}, "2pc"],
        [raisedLimits, "async"],
        [{ ...raisedLimits, asyncCommitMaxKeys: 299 }, "2pc"],
        [{ ...raisedLimits, asyncCommitMaxKeyBytes: 300 * keyBytes - 1 }, "2pc"],
      ] as const;
      for (const [index, [options, path]] of rows.entries()) {
        const client = await fixture.connect({ ...options, asyncCommitWindowMs: 60_000 });
        const entries = Object.fromEntries(namesOf(300).map((key) => [key, `${index}`]));
        assert.equal((await commit({ ...fixture, client }, entries, { commit: "async" })).path, path);
        assert.deepEqual(await scanAll(fixture), entries);
      }
    },
  );

  contract(
    backend,
    "[CFG-007] [TXN-093] [TXN-095] a commit falls back to 2PC if its commitTs would exceed asyncCommitWindowMs",
    {},
    async (fixture) => {
      for (const [asyncCommitWindowMs, path] of [[60_000, "1pc"], [1, "2pc"]] as const) {
        // Before the prewrite arrives, another client reads the key at least 50 ms later, which advances
        // max_ts.
        const advanceMaxTs: Interceptor = async (call, next) => {
          if (call.method !== "KvPrewrite") return await next(call);
          const nowMs = async (): Promise<number> => physicalMsOf(await fixture.client.pd.timestamp());
          const sentAtMs = await nowMs();
          await until(async () => await nowMs() > sentAtMs + 50, "the cluster's time has advanced");
          await (await snapshotNow(fixture)).get("k");
          return await next(call);
        };
        const client = await fixture.connect({ asyncCommitWindowMs, interceptors: [advanceMaxTs] });
        assert.equal((await commit({ ...fixture, client }, { k: path })).path, path);
        assert.deepEqual(await scanAll(fixture), { k: path });
      }
    },
  );

  contract(backend, "[CFG-037] commitBatchBytes sets the size of lock requests", {}, async (fixture) => {
    const { client, requestsOf } = await recordingClient(fixture, { commitBatchBytes: 1 });
    await client.transaction((txn) => txn.sub(fixture.prefix).lock(["a", "b", "c"]), { mode: "pessimistic" });
    assert.equal(requestsOf("KvPessimisticLock").length, 3);
  });

  contract(
    backend,
    "[CFG-037] with any commitBatchBytes, a commit request fits into a Raft entry",
    {},
    async (fixture) => {
      const { client, requestsOf } = await recordingClient(fixture, {
        commitBatchBytes: 1024 * 1024,
        timeoutMs: 120_000,
        attemptTimeoutMs: 30_000,
      });
      const entries = Object.fromEntries(Array.from({ length: 5_200 }, (_, index) => [`${index}`, "v"]));
      await commit({ ...fixture, client }, entries, { commit: "2pc" });
      const sizes = (): number[] =>
        requestsOf<{ keys: unknown[] }>("KvCommit").map(({ keys }) => keys.length);
      await until(() => sizes().reduce((sum, size) => sum + size) >= 5_200, "all keys are committed");
      // Each write record can embed a short value of up to 255 bytes, so the Raft entry is larger than the
      // request.
      assert.ok(Math.max(...sizes()) <= 4_096, `${sizes()}`);
    },
  );

  contract(
    backend,
    "[CFG-007] async commit is skipped if the primary's value plus the secondary keys exceed maxEntryBytes",
    {},
    async (fixture) => {
      const options = {
        asyncCommitMaxKeyBytes: 100_000,
        asyncCommitWindowMs: 60_000,
        maxEntryBytes: 100_000,
      };
      const client = await fixture.connect(options);
      const secondaries = Object.fromEntries(namesOf(40).map((key) => [key.repeat(300), "v"]));
      for (const [valueBytes, path] of [[40_000, "async"], [70_000, "2pc"]] as const) {
        const entries = { a: "v".repeat(valueBytes), ...secondaries };
        assert.equal((await commit({ ...fixture, client }, entries, { commit: "async" })).path, path);
      }
    },
  );

  contract(
    backend,
    "[TXN-082] lock resolution does not commit a transaction whose CheckNotExists mutation failed",
    {},
    async (fixture) => {
      await write(fixture, { z: "1" });
      await untilUnlocked(fixture);
      // Each key is prewritten in a separate request, in order. The client crashes before it can roll back
      // "a".
      const client = { commitBatchBytes: 1, regionConcurrency: 1, asyncCommitWindowMs: 60_000 };
      await crash(fixture, { before: { KvBatchRollback: 0 }, client }, async (client) => {
        const txn = (await client.begin()).sub(fixture.prefix);
        txn.put("a", "1");
        txn.insert("z", "2");
        txn.delete("z");
        await txn.commit();
      });
      assert.deepEqual(await lockedKeys(fixture), ["a"]);
      assert.deepEqual(await scanAll(fixture), { z: "1" });
      await write(fixture, { a: "2" });
    },
  );

  contract(
    backend,
    "[CFG-016] at resolveLockLiteThreshold, ResolveLock covers the whole region",
    {},
    async (baseFixture) => {
      for (const [resolveLockLiteThreshold, remainingLocks] of [[5, ["c", "d"]], [4, []]] as const) {
        const fixture = { ...baseFixture, prefix: `${baseFixture.prefix}${resolveLockLiteThreshold}/` };
        const entries = { a: "1", b: "1", c: "1", d: "1" };
        await crash(
          fixture,
          { before: { KvCommit: 0 } },
          (client) => commit({ ...fixture, client }, entries, { commit: "2pc" }),
        );
        const client = await fixture.connect({ resolveLockLiteThreshold });
        await write({ ...fixture, client }, { b: "2" });
        assert.deepEqual((await lockedKeys(fixture)).filter((key) => key !== "b"), remainingLocks);
        await resolveAllLocks(fixture);
      }
    },
  );
}

/** Connects a client that records the requests that returned no region error. */
async function recordingClient(
  fixture: Fixture,
  options: ConnectOptions,
): Promise<{ client: Client; requestsOf: <T>(method: string) => T[] }> {
  const calls: { method: string; request: unknown }[] = [];
  const client = await fixture.connect({
    ...options,
    interceptors: [async (call, next) => {
      const response = await next(call);
      if ((response as { regionError?: unknown }).regionError === undefined) calls.push(call);
      return response;
    }],
  });
  const requestsOf = <T>(method: string): T[] =>
    calls.filter((call) => call.method === method).map(({ request }) => request as T);
  return { client, requestsOf };
}

/** Waits until earlier commits have released their locks, then commits the entries. */
async function commit(
  fixture: Fixture,
  entries: Readonly<Record<string, string>>,
  options?: BeginOptions,
): Promise<CommitResult> {
  await untilUnlocked(fixture);
  const txn = await fixture.client.begin(options);
  for (const [key, value] of Object.entries(entries)) txn.sub(fixture.prefix).put(key, value);
  return await txn.commit();
}
