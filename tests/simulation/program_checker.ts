// SPDX-License-Identifier: Apache-2.0
// Runs generated programs with `client.transaction()`, and replays the last attempt of each call on the stored
// MVCC history. The replay must have the same reads, outcome and writes, under the rules of the options that
// the caller requested:
//
//   snapshot, optimistic    reads its snapshot; nothing else wrote its written or locked keys before its commit
//   snapshot, pessimistic   the same, except that a locked key reads as it was at the commit
//   serializable            reads the data as it was at its commit
//
// A call that throws or writes nothing must match its snapshot, unless it is pessimistic.

import { CODECS, type Counters } from "../../bench/workloads/contention_workloads.ts";
import { type Client, TikvError, type TransactionOptions } from "../../mod.ts";
import type { SeededRandom } from "../../src/testing/mod.ts";
import { type Db, type Program, Refusal } from "./programs.ts";
import type { SimClient } from "./simulation.ts";

interface Attempt {
  readonly txn: Pick<Counters, "startTs" | "readTs" | "commitTs">;
  /** The values read, and then the result or error. */
  readonly trace: string[];
}

interface Call {
  readonly program: Program;
  readonly options: TransactionOptions;
  /** The latest commit that was acknowledged when the call began. */
  readonly minReadTs: bigint;
  readonly attempts: Attempt[];
  outcome: string;
}

interface Version {
  readonly key: string;
  readonly startTs: bigint;
  readonly commitTs: bigint;
  readonly value: bigint;
}

export interface CheckerOptions {
  readonly prefix: string;
  readonly random: SeededRandom;
  readonly sleep: (ms: number) => Promise<void>;
  /** Added to each call without the checker's knowledge, for a negative control. */
  readonly hiddenOptions?: TransactionOptions;
}

export class ProgramChecker {
  readonly #options: CheckerOptions;
  readonly #calls: Call[] = [];
  #acknowledgedTs = 0n;

  constructor(options: CheckerOptions) {
    this.#options = options;
  }

  /** The number of calls by outcome, and of attempts that pre-locked keys. */
  get counts(): Record<string, number> {
    const counts: Record<string, number> = { preLocked: 0 };
    for (const { outcome, attempts } of this.#calls) {
      counts[outcome] = (counts[outcome] ?? 0) + 1;
      counts.preLocked = (counts.preLocked ?? 0) +
        attempts.filter(({ txn }) => txn.readTs > txn.startTs).length;
    }
    return counts;
  }

  /** Runs a program with random options, and sometimes aborts it. */
  async runRandom(client: SimClient, program: Program): Promise<void> {
    const { random, sleep } = this.#options;
    const controller = new AbortController();
    if (random.int(12) === 0) void sleep(random.next() * 200).then(() => controller.abort());
    await this.run(client, program, {
      signal: controller.signal,
      mode: ([undefined, undefined, undefined, "optimistic", "pessimistic"] as const)[random.int(5)],
      isolation: random.int(3) === 0 ? "serializable" : undefined,
      commit: random.pick(["auto", "auto", "async", "2pc"] as const),
      maxAttempts: random.pick([10, 10, 10, 2, 3]),
    });
  }

