// SPDX-License-Identifier: Apache-2.0
// Transactions stay atomic under client crashes, topology changes and lost responses.

import assert from "node:assert/strict";
import { type Client, type InterceptedCall, UndeterminedError } from "../../mod.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract, type FaultName, type Fixture } from "./backend.ts";
import {
  crash,
  entriesOf,
  lockedKeys,
  namesOf,
  resolveAllLocks,
  scanAll,
  snapshotNow,
  splitAt,
  text,
  untilUnlocked,
  withLockTtl,
  write,
} from "./txn_fixture.ts";
import { rejectsKind } from "../helpers/error_kind.ts";

const OLD = { a: "old", n: "old", z: "old" };
const NEW = { a: "new", n: "new", z: "new" };

/** Overwrites all keys. They span three regions, with the primary in the first. */
function rewrite({ prefix }: Fixture, commit: "2pc" | "async" | "1pc"): (client: Client) => Promise<unknown> {
  return (client) =>
    client.transaction((txn) => {
      const view = txn.sub(prefix);
      for (const [key, value] of Object.entries(NEW)) view.put(key, value);
    }, { commit, maxAttempts: 1 });
}

/** The read methods that can encounter an abandoned lock. */
const READERS: Readonly<Record<string, (fixture: Fixture) => Promise<Record<string, string>>>> = {
  "get()": async (fixture) => {
    const snapshot = await snapshotNow(fixture);
    const values: [string, string][] = [];
    for (const key of ["z", "n", "a"]) values.unshift([key, text(await snapshot.get(key)) ?? ""]);
    return Object.fromEntries(values);
  },
  "batchGet()": async (fixture) => entriesOf(await (await snapshotNow(fixture)).batchGet(["a", "n", "z"])),
  "scan()": scanAll,
};

