// SPDX-License-Identifier: Apache-2.0
// Sequences of transactional RPCs with their expected responses.

import { Assertion, AssertionLevel, Op } from "../../gen/kvrpcpb_pb.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import type { Capability } from "./backend.ts";

/** A request and its expected response, as summarized by the suite. */
export type Step = readonly [method: string, body: (run: Run) => object, expected: string];

/** A sequence of requests to one region. */
export interface History {
  readonly title: string;
  readonly needs?: readonly Capability[];
  readonly steps: readonly Step[];
}

/** Builds the keys and timestamps for one replay of a history. */
export interface Run {
  readonly key: (name: string) => Uint8Array;
  /** The timestamp `ms` (under 10 s) after the start of the run. `Infinity` reads the latest version. */
  readonly tsAt: (ms: number) => bigint;
}

const TTL = 3_000n;

/** Builds a Prewrite of puts. Options override fields of the request and its mutations. */
function prewrite(
  keys: readonly string[],
  startMs: number,
  { mutation = {}, ...overrides }: { readonly mutation?: object } & Record<string, unknown> = {},
): (run: Run) => object {
  return ({ key, tsAt }) => ({
    mutations: keys.map((name) => ({
      op: Op.Put,
      key: key(name),
      value: utf8Encode(`${name}!`),
      ...mutation,
    })),
    primaryLock: key(keys[0] ?? ""),
    startVersion: tsAt(startMs),
    lockTtl: TTL,
    txnSize: BigInt(keys.length),
    minCommitTs: tsAt(startMs + 1),
    ...evaluateFields(overrides, { key, tsAt }),
  });
}

/** Builds a no-wait PessimisticLock request. */
function lock(
  keys: readonly string[],
  startMs: number,
  { mutation = {}, ...overrides }: { readonly mutation?: object } & Record<string, unknown> = {},
): (run: Run) => object {
  return ({ key, tsAt }) => ({
    mutations: keys.map((name) => ({ op: Op.PessimisticLock, key: key(name), ...mutation })),
    primaryLock: key(keys[0] ?? ""),
    startVersion: tsAt(startMs),
    forUpdateTs: tsAt(startMs),
    lockTtl: TTL,
    waitTimeout: -1n,
    ...evaluateFields(overrides, { key, tsAt }),
  });
}

/** Evaluates the fields that are functions. */
function evaluateFields(fields: Readonly<Record<string, unknown>>, run: Run): object {
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, typeof value === "function" ? value(run) : value]),
  );
}

function commit(keys: readonly string[], startMs: number, commitMs: number): (run: Run) => object {
  return ({ key, tsAt }) => ({
    keys: keys.map(key),
    startVersion: tsAt(startMs),
    commitVersion: tsAt(commitMs),
  });
}

function flush(
  keys: readonly string[],
  startMs: number,
  generation: bigint,
  mutation: object = {},
): (run: Run) => object {
  return ({ key, tsAt }) => ({
    mutations: keys.map((name) => ({
      op: Op.Put,
      key: key(name),
      value: utf8Encode(`${name}!`),
      ...mutation,
    })),
    primaryKey: key("a"),
    startTs: tsAt(startMs),
    generation,
    lockTtl: TTL,
  });
}

function keysRequest(
  keys: readonly string[],
  startMs: number,
  overrides: Record<string, unknown> = {},
): (run: Run) => object {
  return (run) => ({
    keys: keys.map(run.key),
    startVersion: run.tsAt(startMs),
    ...evaluateFields(overrides, run),
  });
}

function get(name: string, ms: number, context: (run: Run) => object = () => ({})): (run: Run) => object {
  return (run) => ({ key: run.key(name), version: run.tsAt(ms), context: context(run) });
}

function scan(ms: number, overrides: object = {}): (run: Run) => object {
  return ({ key, tsAt }) => ({
    startKey: key("a"),
    endKey: key("m"),
    limit: 10,
    version: tsAt(ms),
    ...overrides,
  });
}

