// SPDX-License-Identifier: Apache-2.0
// The points at which a client can crash during a transaction, with the resulting locks and outcome.

import { fault, type FaultRule } from "../../src/playground/mod.ts";
import type { ObservedLock } from "./our_client.ts";
import type { Pair } from "./pair.ts";
import type { DriverBeginOptions, TxnClientDriver } from "./txn_client.ts";

/** A crash point. `a`, `m` and `t` are in separate regions, and `a` is the primary. */
export interface CrashPoint {
  readonly name: string;
  readonly begin: DriverBeginOptions;
  /** The keys to write. A pessimistic transaction locks them first. */
  readonly names: readonly string[];
  /** The client's last call before the crash. */
  readonly end: "commit" | "rollback" | "none";
  /** Requests that are dropped. */
  readonly lostRequests?: readonly (readonly [method: string, names: readonly string[]])[];
  /** Requests that are executed, but whose responses are dropped. */
  readonly lostResponses?: readonly (readonly [method: string, names: readonly string[]])[];
  /** The locks that remain after the crash. */
  readonly remainingLocks: Readonly<Record<string, ObservedLock["kind"]>>;
  /** The value that later readers must see in every key. */
  readonly outcome: "old" | "new";
}

const ALL_KEYS = ["a", "m", "t"];
const PUTS = { a: "put", m: "put", t: "put" } as const;

function after(
  name: string,
  fields: Omit<CrashPoint, "name" | "names" | "end"> & Partial<CrashPoint>,
): CrashPoint {
  return { name, names: ALL_KEYS, end: "commit", ...fields };
}

/** Crash points common to optimistic and pessimistic transactions. */
function commonCrashPoints(mode: "optimistic" | "pessimistic"): readonly CrashPoint[] {
  const isPessimistic = mode === "pessimistic";
  const notPrewritten = (...names: readonly string[]): CrashPoint["remainingLocks"] =>
    isPessimistic ? Object.fromEntries(names.map((name) => [name, "pessimistic"])) : {};
  return [
    after(`${mode}, 2PC: only the primary is prewritten`, {
      begin: { mode, commit: "2pc" },
      lostRequests: [["KvPrewrite", ["m", "t"]]],
      remainingLocks: { a: "put", ...notPrewritten("m", "t") },
      outcome: "old",
    }),
    after(`${mode}, 2PC: only the secondaries are prewritten`, {
      begin: { mode, commit: "2pc" },
      lostRequests: [["KvPrewrite", ["a"]]],
      remainingLocks: { ...notPrewritten("a"), m: "put", t: "put" },
      outcome: "old",
    }),
    after(`${mode}, 2PC: all keys are prewritten`, {
      begin: { mode, commit: "2pc" },
      lostRequests: [["KvCommit", ["a"]]],
      remainingLocks: PUTS,
      outcome: "old",
    }),
    after(`${mode}, 2PC: the primary is committed`, {
      begin: { mode, commit: "2pc" },
      lostRequests: [["KvCommit", ["m", "t"]]],
      remainingLocks: { m: "put", t: "put" },
      outcome: "new",
    }),
    after(`${mode}, 2PC: the primary is committed, its response is lost`, {
      begin: { mode, commit: "2pc" },
      lostResponses: [["KvCommit", ["a"]]],
      remainingLocks: { m: "put", t: "put" },
      outcome: "new",
    }),
    after(`${mode}, async commit: a secondary is missing`, {
      begin: { mode, commit: "async" },
      lostRequests: [["KvPrewrite", ["m"]]],
      remainingLocks: { a: "put", ...notPrewritten("m"), t: "put" },
      outcome: "old",
    }),
    after(`${mode}, async commit: the primary is missing`, {
      begin: { mode, commit: "async" },
      lostRequests: [["KvPrewrite", ["a"]]],
      remainingLocks: { ...notPrewritten("a"), m: "put", t: "put" },
      outcome: "old",
    }),
    after(`${mode}, async commit: all keys are prewritten, a response is lost`, {
      begin: { mode, commit: "async" },
      lostResponses: [["KvPrewrite", ["t"]]],
      remainingLocks: PUTS,
      outcome: "new",
    }),
    after(`${mode}, async commit: all keys are prewritten, none is committed`, {
      begin: { mode, commit: "async" },
      lostRequests: [["KvCommit", ALL_KEYS]],
      remainingLocks: PUTS,
      outcome: "new",
    }),
    after(`${mode}, async commit: only the secondaries are committed`, {
      begin: { mode, commit: "async" },
      lostRequests: [["KvCommit", ["a"]]],
      remainingLocks: { a: "put" },
      outcome: "new",
    }),
    after(`${mode}, async commit: only the primary is committed`, {
      begin: { mode, commit: "async" },
      lostRequests: [["KvCommit", ["m", "t"]]],
      remainingLocks: { m: "put", t: "put" },
      outcome: "new",
    }),
    after(`${mode}, 1PC: the request is lost`, {
      begin: { mode, commit: "1pc" },
      names: ["a"],
      lostRequests: [["KvPrewrite", ["a"]]],
      remainingLocks: notPrewritten("a"),
      outcome: "old",
    }),
    after(`${mode}, 1PC: the response is lost`, {
      begin: { mode, commit: "1pc" },
      names: ["a"],
      lostResponses: [["KvPrewrite", ["a"]]],
      remainingLocks: {},
      outcome: "new",
    }),
  ];
}

