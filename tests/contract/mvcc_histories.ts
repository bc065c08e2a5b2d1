// SPDX-License-Identifier: Apache-2.0
// Sequences of transactional RPCs with their expected responses.

import { Assertion, AssertionLevel, Op } from "../../gen/kvrpcpb_pb.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import type { Capability } from "./backend.ts";

/** A request and its expected response, as summarized by the suite. */
export type Step = readonly [method: string, body: (run: Run) => object, expected: string];

/** A sequence of requests to one region. */
export interface History {
  readonly what: string;
  readonly needs?: readonly Capability[];
  readonly steps: readonly Step[];
}

/** Builds the keys and timestamps for one replay of a history. */
export interface Run {
  readonly key: (name: string) => Uint8Array;
  /** The timestamp `ms` (under 10 s) after the start of the run. `Infinity` reads the latest version. */
  readonly at: (ms: number) => bigint;
}

const TTL = 3_000n;

/** Builds a Prewrite of puts. Options override fields of the request and its mutations. */
function prewrite(
  keys: readonly string[],
  startMs: number,
  { mutation = {}, ...more }: { readonly mutation?: object } & Record<string, unknown> = {},
): (run: Run) => object {
  return ({ key, at }) => ({
    mutations: keys.map((name) => ({
      op: Op.Put,
      key: key(name),
      value: utf8Encode(`${name}!`),
      ...mutation,
    })),
    primaryLock: key(keys[0] ?? ""),
    startVersion: at(startMs),
    lockTtl: TTL,
    txnSize: BigInt(keys.length),
    minCommitTs: at(startMs + 1),
    ...resolved(more, { key, at }),
  });
}

/** Builds a no-wait PessimisticLock request. */
function lock(
  keys: readonly string[],
  startMs: number,
  { mutation = {}, ...more }: { readonly mutation?: object } & Record<string, unknown> = {},
): (run: Run) => object {
  return ({ key, at }) => ({
    mutations: keys.map((name) => ({ op: Op.PessimisticLock, key: key(name), ...mutation })),
    primaryLock: key(keys[0] ?? ""),
    startVersion: at(startMs),
    forUpdateTs: at(startMs),
    lockTtl: TTL,
    waitTimeout: -1n,
    ...resolved(more, { key, at }),
  });
}

/** Evaluates the fields that are functions. */
function resolved(fields: Readonly<Record<string, unknown>>, run: Run): object {
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, typeof value === "function" ? value(run) : value]),
  );
}

function commit(keys: readonly string[], startMs: number, commitMs: number): (run: Run) => object {
  return ({ key, at }) => ({ keys: keys.map(key), startVersion: at(startMs), commitVersion: at(commitMs) });
}

function flush(
  keys: readonly string[],
  startMs: number,
  generation: bigint,
  mutation: object = {},
): (run: Run) => object {
  return ({ key, at }) => ({
    mutations: keys.map((name) => ({
      op: Op.Put,
      key: key(name),
      value: utf8Encode(`${name}!`),
      ...mutation,
    })),
    primaryKey: key("a"),
    startTs: at(startMs),
    generation,
    lockTtl: TTL,
  });
}

function ofKeys(
  keys: readonly string[],
  startMs: number,
  more: Record<string, unknown> = {},
): (run: Run) => object {
  return (run) => ({
    keys: keys.map(run.key),
    startVersion: run.at(startMs),
    ...resolved(more, run),
  });
}

function get(name: string, ms: number, context: (run: Run) => object = () => ({})): (run: Run) => object {
  return (run) => ({ key: run.key(name), version: run.at(ms), context: context(run) });
}

function scan(ms: number, more: object = {}): (run: Run) => object {
  return ({ key, at }) => ({ startKey: key("a"), endKey: key("m"), limit: 10, version: at(ms), ...more });
}

function scanLock(maxMs: number, [start, end] = ["a", "m"], limit = 10): (run: Run) => object {
  return ({ key, at }) => ({
    startKey: key(start ?? ""),
    endKey: key(end ?? ""),
    maxVersion: at(maxMs),
    limit,
  });
}

function status(
  name: string,
  startMs: number,
  { nowMs = 60, callerMs, ...more }: { nowMs?: number; callerMs?: number } & Record<string, unknown> = {},
): (run: Run) => object {
  return ({ key, at }) => ({
    primaryKey: key(name),
    lockTs: at(startMs),
    callerStartTs: callerMs === undefined ? 0n : at(callerMs),
    currentTs: at(nowMs),
    verifyIsPrimary: true,
    ...more,
  });
}