function scanLock(maxMs: number, [start, end] = ["a", "m"], limit = 10): (run: Run) => object {
  return ({ key, tsAt }) => ({
    startKey: key(start ?? ""),
    endKey: key(end ?? ""),
    maxVersion: tsAt(maxMs),
    limit,
  });
}

function status(
  name: string,
  startMs: number,
  { nowMs = 60, callerMs, ...overrides }: { nowMs?: number; callerMs?: number } & Record<string, unknown> =
    {},
): (run: Run) => object {
  return ({ key, tsAt }) => ({
    primaryKey: key(name),
    lockTs: tsAt(startMs),
    callerStartTs: callerMs === undefined ? 0n : tsAt(callerMs),
    currentTs: tsAt(nowMs),
    verifyIsPrimary: true,
    ...overrides,
  });
}

export const HISTORIES: readonly History[] = [
  {
    title: "a prewrite lock blocks reads and writes until the commit",
    steps: [
      ["KvGet", get("a", 10), "nothing"],
      ["KvPrewrite", prewrite(["a"], 10), "done"],
      ["KvPrewrite", prewrite(["a"], 10), "done"],
      ["KvGet", get("a", 20), "locked a 10 put min=11"],
      ["KvGet", get("a", 9), "nothing"],
      ["KvGet", get("a", 20, ({ tsAt }) => ({ resolvedLocks: [tsAt(10)] })), "nothing"],
      ["KvGet", get("a", 20, ({ tsAt }) => ({ committedLocks: [tsAt(10)] })), "a!"],
      [
        "KvBatchGet",
        ({ key, tsAt }) => ({ keys: [key("a"), key("b")], version: tsAt(20) }),
        "[locked a 10 put min=11]",
      ],
      ["KvScan", scan(20), "[locked a 10 put min=11]"],
      ["KvPrewrite", prewrite(["a"], 20), "locked a 10 put min=11"],
      ["KvCommit", commit(["a"], 10, 30), "done"],
      ["KvCommit", commit(["a"], 10, 30), "done"],
      ["KvGet", get("a", 29), "nothing"],
      ["KvGet", get("a", 30), "a!"],
      ["KvPrewrite", prewrite(["a"], 20), "conflict a 20 with 10..30 (1)"],
      ["KvBatchRollback", keysRequest(["a"], 10), "finished"],
      ["KvCommit", commit(["a"], 40, 50), "finished"],
      ["KvCheckTxnStatus", status("a", 10), "committed 30"],
      ["KvCheckSecondaryLocks", keysRequest(["a"], 10), "[] committed 30"],
    ],
  },
  {
    title: "Commit rejects a commitTs below minCommitTs, which readers can push",
    steps: [
      ["KvPrewrite", prewrite(["a"], 10, { minCommitTs: ({ tsAt }: Run) => tsAt(30) }), "done"],
      ["KvCommit", commit(["a"], 10, 20), "too early 20, min 30"],
      ["KvCommit", commit(["a"], 10, 30), "done"],
      ["KvPrewrite", prewrite(["b", "c"], 40), "done"],
      [
        "KvCheckTxnStatus",
        status("b", 40, { nowMs: 60, callerMs: 60 }),
        "alive 3000, pushed: locked b 40 put min=60",
      ],
      ["KvCommit", commit(["b"], 40, 60), "too early 60, min 60"],
      ["KvCommit", commit(["b"], 40, 61), "done"],
      ["KvGet", get("b", 60), "nothing"],
      ["KvGet", get("b", 61), "b!"],
    ],
  },
  {
    title: "a rollback record rejects later prewrites and commits",
    steps: [
      ["KvBatchRollback", keysRequest(["a", "b"], 10), "done"],
      ["KvPrewrite", prewrite(["a"], 10), "finished"],
      ["KvPrewrite", prewrite(["a"], 20), "done"],
      ["KvBatchRollback", keysRequest(["a"], 20), "done"],
      ["KvBatchRollback", keysRequest(["a"], 20), "done"],
      ["KvGet", get("a", 40), "nothing"],
      ["KvCommit", commit(["a"], 20, 30), "finished"],
      ["KvCheckTxnStatus", status("a", 20), "rolled back (0)"],
      [
        "KvTxnHeartBeat",
        ({ key, tsAt }) => ({ primaryLock: key("a"), startVersion: tsAt(20), adviseLockTtl: 5_000n }),
        "finished",
      ],
      [
        "KvCleanup",
        ({ key, tsAt }) => ({ key: key("a"), startVersion: tsAt(50), currentTs: tsAt(60) }),
        "done",
      ],
      ["KvCheckTxnStatus", status("a", 50), "rolled back (0)"],
      ["KvPrewrite", prewrite(["a"], 50), "finished"],
    ],
  },
  {
    title: "CheckTxnStatus and TxnHeartBeat act on the primary lock",
    steps: [
      ["KvCheckTxnStatus", status("a", 10), "not found"],
      ["KvCheckTxnStatus", status("a", 10, { rollbackIfNotExist: true }), "rolled back (2)"],
      ["KvCheckTxnStatus", status("a", 10, { rollbackIfNotExist: true }), "rolled back (0)"],
      ["KvPrewrite", prewrite(["b", "c"], 20), "done"],
      ["KvCheckTxnStatus", status("c", 20), "not the primary: locked c 20 put min=21"],
      [
        "KvTxnHeartBeat",
        ({ key, tsAt }) => ({ primaryLock: key("b"), startVersion: tsAt(20), adviseLockTtl: 5_000n }),
        "alive 5000",
      ],
      [
        "KvTxnHeartBeat",
        ({ key, tsAt }) => ({ primaryLock: key("b"), startVersion: tsAt(20), adviseLockTtl: 4_000n }),
        "alive 5000",
      ],
      [
        "KvCheckTxnStatus",
        status("b", 20, { nowMs: 5_000, callerMs: 60 }),
        "alive 5000, pushed: locked b 20 put min=5000",
      ],
      ["KvCheckTxnStatus", status("b", 20, { nowMs: 5_021 }), "rolled back (1)"],
      ["KvCheckTxnStatus", status("b", 20, { nowMs: 5_021 }), "rolled back (0)"],
      ["KvResolveLock", keysRequest(["c"], 20), "done"],
      ["KvScan", scan(9_000), "[]"],
      ["KvScanLock", scanLock(9_000), "[]"],
    ],
  },
  {
    title: "Prewrite checks inserts and assertions against existing data",
    steps: [
      ["KvPrewrite", prewrite(["a"], 10), "done"],
      ["KvCommit", commit(["a"], 10, 20), "done"],
      ["KvPrewrite", prewrite(["a"], 30, { mutation: { op: Op.Insert } }), "exists a"],
      ["KvPrewrite", prewrite(["a"], 30, { mutation: { op: Op.CheckNotExists } }), "exists a"],
      ["KvPrewrite", prewrite(["c"], 30, { mutation: { op: Op.CheckNotExists } }), "done"],
      ["KvPrewrite", prewrite(["d"], 32, { mutation: { op: Op.Insert } }), "done"],
      ["KvScanLock", scanLock(32), "[d 32 put min=33]"],
      ["KvScanLock", scanLock(31), "[]"],
      ["KvScanLock", scanLock(40, ["e", "m"]), "[]"],
      [
        "KvPrewrite",
        prewrite(["a"], 40, {
          mutation: { assertion: Assertion.NotExist },
          assertionLevel: AssertionLevel.Strict,
        }),
        "asserted a (2), existing 10..20",
      ],
      [
        "KvPrewrite",
        prewrite(["e"], 40, {
          mutation: { assertion: Assertion.Exist },
          assertionLevel: AssertionLevel.Strict,
        }),
        "asserted e (1), existing 0..0",
      ],
      [
        "KvPrewrite",
        prewrite(["a"], 40, {
          mutation: { assertion: Assertion.Exist },
          assertionLevel: AssertionLevel.Strict,
        }),
        "done",
      ],
    ],
  },
  {
    title: "ResolveLock works by key, by region and for several transactions",
    steps: [
      ["KvPrewrite", prewrite(["a", "b"], 10), "done"],
      ["KvPrewrite", prewrite(["c", "d"], 20), "done"],
      ["KvPrewrite", prewrite(["e", "f"], 30), "done"],
      ["KvScanLock", scanLock(100, ["a", "m"], 3), "[a 10 put min=11, b 10 put min=11, c 20 put min=21]"],
      ["KvResolveLock", keysRequest(["a"], 10, { commitVersion: ({ tsAt }: Run) => tsAt(50) }), "done"],
      ["KvScanLock", scanLock(15), "[b 10 put min=11]"],
      ["KvResolveLock", ({ tsAt }) => ({ startVersion: tsAt(10), commitVersion: tsAt(50) }), "done"],
      [
        "KvResolveLock",
        ({ tsAt }) => ({ txnInfos: [{ txn: tsAt(20), status: tsAt(60) }, { txn: tsAt(30), status: 0n }] }),
        "done",
      ],
      ["KvScanLock", scanLock(100), "[]"],
      ["KvScan", scan(100), "[a=a!, b=b!, c=c!, d=d!]"],
      ["KvScan", scan(59), "[a=a!, b=b!]"],
      ["KvScan", scan(100, { limit: 3 }), "[a=a!, b=b!, c=c!]"],
      ["KvResolveLock", keysRequest(["e"], 30), "done"],
    ],
  },
  {
    title: "a lock of type Del blocks reads, but a lock of type Lock does not",
    steps: [
      ["KvPrewrite", prewrite(["a", "b"], 10), "done"],
      ["KvCommit", commit(["a", "b"], 10, 20), "done"],
      [
        "KvPrewrite",
        ({ key, tsAt }) => ({
          mutations: [{ op: Op.Del, key: key("a") }, { op: Op.Lock, key: key("b") }],
          primaryLock: key("a"),
          startVersion: tsAt(30),
          lockTtl: TTL,
          minCommitTs: tsAt(31),
        }),
        "done",
      ],
      ["KvGet", get("b", 40), "b!"],
      ["KvGet", get("a", 40), "locked a 30 delete min=31"],
      ["KvCommit", commit(["a", "b"], 30, 50), "done"],
      ["KvScan", scan(60), "[b=b!]"],
      ["KvScan", scan(49), "[a=a!, b=b!]"],
      ["KvPrewrite", prewrite(["a"], 40), "conflict a 40 with 30..50 (1)"],
      ["KvPrewrite", prewrite(["a"], 60, { mutation: { op: Op.Insert } }), "done"],
    ],
  },
  {
    title: "a committed Lock record conflicts with older transactions",
    steps: [
      ["KvPrewrite", prewrite(["b"], 30, { mutation: { op: Op.Lock } }), "done"],
      ["KvCommit", commit(["b"], 30, 50), "done"],
      ["KvPrewrite", prewrite(["b"], 40), "conflict b 40 with 30..50 (1)"],
      ["KvPessimisticLock", lock(["b"], 40), "conflict b 40 with 30..50 (2)"],
      ["KvGet", get("b", 60), "nothing"],
      ["KvPrewrite", prewrite(["b"], 60), "done"],
    ],
  },
  {
    title:
      "PessimisticLock returns values and detects conflicts, and its locks can be rolled back or prewritten",
    steps: [
      ["KvPrewrite", prewrite(["a"], 10), "done"],
      ["KvCommit", commit(["a"], 10, 20), "done"],
      ["KvPessimisticLock", lock(["a"], 15), "conflict a 15 with 10..20 (2)"],
      [
        "KvPessimisticLock",
        lock(["a", "b"], 15, { forUpdateTs: ({ tsAt }: Run) => tsAt(30), returnValues: true }),
        "[a!, nothing]",
      ],
      [
        "KvPessimisticLock",
        lock(["a"], 15, { forUpdateTs: ({ tsAt }: Run) => tsAt(35), returnValues: true }),
        "[a!]",
      ],
      ["KvPessimisticLock", lock(["a"], 40), "locked a 15 pessimistic for=35"],
      ["KvGet", get("a", 50), "a!"],
      ["KvPrewrite", prewrite(["b"], 50), "locked b 15 pessimistic for=30"],
      ["KVPessimisticRollback", keysRequest(["b"], 15, { forUpdateTs: ({ tsAt }: Run) => tsAt(29) }), "done"],
      ["KvScanLock", scanLock(100), "[a 15 pessimistic for=35, b 15 pessimistic for=30]"],
      ["KVPessimisticRollback", keysRequest(["b"], 15, { forUpdateTs: ({ tsAt }: Run) => tsAt(30) }), "done"],
      ["KvScanLock", scanLock(100), "[a 15 pessimistic for=35]"],
      ["KvCheckTxnStatus", status("a", 15), "alive 3000: locked a 15 pessimistic for=35"],
      [
        "KvPrewrite",
        prewrite(["a", "c"], 15, { forUpdateTs: ({ tsAt }: Run) => tsAt(35), pessimisticActions: [1, 0] }),
        "done",
      ],
      ["KVPessimisticRollback", keysRequest(["a"], 15, { forUpdateTs: ({ tsAt }: Run) => tsAt(90) }), "done"],
      ["KvScanLock", scanLock(100), "[a 15 put for=35 min=16, c 15 put for=35 min=16]"],
      ["KvCommit", commit(["a", "c"], 15, 60), "done"],
      ["KvScan", scan(100), "[a=a!, c=c!]"],
    ],
  },
  {
    title: "pessimistic locks check existence and are rolled back on expiry",
    steps: [
      ["KvPrewrite", prewrite(["a"], 10), "done"],
      ["KvCommit", commit(["a"], 10, 20), "done"],
      ["KvPessimisticLock", lock(["d"], 70, { lockOnlyIfExists: true, returnValues: true }), "[nothing]"],
      ["KvScanLock", scanLock(100), "[]"],
      ["KvPessimisticLock", lock(["a"], 70, { mutation: { assertion: Assertion.NotExist } }), "exists a"],
      ["KvPessimisticLock", lock(["d"], 70, { mutation: { assertion: Assertion.NotExist } }), "done"],
      [
        "KvPessimisticLock",
        lock(["a", "d"], 70, { primaryLock: ({ key }: Run) => key("d"), checkExistence: true }),
        "[exists, nothing]",
      ],
      [
        "KvCheckTxnStatus",
        status("d", 70, { nowMs: 9_000, resolvingPessimisticLock: true, rollbackIfNotExist: true }),
        "rolled back (4)",
      ],
      [
        "KvCheckTxnStatus",
        status("d", 70, { nowMs: 9_000, resolvingPessimisticLock: true, rollbackIfNotExist: true }),
        "rolled back (5)",
      ],
      ["KvCheckTxnStatus", status("d", 70, { nowMs: 9_000, rollbackIfNotExist: true }), "rolled back (2)"],
      ["KvPessimisticLock", lock(["d"], 70, { forUpdateTs: ({ tsAt }: Run) => tsAt(700) }), "finished"],
    ],
  },
  {
    title: "an expired async commit primary is rolled back only with forceSyncCommit",
    steps: [
      ["KvPrewrite", prewrite(["a"], 10, asyncCommit(["b", "c"])), "async"],
      [
        "KvPrewrite",
        prewrite(["b"], 10, { ...asyncCommit(), primaryLock: ({ key }: Run) => key("a") }),
        "async",
      ],
      ["KvCheckTxnStatus", status("a", 10, { nowMs: 9_000 }), "alive 3000: locked a 10 put async of b,c"],
      ["KvCheckSecondaryLocks", keysRequest(["b"], 10), "[b 10 put async] committed 0"],
      ["KvCheckSecondaryLocks", keysRequest(["b", "c"], 10), "[] committed 0"],
      ["KvCheckSecondaryLocks", keysRequest(["b", "c"], 10), "[] committed 0"],
      ["KvCheckTxnStatus", status("a", 10, { nowMs: 9_000, forceSyncCommit: true }), "rolled back (1)"],
      ["KvResolveLock", ({ tsAt }) => ({ startVersion: tsAt(10) }), "done"],
      ["KvScan", scan(100), "[]"],
    ],
  },
  {
    title: "a secondary that CheckSecondaryLocks found missing cannot be prewritten",
    steps: [
      ["KvPrewrite", prewrite(["a"], 10, asyncCommit(["b"])), "async"],
      ["KvCheckSecondaryLocks", keysRequest(["b"], 10), "[] committed 0"],
      [
        "KvPrewrite",
        prewrite(["b"], 10, { ...asyncCommit(), primaryLock: ({ key }: Run) => key("a") }),
        "finished",
      ],
    ],
  },
  {
    title: "flushed puts and deletes are visible only to their transaction",
    steps: [
      ["KvFlush", flush(["a", "b"], 10, 1n), "done"],
      ["KvFlush", flush(["a"], 10, 2n, { op: Op.Del, value: undefined }), "done"],
      [
        "KvBufferBatchGet",
        ({ key, tsAt }) => ({ keys: [key("a"), key("b"), key("c")], version: tsAt(10) }),
        "[a=, b=b!]",
      ],
      ["KvBufferBatchGet", ({ key, tsAt }) => ({ keys: [key("b")], version: tsAt(11) }), "[]"],
      ["KvFlush", flush(["b"], 20, 1n), "locked b 10 put"],
      ["KvGet", get("b", 9), "nothing"],
      ["KvCommit", commit(["a"], 10, 30), "done"],
      ["KvResolveLock", ({ tsAt }) => ({ startVersion: tsAt(10), commitVersion: tsAt(30) }), "done"],
      ["KvScan", scan(40), "[b=b!]"],
      ["KvFlush", flush(["b"], 20, 1n), "conflict b 20 with 10..30 (1)"],
    ],
  },
  {
    title: "MvccGetByKey and MvccGetByStartTs return locks and write records",
    steps: [
      ["MvccGetByKey", ({ key }) => ({ key: key("a") }), "no lock, no writes"],
      ["KvPrewrite", prewrite(["a"], 10), "done"],
      ["KvCommit", commit(["a"], 10, 20), "done"],
      ["KvPrewrite", prewrite(["a"], 30), "done"],
      ["MvccGetByKey", ({ key }) => ({ key: key("a") }), "put 30, writes put 10..20"],
      ["MvccGetByStartTs", ({ tsAt }) => ({ startTs: tsAt(10) }), "a: put 30, writes put 10..20"],
    ],
  },
  {
    title: "1PC and async commit fall back to 2PC if the commitTs would exceed maxCommitTs",
    steps: [
      [
        "KvPrewrite",
        prewrite(["a", "b"], 10, { tryOnePc: true, maxCommitTs: ({ tsAt }: Run) => tsAt(-60_000) }),
        "done",
      ],
      [
        "KvPrewrite",
        prewrite(["c"], 10, { ...asyncCommit([]), maxCommitTs: ({ tsAt }: Run) => tsAt(-60_000) }),
        "done",
      ],
      ["KvScanLock", scanLock(100), "[a 10 put min=11, b 10 put min=11, c 10 put min=11]"],
      [
        "KvPrewrite",
        prewrite(["d", "e"], -20, { tryOnePc: true, maxCommitTs: ({ tsAt }: Run) => tsAt(60_000) }),
        "1pc",
      ],
      ["KvScanLock", scanLock(100, ["d", "m"]), "[]"],
      ["KvGet", get("e", Infinity), "e!"],
      ["KvGet", get("e", -20), "nothing"],
    ],
  },
];

function asyncCommit(secondaries: readonly string[] = []): Record<string, unknown> {
  return {
    useAsyncCommit: true,
    secondaries: ({ key }: Run) => secondaries.map(key),
    maxCommitTs: ({ tsAt }: Run) => tsAt(60_000),
  };
}
