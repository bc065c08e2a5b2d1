// SPDX-License-Identifier: Apache-2.0
// One client crashes during a transaction. The other must promptly see all of the transaction or none of it,
// and be able to write its keys. Both clients take both roles.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Interceptor } from "../../mod.ts";
import { goProgram } from "../../tools/native_programs.ts";
import { until } from "../helpers/until.ts";
import { testUnless } from "../helpers/skip.ts";
import { abandon, CRASH_POINTS, type CrashPoint } from "./crash_points.ts";
import { locksOf } from "./our_client.ts";
import { type Pair, startPair } from "./pair.ts";
import { write } from "./scenario.ts";
import { contentOf, errorKindOf, type TxnClientDriver, type ValueMap } from "./txn_client.ts";

/** Far shorter than a wait for a live transaction's lock. */
const ACTION_TIMEOUT_MS = 10_000;
const TIMEOUT_MS = 120_000;
/** Longer than any lock's TTL without heartbeats. */
const EXPIRY_MS = 30_000;

/** An abandoned transaction and the action that will encounter its locks. */
interface AbandonedTxn {
  readonly step: CrashPoint;
  readonly action: ActionName;
  /** Makes the transaction's keys unique. */
  readonly suffix: string;
}

interface RecoveryCase extends AbandonedTxn {
  readonly survivor: TxnClientDriver;
}

/** The surviving client's operations on the locked keys. Reads return the values that they saw. */
const ACTIONS = {
  "get": async ({ survivor, step, suffix }) => {
    const snapshot = survivor.snapshot(await survivor.timestamp());
    const valuesByKey: Record<string, string> = {};
    for (const name of step.names) valuesByKey[name] = await snapshot.get(name + suffix) ?? "";
    return valuesByKey;
  },
  "get in reverse order": async ({ survivor, step, suffix }) => {
    const snapshot = survivor.snapshot(await survivor.timestamp());
    const valuesByKey: Record<string, string> = {};
    for (const name of step.names.toReversed()) valuesByKey[name] = await snapshot.get(name + suffix) ?? "";
    return Object.fromEntries(Object.entries(valuesByKey).sort());
  },
  "batchGet": async ({ survivor, step, suffix }) => {
    const snapshot = survivor.snapshot(await survivor.timestamp());
    return stripSuffix(await snapshot.batchGet(step.names.map((name) => name + suffix)), suffix);
  },
  "scan": async (recoveryCase) => await scanEach(recoveryCase, false),
  "reverse scan": async (recoveryCase) => await scanEach(recoveryCase, true),
  "lock": async ({ survivor, step, suffix }) => {
    const txn = await survivor.begin({ mode: "pessimistic" });
    const valuesByKey = await txn.lock(step.names.map((name) => name + suffix));
    await txn.rollback();
    return stripSuffix(valuesByKey, suffix);
  },
  "insert": async ({ survivor, step, suffix }) => {
    // All keys exist, whether or not the transaction committed.
    const txn = await survivor.begin();
    for (const name of step.names) await txn.insert(name + suffix, "third");
    assert.equal(await errorKindOf(txn.commit()), "key-exists");
    return undefined;
  },
  "write": async ({ survivor, step, suffix }) => {
    const values = Object.fromEntries(step.names.map((name) => [name + suffix, "third"]));
    await write(survivor, values);
    const latestSnapshot = survivor.snapshot(await survivor.timestamp());
    assert.deepEqual(await latestSnapshot.batchGet(Object.keys(values)), values);
    return undefined;
  },
} as const satisfies Record<string, (recoveryCase: RecoveryCase) => Promise<ValueMap | undefined>>;

type ActionName = keyof typeof ACTIONS | "wait";

const CONFIGS = {
  "this client crashes (v1)": { api: "v1", isOurs: true },
  "this client crashes (v2)": { api: "v2", isOurs: true },
  "client-go is killed (v1)": { api: "v1", isOurs: false },
  "client-go is killed (v2)": { api: "v2", isOurs: false },
} as const;

const GC_CHECK_TITLE = "GC resolves all remaining locks";