/** Enough keys for region-wide lock resolution, in two regions. */
const MANY_KEYS = Array.from({ length: 60 }, (_, i) => `${i < 30 ? "a" : "m"}${String(i).padStart(2, "0")}`);
const MANY_PUTS: CrashPoint["remainingLocks"] = Object.fromEntries(MANY_KEYS.map((name) => [name, "put"]));

export const CRASH_POINTS: readonly CrashPoint[] = [
  ...commonCrashPoints("optimistic"),
  ...commonCrashPoints("pessimistic"),
  after("60 keys, 2PC: all keys are prewritten", {
    begin: { commit: "2pc" },
    names: MANY_KEYS,
    lostRequests: [["KvCommit", ["a00"]]],
    remainingLocks: MANY_PUTS,
    outcome: "old",
  }),
  after("60 keys, 2PC: the region of the primary is committed", {
    begin: { commit: "2pc" },
    names: MANY_KEYS,
    lostRequests: [["KvCommit", ["m30"]]],
    remainingLocks: Object.fromEntries(MANY_KEYS.filter((name) => name >= "m").map((name) => [name, "put"])),
    outcome: "new",
  }),
  after("60 keys, async commit: all keys are prewritten, none is committed", {
    begin: { commit: "async" },
    names: MANY_KEYS,
    lostRequests: [["KvCommit", ["a00", "m30"]]],
    remainingLocks: MANY_PUTS,
    outcome: "new",
  }),
  after("pessimistic: all keys are locked", {
    begin: { mode: "pessimistic" },
    end: "none",
    remainingLocks: { a: "pessimistic", m: "pessimistic", t: "pessimistic" },
    outcome: "old",
  }),
  after("pessimistic: only the primary is locked", {
    begin: { mode: "pessimistic" },
    end: "none",
    lostRequests: [["KvPessimisticLock", ["m", "t"]]],
    remainingLocks: { a: "pessimistic" },
    outcome: "old",
  }),
  after("pessimistic: only the primary's lock is rolled back", {
    begin: { mode: "pessimistic" },
    end: "rollback",
    lostRequests: [["KVPessimisticRollback", ["m", "t"]]],
    remainingLocks: { m: "pessimistic", t: "pessimistic" },
    outcome: "old",
  }),
];

/** Runs the transaction up to its crash point, which is reached once every returned rule has a hit. */
export function abandon(
  client: TxnClientDriver,
  { begin, names, end, lostRequests = [], lostResponses = [] }: CrashPoint,
  { key, pair }: { key(name: string): string; readonly pair: Pair },
): { readonly rules: readonly FaultRule[] } {
  const rules = [[lostRequests, fault.dropRequest()] as const, [lostResponses, fault.dropResponse()] as const]
    .flatMap(([lostMessages, effect]) =>
      lostMessages.flatMap(([method, keyNames]) =>
        keyNames.map((name) => {
          // Prewrites of secondaries also carry the primary key, so match on the region too.
          return pair.cluster.faults.add(
            { method, key: key(name), regionId: pair.regionOf(key(name)) },
            effect,
          );
        })
      )
    );
  const run = async (): Promise<void> => {
    const txn = await client.begin(begin);
    if (begin.mode === "pessimistic") await txn.lock(names.map(key));
    for (const name of names) await txn.put(key(name), "new");
    if (end !== "none") await txn[end]();
  };
  // It may hang, fail, or succeed and lose a background request.
  run().catch(() => {});
  return { rules };
}