export function txnFaultsSuite(backend: Backend): void {
  for (const [variant, read] of Object.entries(READERS)) {
    contract(
      backend,
      `[TXN-163] [TXN-165] ${variant} sees all or none of a crashed client's transaction`,
      { needs: ["split"] },
      async (fixture) => {
        await splitAt(fixture, "m", "y");
        const cases = [
          { commit: "2pc", before: { KvPrewrite: 1 }, outcome: OLD },
          { commit: "2pc", before: { KvPrewrite: 2 }, outcome: OLD },
          { commit: "2pc", before: { KvCommit: 0 }, outcome: OLD },
          // Once the primary key is committed, the transaction is committed.
          { commit: "2pc", before: { KvCommit: 1 }, outcome: NEW },
          { commit: "2pc", before: { KvCommit: 2 }, outcome: NEW },
          { commit: "async", before: { KvPrewrite: 1 }, outcome: OLD },
          { commit: "async", before: { KvPrewrite: 2 }, outcome: OLD },
          { commit: "async", before: { KvCommit: 0 }, outcome: NEW },
          { commit: "async", before: { KvCommit: 1 }, outcome: NEW },
        ] as const;
        for (const { commit, before, outcome } of cases) {
          await write(fixture, OLD);
          await untilUnlocked(fixture);
          await crash(fixture, { before }, rewrite(fixture, commit));
          assert.notDeepEqual(await lockedKeys(fixture), []);
          assert.deepEqual(await read(fixture), outcome, `${commit}, ${JSON.stringify(before)}`);
          assert.deepEqual(await scanAll(fixture), outcome);
          await resolveAllLocks(fixture);
        }
      },
    );
  }

  contract(
    backend,
    "[TXN-163] a writer resolves a crashed client's locks",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m", "y");
      for (const mode of ["optimistic", "pessimistic"] as const) {
        for (const [before, outcome] of [[{ KvCommit: 0 }, OLD], [{ KvCommit: 1 }, NEW]] as const) {
          await write(fixture, OLD);
          await untilUnlocked(fixture);
          await crash(fixture, { before }, rewrite(fixture, "2pc"));
          await fixture.client.transaction((txn) => txn.sub(fixture.prefix).put("z", mode), { mode });
          assert.deepEqual(await scanAll(fixture), { ...outcome, z: mode });
          await resolveAllLocks(fixture);
        }
      }
    },
  );

  contract(
    backend,
    "[TXN-075] [ORA-006] [TXN-007] a crashed client's locks are not resolved before their TTL expires",
    {},
    async (fixture) => {
      await write(fixture, OLD);
      const earlierTs = await fixture.client.pd.timestamp();
      await crash(fixture, { before: { KvCommit: 0 }, ttlMs: 1_500 }, rewrite(fixture, "2pc"));
      await write(fixture, { a: "later" });
      const expiryTs = earlierTs + (1_500n << 18n);
      assert.ok(
        await fixture.client.pd.timestamp() >> 18n >= expiryTs >> 18n,
        "the lock was removed before it expired",
      );
      assert.deepEqual(await scanAll(fixture), { ...OLD, a: "later" });
    },
  );

  contract(
    backend,
    "[TXN-081] a failed prewrite is rolled back in every region",
    { needs: ["split"] },
    async (fixture) => {
      const names = namesOf(60);
      await splitAt(fixture, ...[10, 20, 30, 40, 50].map((i) => names[i] ?? ""));
      for (const commit of ["2pc", "async"] as const) {
        const txn = await fixture.client.begin({ commit });
        for (const name of names) txn.sub(fixture.prefix).put(name, "loser");
        await write(fixture, { k45: "winner" });
        await rejectsKind(txn.commit(), "write-conflict");
        await untilUnlocked(fixture);
        assert.deepEqual(await scanAll(fixture), { k45: "winner" });
      }
    },
  );

  contract(
    backend,
    "[TXN-015] a transaction commits despite splits and leader transfers between its RPCs",
    { needs: ["split", "leaders"] },
    async (fixture) => {
      const names = namesOf(40);
      const { prefix, control } = fixture;
      await write(fixture, Object.fromEntries(names.map((name) => [name, "0"])));
      let round = 0;
      for (const mode of ["optimistic", "pessimistic"] as const) {
        for (const commit of ["1pc", "async", "2pc"] as const) {
          const keyAt = (i: number): string => `${prefix}${names[i]}`;
          round++;
          let changes = 0;
          const change = async (): Promise<void> => {
            // Use a new split key each time.
            await control.split(keyAt(round * 6 - 2 + changes));
            await control.transferLeader(keyAt(changes * 20));
          };
          const interceptedMethods = new Set<string>();
          const client = await fixture.connect({
            interceptors: [async (call: InterceptedCall, next) => {
              if (TXN_METHODS.has(call.method) && !interceptedMethods.has(call.method)) {
                interceptedMethods.add(call.method);
                await change();
                changes++;
              }
              return await next(call);
            }],
          });
          await using txn = await client.begin({ mode, commit });
          const view = txn.sub(prefix);
          const values = await view.batchGet(names);
          if (mode === "pessimistic") await view.lock(names.slice(0, 30));
          for (const name of names) view.put(name, String(Number(text(values.get(name))) + 1));
          const { path } = await txn.commit();
          assert.equal(path === "1pc", false, "the keys are in several regions");
          await until(() => changes === interceptedMethods.size, "the cluster has changed", 20_000);
          assert.ok(changes >= 2, [...interceptedMethods].join());
          assert.deepEqual(
            await scanAll(fixture),
            Object.fromEntries(names.map((name) => [name, String(round)])),
          );
          await untilUnlocked(fixture);
        }
      }
    },
  );

  contract(
    backend,
    "1PC falls back to 2PC if its region splits",
    { needs: ["split"] },
    async (fixture) => {
      let splits = 0;
      const client = await fixture.connect({
        interceptors: [async (call, next) => {
          if (call.method === "KvPrewrite" && splits++ === 0) {
            await fixture.control.split(`${fixture.prefix}m`);
          }
          return await next(call);
        }],
      });
      await client.warmUp({ ranges: [{ prefix: fixture.prefix }] });
      const txn = await client.begin({ commit: "1pc" });
      for (const key of ["a", "z"]) txn.sub(fixture.prefix).put(key, "1");
      const { path, commitTs } = await txn.commit();
      assert.equal(path, "2pc");
      assert.ok(splits > 1, "the prewrite was not retried");
      const commitSnapshot = (await fixture.client.snapshot({ ts: commitTs })).sub(fixture.prefix);
      assert.deepEqual(entriesOf(await commitSnapshot.scan({}).toArray()), { a: "1", z: "1" });
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "[TXN-015] a transaction survives a merge between read and commit",
    { needs: ["split", "merge"] },
    async (fixture) => {
      for (const commit of ["1pc", "async", "2pc"] as const) {
        await splitAt(fixture, "m");
        await using txn = await fixture.client.begin({ commit });
        const view = txn.sub(fixture.prefix);
        await view.batchGet(["a", "z"]);
        for (const key of ["a", "z"]) view.put(key, commit);
        await fixture.control.merge(`${fixture.prefix}m`);
        await txn.commit();
        assert.deepEqual(await scanAll(fixture), { a: commit, z: commit });
        await untilUnlocked(fixture);
      }
    },
  );

  contract(
    backend,
    "[TXN-002] [TXN-080] close() waits for the commit of secondaries",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m", "y");
      for (const commit of ["2pc", "async"] as const) {
        let commits = 0;
        let close = (): void => {};
        const isClosing = new Promise<void>((resolve) => close = resolve);
        const client = await fixture.connect({
          interceptors: [async (call, next) => {
            // Let the primary's Commit through: it is the commit point of 2PC.
            if (call.method === "KvCommit" && (commit === "async" || commits++ > 0)) {
              await isClosing;
            }
            return await next(call);
          }],
        });
        await rewrite(fixture, commit)(client);
        const closePromise = client.close();
        close();
        await closePromise;
        assert.deepEqual(await lockedKeys(fixture), [], commit);
        await rejectsKind(client.begin(), "closed");
        await rejectsKind(client.transaction(() => {}), "closed");
      }
      assert.deepEqual(await scanAll(fixture), NEW);
    },
  );

  for (const commit of ["2pc", "auto"] as const) {
    contract(
      backend,
      `concurrent bank transfers preserve the total balance in every snapshot (${commit})`,
      { needs: ["split"] },
      (fixture) => transferMoney(fixture, commit),
    );
  }

  for (const variant of ["cut", "cut-executed", "epoch-not-match"] as const satisfies readonly FaultName[]) {
    contract(
      backend,
      `[TXN-077] [TXN-079] a prewrite or commit is retried successfully after the "${variant}" fault`,
      { needs: ["faults", "split"] },
      async (fixture) => {
        await splitAt(fixture, "m", "y");
        const { control, client } = fixture;
        for (const commit of ["2pc", "async", "1pc"] as const) {
          for (
            const [method, skip] of [["KvPrewrite", 0], ["KvPrewrite", 2], ["KvCommit", 0], [
              "KvCommit",
              2,
            ]] as const
          ) {
            await write(fixture, OLD);
            await untilUnlocked(fixture);
            control.fail(method, variant, { times: 1, skip });
            await rewrite(fixture, commit)(client);
            assert.deepEqual(await scanAll(fixture), NEW, `${commit}, ${method}`);
            await untilUnlocked(fixture);
          }
        }
      },
    );
  }

  for (const { commit, method, skip } of UNDETERMINED) {
    contract(
      backend,
      `[TXN-096] an abort during ${method} #${
        skip + 1
      } (${commit}) is undetermined, and resolve() returns the outcome`,
      { needs: ["faults", "split"] },
      async (fixture) => {
        if (commit !== "1pc") await splitAt(fixture, "m", "y");
        await write(fixture, OLD);
        await untilUnlocked(fixture);
        const client = await fixture.connect({ interceptors: [withLockTtl(1)] });
        for (const variant of ["drop-request", "drop-response"] as const) {
          const { control } = fixture;
          control.fail(method, variant, { times: 1, skip });
          const before = control.calls(method);
          const stop = new AbortController();
          const reason = new Error("the caller went away");
          const txn = await client.begin({ commit });
          for (const [key, value] of Object.entries(NEW)) txn.sub(fixture.prefix).put(key, value);
          const commitPromise = rejectsKind(txn.commit({ signal: stop.signal }), "undetermined");
          await until(() => control.calls(method) > before + skip, "the request arrives");
          if (variant === "drop-response") {
            const locks = { "1pc": 0, "async": 3, "2pc": 2 }[commit];
            await until(async () => (await lockedKeys(fixture)).length === locks, "the request is executed");
          }
          stop.abort(reason);
          const error = await commitPromise;
          assert.ok(error instanceof UndeterminedError);
          assert.equal(error.cause, reason);
          assert.equal(error.startTs, txn.startTs);
          assert.equal(text(error.primary), `${fixture.prefix}a`);
          assert.equal(error.retry, "never");
          assert.equal(txn.state, "undetermined");
          const outcome = await error.resolve({ timeoutMs: 20_000 });
          const isApplied = variant === "drop-response";
          assert.equal(outcome.state, isApplied ? "committed" : "rolled-back");
          assert.deepEqual(await scanAll(fixture), isApplied ? NEW : OLD);
          if (outcome.state === "committed") assert.ok(outcome.commitTs > txn.startTs);
          await resolveAllLocks(fixture);
        }
      },
    );
  }

  contract(
    backend,
    "a transaction commits if a store stops during 2PC",
    { needs: ["stores", "split"] },
    async (fixture) => {
      const { control, prefix } = fixture;
      await splitAt(fixture, "m", "y");
      const [id] = control.storeIds();
      assert.ok(id !== undefined);
      for (const method of ["KvPrewrite", "KvCommit"]) {
        let stops = 0;
        const client = await fixture.connect({
          interceptors: [async (call, next) => {
            if (call.method === method && stops++ === 0) await control.stopStore(id);
            return await next(call);
          }],
        });
        await client.transaction((txn) => {
          for (const key of Object.keys(NEW)) txn.sub(prefix).put(key, method);
        }, { commit: "2pc" });
        await control.startStore(id);
        assert.deepEqual(await scanAll(fixture), { a: method, n: method, z: method });
        await untilUnlocked(fixture);
      }
    },
  );
}