  async run(client: SimClient, program: Program, options: TransactionOptions = {}): Promise<void> {
    const { prefix, sleep, hiddenOptions } = this.#options;
    const call: Call = {
      program,
      options,
      minReadTs: this.#acknowledgedTs,
      attempts: [],
      outcome: "running",
    };
    this.#calls.push(call);
    const body = (txn: Counters): Promise<void> => {
      const trace: string[] = [];
      call.attempts.push({ txn, trace });
      return runTraced(program, trace, {
        get: async (key) => await txn.get(key) ?? 0n,
        getForUpdate: async (key) => await txn.getForUpdate(key) ?? 0n,
        scan: async (prefix) => (await txn.scan({ prefix }).toArray()).map(({ key, value }) => [key, value]),
        increment: (key, by) => txn.increment(key, by),
        lock: (key) => txn.lock([key]),
        put: (key, value) => txn.put(key, value),
        insert: (key, value) => txn.insert(key, value),
        // A pessimistic callback would wait for its own locks.
        inner: async (inner) => void (options.mode !== "pessimistic" && await this.run(client, inner)),
        sleep,
      });
    };
    try {
      await client.race(
        client.client.transaction((txn) => body(txn.sub(prefix, CODECS)), { ...options, ...hiddenOptions }),
      );
      const commitTs = call.attempts.at(-1)?.txn.commitTs ?? 0n;
      if (commitTs > this.#acknowledgedTs) this.#acknowledgedTs = commitTs;
      call.outcome = "returned";
    } catch (error) {
      if (client.isCrashed) call.outcome = "crashed";
      else if (error instanceof Refusal) call.outcome = "threw";
      else if (TikvError.is(error)) call.outcome = error.kind;
      else if (error === options.signal?.reason) call.outcome = "aborted";
      else throw error;
    }
  }

  /** Returns the anomalies. Other writers may have changed the keys too. */
  async check(client: Client): Promise<string[]> {
    // An abandoned callback may still run an inner transaction.
    while (this.#calls.some(({ outcome }) => outcome === "running")) await this.#options.sleep(100);
    const calls = [...this.#calls];
    const versions = await this.#loadHistory(client);
    const anomalies: string[] = [];
    for (const call of calls) {
      for (const attempt of call.attempts) {
        const anomaly = await checkAttempt(call, attempt, versions);
        if (anomaly !== undefined) anomalies.push(`${attempt.txn.startTs} (${call.outcome}): ${anomaly}`);
      }
    }
    return anomalies;
  }

  async #loadHistory(client: Client): Promise<Version[]> {
    const { prefix } = this.#options;
    const keys = await client.transaction(async (root) => {
      const txn = root.sub(prefix, CODECS);
      const keys = await txn.scanKeys({}).toArray();
      // A lock request resolves the remaining locks, whereas a read may bypass them.
      await txn.lock(keys);
      return keys;
    }, { mode: "pessimistic", timeoutMs: 120_000 });
    const versions: Version[] = [];
    for (const key of keys) {
      for (const { startTs, commitTs, value } of (await client.keyHistory(prefix + key)).versions) {
        if (commitTs === undefined || value === undefined) continue;
        versions.push({ key, startTs, commitTs, value: CODECS.value.decode(value) });
      }
    }
    return versions.sort((a, b) => Number(a.commitTs - b.commitTs));
  }
}

async function checkAttempt(
  call: Call,
  attempt: Attempt,
  history: readonly Version[],
): Promise<string | undefined> {
  const { outcome, options } = call;
  const { startTs, readTs } = attempt.txn;
  const stored = history.filter((version) => version.startTs === startTs);
  const isLast = attempt === call.attempts.at(-1);
  if (stored.length > 0 && !(isLast && MAY_COMMIT.has(outcome))) {
    return "it failed, but its writes are stored";
  }
  if (outcome === "key-exists") return "it inserted an order under a number that it cannot have read";
  if (!isLast || (stored.length === 0 && outcome !== "returned" && outcome !== "threw")) return undefined;
  if (readTs < call.minReadTs) return "its snapshot misses a commit that preceded the call";
  const commitTs = stored[0]?.commitTs ?? attempt.txn.commitTs;
  if (stored.some((version) => version.commitTs !== commitTs)) return "its writes are not atomic";
  const isPessimistic = options.mode === "pessimistic";
  if (isPessimistic && commitTs === undefined) return undefined;

  const others = history.filter((version) => version.startTs !== startTs);
  const stateAt = (ts: bigint): Map<string, bigint> =>
    new Map(others.filter(({ commitTs }) => commitTs <= ts).map(({ key, value }) => [key, value]));
  const atCommit = stateAt(commitTs ?? readTs);
  const snapshot = options.isolation === "serializable" ? atCommit : stateAt(readTs);
  const { trace, writes, locked } = await replay(call.program, snapshot, isPessimistic ? atCommit : snapshot);
  if (`${trace}` !== `${attempt.trace}`) return `it saw ${attempt.trace.join(" ")}, not ${trace.join(" ")}`;
  const written = stored.map(({ key, value }) => `${key}=${value}`).sort();
  const expected = Array.from(outcome === "threw" ? [] : writes, ([key, value]) => `${key}=${value}`).sort();
  if (`${written}` !== `${expected}`) return `it stored ${written}, not ${expected}`;
  const isChecked = (key: string): boolean => locked.has(key) ? !isPessimistic : writes.has(key);
  const missed = others.find((version) =>
    isChecked(version.key) && version.commitTs > readTs && version.commitTs <= (commitTs ?? 0n)
  );
  return missed && `it missed a conflict on ${missed.key} with ${missed.startTs}`;
}

async function replay(
  program: Program,
  snapshot: ReadonlyMap<string, bigint>,
  lockedState: ReadonlyMap<string, bigint>,
): Promise<{ trace: string[]; writes: Map<string, bigint>; locked: Set<string> }> {
  const [trace, writes, locked] = [[] as string[], new Map<string, bigint>(), new Set<string>()];
  const read = (key: string): bigint | undefined =>
    writes.get(key) ?? (locked.has(key) ? lockedState : snapshot).get(key);
  const getForUpdate = (key: string): bigint => (locked.add(key), read(key) ?? 0n);
  const put = (key: string, value: bigint): void => void writes.set(key, value);
  await runTraced(program, trace, {
    get: (key) => Promise.resolve(read(key) ?? 0n),
    getForUpdate: (key) => Promise.resolve(getForUpdate(key)),
    scan: (prefix) => {
      const keys = [...new Set([...lockedState.keys(), ...writes.keys()])].sort();
      const exists = (key: string): boolean => key.startsWith(prefix) && read(key) !== undefined;
      return Promise.resolve(keys.filter(exists).map((key) => [key, read(key) ?? 0n]));
    },
    increment: (key, by = 1n) => Promise.resolve(writes.set(key, getForUpdate(key) + by).get(key) ?? 0n),
    lock: (key) => Promise.resolve(void locked.add(key)),
    put,
    insert: put,
    inner: () => Promise.resolve(),
    sleep: () => Promise.resolve(),
  }).catch(() => {});
  return { trace, writes, locked };
}

async function runTraced(program: Program, trace: string[], db: Db): Promise<void> {
  const record = <T>(value: T): T => (trace.push(`${value}`), value);
  try {
    record(
      await program({
        ...db,
        get: (key) => db.get(key).then(record),
        getForUpdate: (key) => db.getForUpdate(key).then(record),
        scan: (prefix) => db.scan(prefix).then(record),
        increment: (key, by) => db.increment(key, by).then(record),
      }),
    );
  } catch (error) {
    record(error);
    throw error;
  }
}

const MAY_COMMIT: ReadonlySet<string> = new Set(["returned", "undetermined", "crashed"]);
