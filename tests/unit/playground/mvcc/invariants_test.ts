// SPDX-License-Identifier: Apache-2.0
// Property tests: MVCC invariants hold at every point where a client can crash.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { encodeBytes } from "../../../../src/bytes/memcomparable.ts";
import { commitKeys, resolveKeys, rollbackKeys } from "../../../../src/playground/mvcc/commit.ts";
import { MvccEngine } from "../../../../src/playground/mvcc/engine.ts";
import type { ReadView } from "../../../../src/playground/mvcc/lock_check.ts";
import { MvccError } from "../../../../src/playground/mvcc/mvcc_error.ts";
import type { MvccTxn } from "../../../../src/playground/mvcc/mvcc_txn.ts";
import { prewrite, type PrewriteResult } from "../../../../src/playground/mvcc/prewrite.ts";
import type { CommitKind } from "../../../../src/playground/mvcc/prewrite_key.ts";
import { readKey } from "../../../../src/playground/mvcc/read.ts";
import { makeWrite } from "../../../../src/playground/mvcc/records.ts";
import { checkSecondaryLocks, checkTxnStatus } from "../../../../src/playground/mvcc/txn_status.ts";
import { ColumnFamilies } from "../../../../src/playground/mvcc/column_families.ts";
import { ManualClock } from "../../../../src/testing/manual_clock.ts";
import { bytes, text } from "../../../helpers/gen_client.ts";

const KEYS = ["a", "b", "c", "d"];
const MAX_TS = 0xffff_ffff_ffff_ffffn;
const RUN_OPTIONS = { numRuns: 300 };

type CommitProtocol = "2pc" | "async" | "1pc";

/** A client that crashes after `prewrites` prewrites and `commits` commits. */
interface Plan {
  readonly path: CommitProtocol;
  readonly keys: readonly string[];
  readonly prewrites: number;
  readonly commits: number;
  readonly rollsBack: boolean;
  /** Whether a reader first reads all keys and resolves their locks. */
  readonly readsBefore: boolean;
}

interface Outcome {
  readonly startTs: bigint;
  readonly keys: readonly string[];
  /** The acknowledged commitTs, or undefined if the commit was not acknowledged. */
  readonly commitTs: bigint | undefined;
  readonly isRolledBack: boolean;
}

const PLAN: fc.Arbitrary<Plan> = fc.record({
  path: fc.constantFrom<CommitProtocol>("2pc", "async", "1pc"),
  keys: fc.subarray(KEYS, { minLength: 1 }).chain((keys) =>
    fc.shuffledSubarray(keys, { minLength: keys.length })
  ),
  prewrites: fc.nat(4),
  commits: fc.nat(4),
  rollsBack: fc.boolean(),
  readsBefore: fc.boolean(),
});

/** An MVCC engine, a TSO, and clients that follow the protocol until they crash. */
class Model {
  readonly engine: MvccEngine;
  #ts = 1n << 18n;

  constructor() {
    this.engine = new MvccEngine({
      clock: new ManualClock(),
      nextTs: () => this.nextTs(),
      detector: () => undefined,
    });
  }

  nextTs(): bigint {
    return ++this.#ts;
  }

  run<T>(startTs: bigint, action: (txn: MvccTxn) => T): T | MvccError {
    const txn = this.engine.begin(1n, startTs);
    try {
      const result = action(txn);
      this.engine.apply(1n, txn);
      return result;
    } catch (error) {
      if (error instanceof MvccError) return error;
      throw error;
    }
  }

  client(plan: Plan): Outcome {
    const startTs = this.nextTs();
    if (plan.readsBefore) this.readAll(this.nextTs());
    const { keys } = plan;
    const unacknowledged: Outcome = { startTs, keys, commitTs: undefined, isRolledBack: false };
    if (plan.path === "1pc") {
      const result = this.#prewrite(plan, keys, startTs);
      if (result instanceof MvccError || result.locks.length > 0) return unacknowledged;
      return { ...unacknowledged, commitTs: result.onePcCommitTs === 0n ? undefined : result.onePcCommitTs };
    }
    const prewriteCount = Math.min(plan.prewrites, keys.length);
    let minCommitTs = 0n;
    for (const key of keys.slice(0, prewriteCount)) {
      const result = this.#prewrite(plan, [key], startTs);
      if (result instanceof MvccError || result.locks.length > 0) {
        return this.#abandon(plan, startTs, unacknowledged);
      }
      if (result.minCommitTs > minCommitTs) ({ minCommitTs } = result);
    }
    if (prewriteCount < keys.length) return this.#abandon(plan, startTs, unacknowledged);
    // An async commit is durable once all prewrites succeed.
    const commitTs = plan.path === "async" ? minCommitTs : this.nextTs();
    let isCommitted = plan.path === "async";
    for (const key of keys.slice(0, plan.commits)) {
      const result = this.run(startTs, (txn) => commitKeys(txn, [encoded(key)], commitTs, undefined));
      if (result instanceof MvccError) break;
      isCommitted = true;
    }
    return { ...unacknowledged, commitTs: isCommitted ? commitTs : undefined };
  }