const TXN_METHODS: ReadonlySet<string> = new Set([
  "KvBatchGet",
  "KvPessimisticLock",
  "KvPrewrite",
  "KvCommit",
]);

/**
 * For each commit protocol, the request that is the commit point, and how many requests of that method
 * precede it.
 */
const UNDETERMINED = [
  { commit: "1pc", method: "KvPrewrite", skip: 0 },
  { commit: "async", method: "KvPrewrite", skip: 0 },
  { commit: "async", method: "KvPrewrite", skip: 2 },
  { commit: "2pc", method: "KvCommit", skip: 0 },
] as const;

/**
 * Runs optimistic and pessimistic transfers between six accounts in three regions while a reader checks the
 * total.
 */
async function transferMoney(fixture: Fixture, commit: "2pc" | "auto"): Promise<void> {
  const accounts = namesOf(6, "account");
  const total = accounts.length * 100;
  await splitAt(fixture, "account2", "account4");
  await write(fixture, Object.fromEntries(accounts.map((name) => [name, "100"])));
  let isDone = false;
  let reads = 0;
  let runs = 0;
  let transfers = 0;
  const transfer = async (worker: number): Promise<void> => {
    const client = await fixture.connect();
    const mode = worker % 2 === 0 ? "optimistic" : "pessimistic";
    // Continue until at least one conflict has occurred.
    for (let round = 0; round < 6 || (runs === transfers && round < 200); round++) {
      const [from = "", to = ""] = [accounts[(worker + round) % 6], accounts[(worker * 2 + round + 1) % 6]];
      if (from === to) continue;
      transfers++;
      await client.transaction(async (txn) => {
        runs++;
        const view = txn.sub(fixture.prefix);
        const read = async (key: string): Promise<number> =>
          Number(text(await (mode === "optimistic" ? view.get(key) : view.getForUpdate(key))));
        const [fromBalance, toBalance] = [await read(from), await read(to)];
        view.put(from, String(fromBalance - 7));
        view.put(to, String(toBalance + 7));
      }, { mode, commit, maxAttempts: 1_000, timeoutMs: 60_000 });
    }
  };
  const checkTotals = async (): Promise<void> => {
    const client = await fixture.connect();
    while (!isDone) {
      const snapshot = await snapshotNow({ ...fixture, client });
      const values = reads++ % 2 === 0
        ? [...(await snapshot.batchGet(accounts)).values()]
        : (await snapshot.scan({}).toArray()).map(({ value }) => value);
      assert.equal(values.reduce((sum, value) => sum + Number(text(value)), 0), total);
      // Yield to the event loop: in-memory reads would starve the timers.
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  };
  const writers = Promise.all([0, 1, 2, 3].map(transfer)).finally(() => isDone = true);
  await Promise.all([checkTotals(), writers]);
  assert.ok(reads > 0, "no concurrent read ran");
  assert.ok(runs > transfers, "the writers never conflicted");
  await resolveAllLocks(fixture);
}