const program = await goProgram("tests/interop/go");
if (program.state === "absent") {
  testUnless(program.reason)("each client recovers the other's abandoned transactions");
} else {
  const { path } = program;
  for (const [kind, config] of Object.entries(CONFIGS)) {
    // Configurations run sequentially, because each is already highly concurrent.
    let failuresPromise: Promise<ReadonlyMap<string, unknown>> | undefined;
    for (const name of [...CRASH_POINTS.map((step) => step.name), GC_CHECK_TITLE]) {
      test(`${kind}: ${name}`, { timeout: TIMEOUT_MS }, async () => {
        failuresPromise ??= runAll(path, config);
        const failures = await failuresPromise;
        assert.equal(failures.has(name), true, "the crash point was not run");
        const failure = failures.get(name);
        if (failure !== undefined) throw failure;
      });
    }
  }
}

/**
 * Abandons one transaction per crash point and action, then runs the actions. Returns failures by crash
 * point.
 */
async function runAll(
  path: string,
  { api, isOurs }: { readonly api: "v1" | "v2"; readonly isOurs: boolean },
): Promise<ReadonlyMap<string, unknown>> {
  // The pinned client-go has the GC protocol of PD 8.5.
  await using pair = await startPair(path, { api, version: "8.5", splitKeys: ["m", "t"] });
  const actions = [...Object.keys(ACTIONS), "wait"] as ActionName[];
  const abandonedTxns = CRASH_POINTS.flatMap((step) => actions.map((action) => ({ step, action }))).map((
    abandonedTxn,
    i,
  ) => ({
    ...abandonedTxn,
    suffix: `/${String(i).padStart(4, "0")}`,
  }));
  const keys = abandonedTxns.flatMap(({ step, suffix }) => step.names.map((name) => name + suffix));
  await write(pair.ours, Object.fromEntries(keys.map((key) => [key, "old"])));

  await abandonAll(pair, abandonedTxns, isOurs);
  const survivor = isOurs ? pair.go : pair.ours;
  const failures = new Map<string, unknown>(CRASH_POINTS.map(({ name }) => [name, undefined]));
  const recover = async (recoveryCase: RecoveryCase): Promise<void> => {
    const failure = await runAction(pair, recoveryCase).then(() => undefined, (error: unknown) => error);
    if (failure === undefined) return;
    failures.set(
      recoveryCase.step.name,
      new Error(`${recoveryCase.action} by ${survivor.name}`, { cause: failure }),
    );
  };
  // These readers wait concurrently for the TTLs to expire. The TSO jump then expires all other locks.
  const waitingTxns = abandonedTxns.filter(({ step, action }) =>
    action === "wait" && step.begin.mode === "optimistic"
  );
  await Promise.all(waitingTxns.map((abandonedTxn) => recover({ ...abandonedTxn, action: "get", survivor })));
  pair.cluster.jumpTso(EXPIRY_MS);
  for (const action of Object.keys(ACTIONS)) {
    // Concurrent, because each lock request waits a second in the store.
    await Promise.all(
      abandonedTxns.filter((abandonedTxn) => abandonedTxn.action === action).map((abandonedTxn) =>
        recover({ ...abandonedTxn, survivor })
      ),
    );
  }
  failures.set(
    GC_CHECK_TITLE,
    await cleanUp(pair, abandonedTxns).then(() => undefined, (error: unknown) => error),
  );
  return failures;
}