  #abandon({ rollsBack, keys }: Plan, startTs: bigint, unacknowledged: Outcome): Outcome {
    if (!rollsBack) return unacknowledged;
    const result = this.run(startTs, (txn) => rollbackKeys(txn, keys.map(encoded)));
    return { ...unacknowledged, isRolledBack: !(result instanceof MvccError) };
  }

  #prewrite(plan: Plan, keys: readonly string[], startTs: bigint): PrewriteResult | MvccError {
    const [primary = ""] = plan.keys;
    const commit: CommitKind = plan.path === "2pc" ? { kind: "2pc" } : { kind: plan.path, maxCommitTs: 0n };
    return this.run(startTs, (txn) =>
      prewrite(txn, {
        props: {
          startTs,
          mode: { kind: "optimistic", skipsConstraintCheck: false },
          commit,
          primary: bytes(primary),
          txnSize: 1n,
          lockTtlMs: 1n,
          minCommitTs: startTs + 1n,
          isRetry: false,
          assertionLevel: "off",
          txnSource: 0n,
        },
        mutations: keys.map((key) => ({
          op: "put",
          key: encoded(key),
          value: bytes(String(startTs)),
          assertion: "none",
          action: "skip",
        })),
        secondaries: plan.path === "async" ? plan.keys.slice(1).map((key) => bytes(key)) : undefined,
      }));
  }

  /** Reads every key at `ts`, resolving locks. Each value is its writer's startTs. */
  readAll(ts: bigint): Map<string, string> {
    this.engine.raiseMaxTs(1n, ts);
    return new Map(KEYS.map((key) => [key, this.#read(key, ts)]));
  }

  #read(key: string, ts: bigint): string {
    const view: ReadView = { ts, isolation: "snapshot", bypassLocks: new Set(), accessLocks: new Set() };
    for (let attempt = 0; attempt < 10; attempt++) {
      const record = this.run(ts, () => readKey(this.engine.cfs, encoded(key), view)?.value);
      if (!(record instanceof MvccError)) return record === undefined ? "" : text(record);
      if (record.inner.kind !== "locked") throw record;
      const { lockVersion = 0n, primaryLock = bytes("") } = record.inner.lock;
      this.resolve(key, lockVersion, text(primaryLock));
    }
    throw new Error(`cannot read ${key} at ${ts}`);
  }

  /** Resolves a lock as a client does after its TTL expires. */
  resolve(key: string, startTs: bigint, primary: string): void {
    const checkStatus = (forcesSyncCommit: boolean) =>
      this.run(startTs, (txn) =>
        checkTxnStatus(txn, encoded(primary), {
          callerStartTs: 0n,
          currentTs: MAX_TS,
          rollsBackIfMissing: true,
          forcesSyncCommit,
          isResolvingPessimisticLock: false,
          verifiesPrimary: true,
        }));
    let status = checkStatus(false);
    if (status instanceof MvccError) throw status;
    let commitTs = status.kind === "committed" ? status.commitTs : 0n;
    if (status.kind === "alive") {
      const { secondaries, minCommitTs } = status.lock;
      const secondaryKeys = secondaries.map((other) => text(other));
      const secondaryStatus = this.run(
        startTs,
        (txn) => checkSecondaryLocks(txn, secondaryKeys.map(encoded)),
      );
      if (secondaryStatus instanceof MvccError) throw secondaryStatus;
      if (
        secondaryStatus.kind === "locked" &&
        secondaryStatus.locks.some(({ useAsyncCommit }) => useAsyncCommit !== true)
      ) {
        status = checkStatus(true);
        commitTs = 0n;
      } else if (secondaryStatus.kind === "locked") {
        commitTs = secondaryStatus.locks.reduce(
          (max, { minCommitTs: ts = 0n }) => (ts > max ? ts : max),
          minCommitTs,
        );
      } else {
        commitTs = secondaryStatus.kind === "committed" ? secondaryStatus.commitTs : 0n;
      }
      this.run(startTs, (txn) => resolveKeys(txn, [primary, ...secondaryKeys].map(encoded), commitTs));
    }
    const result = this.run(startTs, (txn) => resolveKeys(txn, [encoded(key)], commitTs));
    if (result instanceof MvccError) throw result;
  }
}

function encoded(key: string): Uint8Array {
  return encodeBytes(bytes(key));
}

function runPlans(plans: readonly Plan[]): { readonly model: Model; readonly outcomes: readonly Outcome[] } {
  const model = new Model();
  return { model, outcomes: plans.map((plan) => model.client(plan)) };
}

const PLANS = fc.array(PLAN, { minLength: 1, maxLength: 8 });

test("[TXN-165] a transaction is atomic regardless of when its client crashes", async () => {
  await fc.assert(
    fc.property(PLANS, fc.nat(100), (plans, tsOffset) => {
      const { model, outcomes } = runPlans(plans);
      for (const ts of [model.nextTs(), model.nextTs() - BigInt(tsOffset)]) {
        model.readAll(ts);
        const commitsPerTxn = outcomes.map(({ startTs, keys }) => commitsOf(model, startTs, keys));
        for (const commits of commitsPerTxn) assert.ok(new Set(commits).size <= 1, `torn: ${commits.join()}`);
      }
    }),
    RUN_OPTIONS,
  );
});

/**
 * Returns the transaction's commitTs on each key, or 0 if it did not commit there. Keys that it still locks
 * are omitted.
 */
function commitsOf(model: Model, startTs: bigint, keys: readonly string[]): bigint[] {
  return keys.flatMap((key) => {
    const { cfs } = model.engine;
    const record = cfs.versions(encoded(key)).find(({ write }) =>
      write.kind !== "rollback" && write.startTs === startTs
    );
    if (record !== undefined) return [record.commitTs];
    const lock = cfs.lock(encoded(key));
    return lock !== undefined && "startTs" in lock && lock.startTs === startTs ? [] : [0n];
  });
}

test("[TXN-094] an acknowledged commit is durable and keeps its commitTs", async () => {
  await fc.assert(
    fc.property(PLANS, (plans) => {
      const { model, outcomes } = runPlans(plans);
      model.readAll(model.nextTs());
      for (const { startTs, keys, commitTs } of outcomes) {
        if (commitTs === undefined) continue;
        for (const key of keys) assert.deepEqual(commitsOf(model, startTs, [key]), [commitTs]);
      }
    }),
    RUN_OPTIONS,
  );
});

test("a rolled-back transaction never commits", async () => {
  await fc.assert(
    fc.property(PLANS, (plans) => {
      const { model, outcomes } = runPlans(plans);
      for (const { startTs, keys, isRolledBack } of outcomes) {
        if (!isRolledBack) continue;
        for (const key of keys) {
          const lateCommit = model.run(
            startTs,
            (txn) => commitKeys(txn, [encoded(key)], model.nextTs(), undefined),
          );
          assert.ok(lateCommit instanceof MvccError);
        }
        model.readAll(model.nextTs());
        assert.ok(commitsOf(model, startTs, keys).every((commitTs) => commitTs === 0n));
      }
    }),
    RUN_OPTIONS,
  );
});

test("[TXN-094] snapshot reads are repeatable", async () => {
  await fc.assert(
    fc.property(PLANS, PLANS, (before, after) => {
      const model = new Model();
      for (const plan of before) model.client(plan);
      const ts = model.nextTs();
      const first = model.readAll(ts);
      for (const plan of after) model.client(plan);
      model.readAll(model.nextTs());
      assert.deepEqual(model.readAll(ts), first);
    }),
    RUN_OPTIONS,
  );
});

test("[TXN-095] 1PC commits all keys atomically and leaves no locks", async () => {
  await fc.assert(
    fc.property(PLANS, (plans) => {
      const { model, outcomes } = runPlans(plans.map((plan) => ({ ...plan, path: "1pc" })));
      for (const { startTs, keys, commitTs } of outcomes) {
        assert.deepEqual(new Set(commitsOf(model, startTs, keys)), new Set([commitTs ?? 0n]));
      }
      assert.equal(model.engine.cfs.locks.size, 0);
    }),
    RUN_OPTIONS,
  );
});

test("version lookups match a sorted list model under writes and deletes", async () => {
  const change = fc.record({ ts: fc.bigInt(0n, 20n), isDeletion: fc.boolean() });
  await fc.assert(fc.property(fc.array(change), fc.bigInt(0n, 21n), (changes, ts) => {
    const tables = new ColumnFamilies();
    const model = new Set<bigint>();
    const key = encoded("k");
    for (const { ts: commitTs, isDeletion } of changes) {
      const write = isDeletion ? undefined : makeWrite({ kind: "put", startTs: commitTs });
      tables.apply([{ column: "write", key, commitTs, write }]);
      if (isDeletion) model.delete(commitTs);
      else model.add(commitTs);
    }
    const sorted = [...model].sort((a, b) => (a < b ? -1 : 1));
    assert.deepEqual(tables.versions(key).map(({ commitTs }) => commitTs), sorted);
    assert.equal(tables.seek(key, ts)?.commitTs, sorted.filter((version) => version <= ts).at(-1));
    assert.equal(tables.hasVersionsIn({ start: key, end: encoded("l") }), sorted.length > 0);
  }));
});
