// SPDX-License-Identifier: Apache-2.0
// Random transactions that use every kind of read, recorded for two checkers. Lists only grow, as Elle needs.
// Rows are also deleted, and written by transactions with snapshot isolation; only the replay checks those.

import {
  type Client,
  codec,
  KeyExistsError,
  TikvError,
  type Transaction,
  type TransactionIsolation,
  UndeterminedError,
} from "../../mod.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import type { ListStep, ListTransaction } from "../checkers/elle.ts";
import { type Attempt, replay, type State } from "./replay.ts";
import { ClientCrashed, simulate } from "./simulation.ts";
import assert from "node:assert/strict";

const TEXT = { key: codec.utf8, value: codec.utf8 };
type View = Transaction<typeof codec.utf8, typeof codec.utf8>;

const LISTS = ["b", "e", "g", "k", "n", "t"];
const ROWS = ["a", "c", "f", "i", "j", "l", "p", "q", "s", "w"];
const KEYS = [...LISTS, ...ROWS].sort();

export interface CheckResult {
  /** The anomalies that the replay found. */
  readonly anomalies: readonly string[];
  /** The history of the lists, for Elle. */
  readonly lists: readonly ListTransaction[];
  readonly attempts: number;
  readonly committed: number;
  /** The number of optimistic attempts that pre-locked keys before their callback ran. */
  readonly preLocked: number;
}

/** Runs transactions on the keys under a prefix, which must be empty at first. */
export class MixedWorkload {
  readonly #random: SeededRandom;
  readonly #prefix: string;
  readonly #isolation: TransactionIsolation;
  readonly #attempts: RecordedAttempt[] = [];
  readonly #isHot: boolean;
  #lastId = 0;
  #preLocked = 0;

  /**
   * @param isHot uses the default retry options, and makes most transactions access the same keys in every
   * attempt
   */
  constructor(
    random: SeededRandom,
    { prefix, isolation, isHot = false }: {
      prefix: string;
      isolation: TransactionIsolation;
      isHot?: boolean;
    },
  ) {
    this.#isHot = isHot;
    this.#random = random;
    this.#prefix = prefix;
    this.#isolation = isolation;
  }