/** Runs all transactions up to their crash points, then crashes the client. */
async function abandonAll(
  pair: Pair,
  abandonedTxns: readonly AbandonedTxn[],
  isOurs: boolean,
): Promise<void> {
  let isCrashed = false;
  // A crashed client sends no cleanup, heartbeat or retry.
  const dropAfterCrash: Interceptor = (call, next) => isCrashed ? pendingUntilAbort(call.signal) : next(call);
  const victim = isOurs ? await pair.connectOurs([dropAfterCrash]) : await pair.startGo();
  const rules = abandonedTxns.map(({ step, suffix }) => {
    return abandon(victim, step, { key: (name) => name + suffix, pair }).rules;
  });
  const expected = abandonedTxns.flatMap(({ step, suffix }) => {
    return Object.entries(step.remainingLocks).map(([name, kind]) => `${name}${suffix} ${kind}`);
  }).sort();
  const listLocks = async (): Promise<string[]> => {
    return (await locksOf(pair.ours)).map(({ key, kind }) => `${key} ${kind}`);
  };
  await until(
    async () => rules.flat().every(({ hits }) => hits > 0) && (await listLocks()).join() === expected.join(),
    "",
    15_000,
  )
    .catch(() => {});
  assert.deepEqual(await listLocks(), expected, "the locks that are left");
  for (const [i, txnRules] of rules.entries()) {
    assert.equal(
      txnRules.every(({ hits }) => hits > 0),
      true,
      `a request was never sent: ${abandonedTxns[i]?.step.name}`,
    );
  }
  isCrashed = true;
  // Await only the client-go subprocess. This client takes long to close, but can no longer send anything.
  const disposePromise = victim[Symbol.asyncDispose]();
  if (!isOurs) await disposePromise;
  pair.cluster.faults.clear();
}

/** Runs one action, then asserts that both clients see the expected outcome. */
async function runAction(pair: Pair, recoveryCase: RecoveryCase): Promise<void> {
  const { step: { names, outcome }, action, suffix } = recoveryCase;
  const run = ACTIONS[action as keyof typeof ACTIONS];
  const expected = Object.fromEntries(names.map((name) => [name, outcome]));
  const values = await withTimeout(run(recoveryCase), ACTION_TIMEOUT_MS);
  if (values !== undefined) assert.deepEqual(values, expected);
  if (action === "write") return;
  for (const client of [pair.ours, pair.go]) {
    const latestSnapshot = client.snapshot(await client.timestamp());
    const after = await withTimeout(
      latestSnapshot.batchGet(names.map((name) => name + suffix)),
      ACTION_TIMEOUT_MS,
    );
    assert.deepEqual(stripSuffix(after, suffix), expected, `what ${client.name} reads afterwards`);
  }
}

/** Runs client-go's GC, which must resolve every remaining lock to the expected outcome. */
async function cleanUp({ go, ours }: Pair, abandonedTxns: readonly AbandonedTxn[]): Promise<void> {
  await go.collectGarbage(await go.timestamp());
  assert.deepEqual(await locksOf(ours), []);
  const expected = abandonedTxns.flatMap(({ step: { names, outcome }, action, suffix }) => {
    return names.map((name) => [name + suffix, action === "write" ? "third" : outcome] as const);
  }).sort(([a], [b]) => a < b ? -1 : 1);
  for (const client of [ours, go]) assert.deepEqual(await contentOf(client), expected, client.name);
}

async function scanEach({ survivor, step, suffix }: RecoveryCase, reverse: boolean): Promise<ValueMap> {
  const snapshot = survivor.snapshot(await survivor.timestamp());
  const valuesByKey: Record<string, string> = {};
  for (const name of step.names) {
    const start = name + suffix;
    for (const [, value] of await snapshot.scan({ start, end: `${start}\0`, reverse })) {
      valuesByKey[name] = value;
    }
  }
  return valuesByKey;
}

function stripSuffix(valuesByKey: ValueMap, suffix: string): ValueMap {
  return Object.fromEntries(
    Object.entries(valuesByKey).map(([key, value]) => [key.replace(suffix, ""), value]),
  );
}

async function withTimeout<T>(work: Promise<T>, timeoutMs: number): Promise<T> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`not within ${timeoutMs} ms`)), timeoutMs);
  });
  try {
    return await Promise.race([work, timeout]);
  } finally {
    clearTimeout(timer);
  }
}

/** Stays pending until the signal aborts. */
function pendingUntilAbort(signal: AbortSignal | undefined): Promise<never> {
  return new Promise((_, reject) => {
    if (signal?.aborted === true) reject(signal.reason);
    signal?.addEventListener("abort", () => reject(signal.reason), { once: true });
  });
}