export const HISTORIES: readonly History[] = [
  {
    what: "a prewrite lock blocks reads and writes until the commit",
    steps: [
      ["KvGet", get("a", 10), "nothing"],
      ["KvPrewrite", prewrite(["a"], 10), "done"],
      ["KvPrewrite", prewrite(["a"], 10), "done"],
      ["KvGet", get("a", 20), "locked a 10 put min=11"],
      ["KvGet", get("a", 9), "nothing"],
      ["KvGet", get("a", 20, ({ at }) => ({ resolvedLocks: [at(10)] })), "nothing"],
      ["KvGet", get("a", 20, ({ at }) => ({ committedLocks: [at(10)] })), "a!"],
      [
        "KvBatchGet",
        ({ key, at }) => ({ keys: [key("a"), key("b")], version: at(20) }),
        "[locked a 10 put min=11]",
      ],
      ["KvScan", scan(20), "[locked a 10 put min=11]"],
      ["KvPrewrite", prewrite(["a"], 20), "locked a 10 put min=11"],
      ["KvCommit", commit(["a"], 10, 30), "done"],
      ["KvCommit", commit(["a"], 10, 30), "done"],
      ["KvGet", get("a", 29), "nothing"],
      ["KvGet", get("a", 30), "a!"],
      ["KvPrewrite", prewrite(["a"], 20), "conflict a 20 with 10..30 (1)"],
      ["KvBatchRollback", ofKeys(["a"], 10), "finished"],
      ["KvCommit", commit(["a"], 40, 50), "finished"],
      ["KvCheckTxnStatus", status("a", 10), "committed 30"],
      ["KvCheckSecondaryLocks", ofKeys(["a"], 10), "[] committed 30"],
    ],
  },
  {
    what: "Commit rejects a commitTs below minCommitTs, which readers can push",
    steps: [
      ["KvPrewrite", prewrite(["a"], 10, { minCommitTs: ({ at }: Run) => at(30) }), "done"],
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
    what: "a rollback record rejects later prewrites and commits",
    steps: [
      ["KvBatchRollback", ofKeys(["a", "b"], 10), "done"],
      ["KvPrewrite", prewrite(["a"], 10), "finished"],
      ["KvPrewrite", prewrite(["a"], 20), "done"],
      ["KvBatchRollback", ofKeys(["a"], 20), "done"],
      ["KvBatchRollback", ofKeys(["a"], 20), "done"],
      ["KvGet", get("a", 40), "nothing"],
      ["KvCommit", commit(["a"], 20, 30), "finished"],
      ["KvCheckTxnStatus", status("a", 20), "rolled back (0)"],
      [
        "KvTxnHeartBeat",
        ({ key, at }) => ({ primaryLock: key("a"), startVersion: at(20), adviseLockTtl: 5_000n }),
        "finished",
      ],
      ["KvCleanup", ({ key, at }) => ({ key: key("a"), startVersion: at(50), currentTs: at(60) }), "done"],
      ["KvCheckTxnStatus", status("a", 50), "rolled back (0)"],
      ["KvPrewrite", prewrite(["a"], 50), "finished"],
    ],
  },
  {
    what: "CheckTxnStatus and TxnHeartBeat act on the primary lock",
    steps: [
      ["KvCheckTxnStatus", status("a", 10), "not found"],
      ["KvCheckTxnStatus", status("a", 10, { rollbackIfNotExist: true }), "rolled back (2)"],
      ["KvCheckTxnStatus", status("a", 10, { rollbackIfNotExist: true }), "rolled back (0)"],
      ["KvPrewrite", prewrite(["b", "c"], 20), "done"],
      ["KvCheckTxnStatus", status("c", 20), "not the primary: locked c 20 put min=21"],
      [
        "KvTxnHeartBeat",
        ({ key, at }) => ({ primaryLock: key("b"), startVersion: at(20), adviseLockTtl: 5_000n }),
        "alive 5000",
      ],
      [
        "KvTxnHeartBeat",
        ({ key, at }) => ({ primaryLock: key("b"), startVersion: at(20), adviseLockTtl: 4_000n }),
        "alive 5000",
      ],
      [
        "KvCheckTxnStatus",
        status("b", 20, { nowMs: 5_000, callerMs: 60 }),
        "alive 5000, pushed: locked b 20 put min=5000",
      ],
      ["KvCheckTxnStatus", status("b", 20, { nowMs: 5_021 }), "rolled back (1)"],
      ["KvCheckTxnStatus", status("b", 20, { nowMs: 5_021 }), "rolled back (0)"],
      ["KvResolveLock", ofKeys(["c"], 20), "done"],
      ["KvScan", scan(9_000), "[]"],
      ["KvScanLock", scanLock(9_000), "[]"],
    ],
  },
  {
    what: "Prewrite checks inserts and assertions against existing data",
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
    what: "ResolveLock works by key, by region and for several transactions",
    steps: [
      ["KvPrewrite", prewrite(["a", "b"], 10), "done"],
      ["KvPrewrite", prewrite(["c", "d"], 20), "done"],
      ["KvPrewrite", prewrite(["e", "f"], 30), "done"],
      ["KvScanLock", scanLock(100, ["a", "m"], 3), "[a 10 put min=11, b 10 put min=11, c 20 put min=21]"],
      ["KvResolveLock", ofKeys(["a"], 10, { commitVersion: ({ at }: Run) => at(50) }), "done"],
      ["KvScanLock", scanLock(15), "[b 10 put min=11]"],
      ["KvResolveLock", ({ at }) => ({ startVersion: at(10), commitVersion: at(50) }), "done"],
      [
        "KvResolveLock",
        ({ at }) => ({ txnInfos: [{ txn: at(20), status: at(60) }, { txn: at(30), status: 0n }] }),
        "done",
      ],
      ["KvScanLock", scanLock(100), "[]"],
      ["KvScan", scan(100), "[a=a!, b=b!, c=c!, d=d!]"],
      ["KvScan", scan(59), "[a=a!, b=b!]"],
      ["KvScan", scan(100, { limit: 3 }), "[a=a!, b=b!, c=c!]"],
      ["KvResolveLock", ofKeys(["e"], 30), "done"],
    ],
  },
  {
    what: "a lock of type Del blocks reads, but a lock of type Lock does not",
    steps: [
      ["KvPrewrite", prewrite(["a", "b"], 10), "done"],
      ["KvCommit", commit(["a", "b"], 10, 20), "done"],
      [
        "KvPrewrite",
        ({ key, at }) => ({
          mutations: [{ op: Op.Del, key: key("a") }, { op: Op.Lock, key: key("b") }],
          primaryLock: key("a"),
          startVersion: at(30),
          lockTtl: TTL,
          minCommitTs: at(31),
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
    what: "a committed Lock record conflicts with older transactions",
    needs: ["lock-records"],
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
    what:
      "PessimisticLock returns values and detects conflicts, and its locks can be rolled back or prewritten",
    steps: [
      ["KvPrewrite", prewrite(["a"], 10), "done"],
      ["KvCommit", commit(["a"], 10, 20), "done"],
      ["KvPessimisticLock", lock(["a"], 15), "conflict a 15 with 10..20 (2)"],
      [
        "KvPessimisticLock",
        lock(["a", "b"], 15, { forUpdateTs: ({ at }: Run) => at(30), returnValues: true }),
        "[a!, nothing]",
      ],
      [
        "KvPessimisticLock",
        lock(["a"], 15, { forUpdateTs: ({ at }: Run) => at(35), returnValues: true }),
        "[a!]",
      ],
      ["KvPessimisticLock", lock(["a"], 40), "locked a 15 pessimistic for=35"],
      ["KvGet", get("a", 50), "a!"],
      ["KvPrewrite", prewrite(["b"], 50), "locked b 15 pessimistic for=30"],
      ["KVPessimisticRollback", ofKeys(["b"], 15, { forUpdateTs: ({ at }: Run) => at(29) }), "done"],
      ["KvScanLock", scanLock(100), "[a 15 pessimistic for=35, b 15 pessimistic for=30]"],
      ["KVPessimisticRollback", ofKeys(["b"], 15, { forUpdateTs: ({ at }: Run) => at(30) }), "done"],
      ["KvScanLock", scanLock(100), "[a 15 pessimistic for=35]"],
      ["KvCheckTxnStatus", status("a", 15), "alive 3000: locked a 15 pessimistic for=35"],
      [
        "KvPrewrite",
        prewrite(["a", "c"], 15, { forUpdateTs: ({ at }: Run) => at(35), pessimisticActions: [1, 0] }),
        "done",
      ],
      ["KVPessimisticRollback", ofKeys(["a"], 15, { forUpdateTs: ({ at }: Run) => at(90) }), "done"],
      ["KvScanLock", scanLock(100), "[a 15 put for=35 min=16, c 15 put for=35 min=16]"],
      ["KvCommit", commit(["a", "c"], 15, 60), "done"],
      ["KvScan", scan(100), "[a=a!, c=c!]"],
    ],
  },
  {
    what: "pessimistic locks check existence and are rolled back on expiry",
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
      ["KvPessimisticLock", lock(["d"], 70, { forUpdateTs: ({ at }: Run) => at(700) }), "finished"],
    ],
  },
  {
    what: "an expired async commit primary is rolled back only with forceSyncCommit",
    steps: [
      ["KvPrewrite", prewrite(["a"], 10, asyncCommit(["b", "c"])), "async"],
      [
        "KvPrewrite",
        prewrite(["b"], 10, { ...asyncCommit(), primaryLock: ({ key }: Run) => key("a") }),
        "async",
      ],
      ["KvCheckTxnStatus", status("a", 10, { nowMs: 9_000 }), "alive 3000: locked a 10 put async of b,c"],
      ["KvCheckSecondaryLocks", ofKeys(["b"], 10), "[b 10 put async] committed 0"],
      ["KvCheckSecondaryLocks", ofKeys(["b", "c"], 10), "[] committed 0"],
      ["KvCheckSecondaryLocks", ofKeys(["b", "c"], 10), "[] committed 0"],
      ["KvCheckTxnStatus", status("a", 10, { nowMs: 9_000, forceSyncCommit: true }), "rolled back (1)"],
      ["KvResolveLock", ({ at }) => ({ startVersion: at(10) }), "done"],
      ["KvScan", scan(100), "[]"],
    ],
  },
  {
    what: "a secondary that CheckSecondaryLocks found missing cannot be prewritten",
    needs: ["secondary-checks"],
    steps: [
      ["KvPrewrite", prewrite(["a"], 10, asyncCommit(["b"])), "async"],
      ["KvCheckSecondaryLocks", ofKeys(["b"], 10), "[] committed 0"],
      [
        "KvPrewrite",
        prewrite(["b"], 10, { ...asyncCommit(), primaryLock: ({ key }: Run) => key("a") }),
        "finished",
      ],
    ],
  },
  {
    what: "flushed puts and deletes are visible only to their transaction",
    steps: [
      ["KvFlush", flush(["a", "b"], 10, 1n), "done"],
      ["KvFlush", flush(["a"], 10, 2n, { op: Op.Del, value: undefined }), "done"],
      [
        "KvBufferBatchGet",
        ({ key, at }) => ({ keys: [key("a"), key("b"), key("c")], version: at(10) }),
        "[a=, b=b!]",
      ],
      ["KvBufferBatchGet", ({ key, at }) => ({ keys: [key("b")], version: at(11) }), "[]"],
      ["KvFlush", flush(["b"], 20, 1n), "locked b 10 put"],
      ["KvGet", get("b", 9), "nothing"],
      ["KvCommit", commit(["a"], 10, 30), "done"],
      ["KvResolveLock", ({ at }) => ({ startVersion: at(10), commitVersion: at(30) }), "done"],
      ["KvScan", scan(40), "[b=b!]"],
      ["KvFlush", flush(["b"], 20, 1n), "conflict b 20 with 10..30 (1)"],
    ],
  },
  {
    what: "MvccGetByKey and MvccGetByStartTs return locks and write records",
    steps: [
      ["MvccGetByKey", ({ key }) => ({ key: key("a") }), "no lock, no writes"],
      ["KvPrewrite", prewrite(["a"], 10), "done"],
      ["KvCommit", commit(["a"], 10, 20), "done"],
      ["KvPrewrite", prewrite(["a"], 30), "done"],
      ["MvccGetByKey", ({ key }) => ({ key: key("a") }), "put 30, writes put 10..20"],
      ["MvccGetByStartTs", ({ at }) => ({ startTs: at(10) }), "a: put 30, writes put 10..20"],
    ],
  },
  {
    what: "1PC and async commit fall back to 2PC if the commitTs would exceed maxCommitTs",
    steps: [
      [
        "KvPrewrite",
        prewrite(["a", "b"], 10, { tryOnePc: true, maxCommitTs: ({ at }: Run) => at(-60_000) }),
        "done",
      ],
      [
        "KvPrewrite",
        prewrite(["c"], 10, { ...asyncCommit([]), maxCommitTs: ({ at }: Run) => at(-60_000) }),
        "done",
      ],
      ["KvScanLock", scanLock(100), "[a 10 put min=11, b 10 put min=11, c 10 put min=11]"],
      [
        "KvPrewrite",
        prewrite(["d", "e"], -20, { tryOnePc: true, maxCommitTs: ({ at }: Run) => at(60_000) }),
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
    maxCommitTs: ({ at }: Run) => at(60_000),
  };
}