  /** Runs one transaction. `race` rejects if the client crashes. */
  async step(client: Client, race: <T>(work: Promise<T>) => Promise<T> = (work) => work): Promise<void> {
    const random = this.#random;
    const isBlind = random.int(8) === 0;
    const seed = this.#isHot && random.int(8) > 0 ? random.int(2 ** 32) : undefined;
    let last: RecordedAttempt | undefined;
    const body = async (txn: Transaction): Promise<void> => {
      if (last !== undefined) last.outcome = "failed";
      if (txn.mode === "optimistic" && txn.readTs > txn.startTs) this.#preLocked++;
      const random = seed === undefined ? this.#random : new SeededRandom(seed);
      const view = txn.sub(this.#prefix, TEXT);
      const attempt = last = new RecordedAttempt(view, { random, nextId: () => ++this.#lastId });
      this.#attempts.push(attempt);
      await (isBlind ? attempt.writeRow() : attempt.run());
    };
    try {
      await race(client.transaction(body, {
        isolation: isBlind ? "snapshot" : this.#isolation,
        mode: ([undefined, undefined, "optimistic", "pessimistic"] as const)[random.int(4)],
        commit: random.pick(["auto", "auto", "async", "2pc"] as const),
        causalConsistency: random.int(4) === 0,
        replicaRead: random.pick(["leader", "leader", "follower", "mixed"] as const),
        ...(this.#isHot ? {} : { pessimisticAfter: 2, maxAttempts: 4 }),
      }));
      if (last !== undefined) last.outcome = "committed";
    } catch (error) {
      if (error instanceof ClientCrashed || error instanceof UndeterminedError) return;
      if (!TikvError.is(error) || (error.retry === "never" && error.kind !== "key-exists")) throw error;
      if (last !== undefined) last.outcome = "failed";
    }
  }

  /** Checks the run against the versions in the stores. No request may be in flight any more. */
  async check(client: Client): Promise<CheckResult> {
    const commits = new Map<bigint, bigint>();
    // Locking resolves the remaining locks, which a read may bypass.
    const txn = await client.begin({ mode: "pessimistic" });
    const final = new Map(await txn.sub(this.#prefix, TEXT).batchGetForUpdate(KEYS, { timeoutMs: 120_000 }));
    for (const key of KEYS) {
      for (const { kind, startTs, commitTs } of (await client.keyHistory(this.#prefix + key)).versions) {
        if (kind !== "lock" && commitTs !== undefined) commits.set(startTs, commitTs);
      }
    }
    await txn.rollback();
    const attempts = this.#attempts;
    const lists = attempts.map(({ startTs, outcome, ops }): ListTransaction => {
      return { outcome: commits.has(startTs) || outcome === "committed" ? "ok" : "fail", ops };
    });
    return {
      anomalies: replay(attempts, { commits, final }),
      lists: lists.filter(({ ops }) => ops.length > 0),
      attempts: attempts.length,
      preLocked: this.#preLocked,
      committed: lists.filter(({ outcome }) => outcome === "ok").length,
    };
  }
}

class RecordedAttempt implements Attempt {
  readonly startTs: bigint;
  readonly steps: Attempt["steps"] = [];
  readonly ops: ListStep[] = [];
  outcome: Attempt["outcome"] = "unknown";
  readonly #txn: View;
  readonly #random: SeededRandom;
  readonly #nextId: () => number;

  constructor(txn: View, { random, nextId }: { random: SeededRandom; nextId: () => number }) {
    this.startTs = txn.startTs;
    this.#txn = txn;
    this.#random = random;
    this.#nextId = nextId;
  }

  async run(): Promise<void> {
    const random = this.#random;
    const shape = random.int(10);
    // Without other reads, these commit without validation.
    if (shape < 2) {
      for (let remaining = 1 + random.int(2); remaining > 0; remaining--) await this.#append();
      return;
    }
    // The classic write skew.
    if (shape >= 8) {
      const found = await this.#txn.batchGet(LISTS);
      for (const list of LISTS) this.#recordRead(list, found.get(list));
      return await this.#append();
    }
    for (let remaining = 1 + random.int(2); remaining > 0; remaining--) await this.#read();
    if (shape === 2) return;
    if (shape === 3) await this.#runAndRollBack();
    if (shape === 4 && this.#txn.mode === "pessimistic") await this.#statement();
    await random.pick([
      () => this.#append(),
      () => this.#append(),
      () => this.writeRow(),
      () => this.#insert(),
    ])();
    if (random.int(3) === 0) await this.#read();
  }

  writeRow(): void {
    const key = this.#random.pick(ROWS);
    this.#write(key, this.#random.int(2) === 0 ? undefined : String(this.#nextId()));
  }

  async #read(): Promise<void> {
    const [txn, random] = [this.#txn, this.#random];
    const key = random.pick(KEYS);
    const kind = random.int(10);
    if (kind < 2) return this.#recordRead(key, await txn.get(key));
    if (kind === 2) return this.#expect(`has ${key}`, await txn.has(key), (state) => state.has(key));
    if (kind === 3) {
      return this.#recordRead(key, await txn.getForUpdate(key, { onlyIfExists: random.int(2) === 0 }));
    }
    if (kind > 4) return await this.#scan();
    const keys = [key, random.pick(KEYS), random.pick(KEYS)];
    const found = await txn.batchGet(keys);
    for (const readKey of keys) this.#recordRead(readKey, found.get(readKey));
  }

  async #scan(): Promise<void> {
    const [txn, random] = [this.#txn, this.#random];
    const from = random.int(KEYS.length);
    const to = from + 1 + random.int(6);
    const range = { start: from === 0 ? undefined : KEYS[from], end: KEYS[to] };
    const reverse = random.int(3) === 0;
    const limit = random.pick([1, 2, 100, 100]);
    const options = { reverse, limit, batchSize: [1, 2][random.int(4)] };
    const keys = reverse ? KEYS.slice(from, to).reverse() : KEYS.slice(from, to);
    const label = `scan ${keys.join("")}, limit ${limit}`;
    const kind = random.int(7);
    if (kind === 6) {
      return this.#expect(
        `count ${keys.join("")}`,
        await txn.count(range),
        (state) => keys.filter((key) => state.has(key)).length,
      );
    }
    if (kind === 0) {
      const found = await txn.scanKeys(range, options).toArray();
      return this.#expect(label, found, (state) => keys.filter((key) => state.has(key)).slice(0, limit));
    }
    const found = new Map<string, string>();
    const entries = kind === 1
      ? await txn.scanForUpdate(range, { limit, reverse })
      : txn.scan(range, kind === 2 ? { ...options, limit: undefined } : options);
    // The unlimited scan (kind 2) is abandoned after `limit` entries.
    for await (const { key, value } of entries) if (found.set(key, value).size === limit) break;
    // A scan observes every key up to its last entry, including absent ones.
    let remaining = limit;
    for (const key of keys) {
      this.#recordRead(key, found.get(key));
      if (found.has(key) && --remaining === 0) break;
    }
  }

  async #append(): Promise<void> {
    const [txn, random] = [this.#txn, this.#random];
    const list = random.pick(LISTS);
    const id = this.#nextId();
    const appendId = (value: string | undefined): string =>
      value === undefined ? String(id) : `${value},${id}`;
    let before: string | undefined;
    const kind = random.int(4);
    if (kind === 0) await txn.update(list, (value) => appendId(before = value));
    else before = kind === 1 ? await txn.getForUpdate(list) : await txn.get(list);
    // A read before the lock loses updates in a pessimistic transaction, unless it is validated.
    if (kind === 2) await txn.lock([list]);
    this.#recordRead(list, before);
    this.#write(list, appendId(before));
    this.ops.push({ list, append: id });
  }

  async #insert(): Promise<void> {
    const key = this.#random.pick(ROWS);
    const value = String(this.#nextId());
    if (this.#random.int(2) === 0) await this.#txn.lock([key]);
    try {
      this.#txn.insert(key, value);
    } catch (error) {
      if (!(error instanceof KeyExistsError)) throw error;
      return this.#expect(`insert ${key}`, true, (state) => state.has(key));
    }
    this.#expect(`insert ${key}`, false, (state) => state.has(key));
    this.steps.push((state) => void state.set(key, value));
    if (this.#random.int(3) > 0) return;
    this.#write(key, undefined);
    await this.#append();
  }

  /** The read stays in the read set although the write is rolled back. */
  async #runAndRollBack(): Promise<void> {
    const savepoint = this.#txn.savepoint();
    const key = this.#random.pick(ROWS);
    this.#recordRead(key, await this.#txn.get(key));
    this.#txn.put(key, "undone");
    this.#txn.rollbackTo(savepoint);
  }

  async #statement(): Promise<void> {
    const [steps, ops] = [this.steps.length, this.ops.length];
    await this.#txn.statement(async () => {
      this.steps.length = steps;
      this.ops.length = ops;
      await this.#read();
      await this.#append();
    }, { current: true });
  }

  #write(key: string, value: string | undefined): void {
    if (value === undefined) this.#txn.delete(key);
    else this.#txn.put(key, value);
    this.steps.push((state) => void (value === undefined ? state.delete(key) : state.set(key, value)));
  }

  #recordRead(key: string, value: string | undefined): void {
    this.#expect(`read ${key}`, value, (state) => state.get(key));
    if (LISTS.includes(key)) this.ops.push({ list: key, seen: value?.split(",").map(Number) ?? [] });
  }

  #expect(label: string, observed: unknown, read: (state: State) => unknown): void {
    this.steps.push((state) => {
      const [actual, serial] = [JSON.stringify(observed), JSON.stringify(read(state))];
      return actual === serial ? undefined : `${label} returned ${actual}, serially ${serial}`;
    });
  }
}

export const TRANSACTIONS_PER_SEED = 100;

/** Simulates the workload under faults and checks it by replay. Even seeds have many workers per client. */
export async function simulateMixed(seed: number, isolation: TransactionIsolation): Promise<CheckResult> {
  let result: CheckResult | undefined;
  const options = { cluster: { apiVersion: seed % 3 === 0 ? 2 : 1 }, timeoutMs: 3_600_000 } as const;
  await simulate(seed, options, async (sim) => {
    const isHot = seed % 2 === 0;
    const workers = isHot ? 20 : 5;
    const workload = new MixedWorkload(sim.random, { prefix: "", isolation, isHot });
    const pauseMs = sim.random.pick([5, 20, 100]);
    await Promise.all(Array.from({ length: workers }, async (_, worker) => {
      for (let i = 0; i < TRANSACTIONS_PER_SEED / workers; i++) {
        const simClient = sim.clientOf(worker);
        await workload.step(simClient.client, (work) => simClient.race(work));
        await sim.sleep(pauseMs * sim.random.next());
      }
    }));
    return async () => {
      // Delayed requests arrive within 15 s.
      await sim.sleep(16_000);
      result = await workload.check((await sim.addClient()).client);
    };
  });
  return result ?? assert.fail("The simulation was not checked");
}
