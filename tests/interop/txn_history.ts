// SPDX-License-Identifier: Apache-2.0
// Runs seeded, interleaved transactions through one client. No call waits for a lock, so results do not
// depend on timing.

import { SeededRandom } from "../../src/testing/seeded_random.ts";
import { until } from "../helpers/until.ts";
import { locksOf, type OurClient } from "./our_client.ts";
import {
  type DriverBeginOptions,
  DriverError,
  type DriverScanOptions,
  type Entries,
  type SnapshotDriver,
  type TxnClientDriver,
  type TxnDriver,
  type ValueMap,
} from "./txn_client.ts";
import type { CallResult } from "./workload.ts";

export interface HistoryOptions {
  readonly seed: number;
  readonly calls: number;
  /** Scans locks to detect when a transaction's background work has finished. */
  readonly observer: OurClient;
  split(key: string): Promise<void>;
  transferLeader(key: string): Promise<void>;
}

const KEYS = 18;
const SLOTS = 3;
const FULL_RANGE: DriverScanOptions = { start: "k", end: "l" };

/** The last results are the final contents of each recorded snapshot. */
export async function runTxnHistory(client: TxnClientDriver, options: HistoryOptions): Promise<CallResult[]> {
  const history = new TxnHistory(client, options);
  for (let i = 0; i < options.calls; i++) await history.step();
  await history.finish();
  return history.results;
}

interface OpenTxn {
  readonly txn: TxnDriver;
  readonly isPessimistic: boolean;
  /** The keys that a pessimistic transaction may write. */
  readonly locked: Set<string>;
  readonly written: Set<string>;
  /** Keys with an assertion, including that implied by an insert. */
  readonly asserted: Set<string>;
  hasInsert: boolean;
}

/**
 * Returns the keys that are locked but not written. This client reads them at forUpdateTs, and client-go at
 * startTs.
 */
function onlyLocked({ isPessimistic, locked, written }: OpenTxn): ReadonlySet<string> {
  return new Set(isPessimistic ? [...locked].filter((key) => !written.has(key)) : []);
}

function recordInsert(open: OpenTxn, key: string): void {
  open.written.add(key);
  open.asserted.add(key);
  open.hasInsert = true;
}

class TxnHistory {
  readonly results: CallResult[] = [];
  readonly #client: TxnClientDriver;
  readonly #options: HistoryOptions;
  readonly #random: SeededRandom;
  readonly #slots: (OpenTxn | undefined)[] = Array.from({ length: SLOTS }, () => undefined);
  readonly #snapshots: bigint[] = [];

  constructor(client: TxnClientDriver, options: HistoryOptions) {
    this.#client = client;
    this.#options = options;
    this.#random = new SeededRandom(options.seed);
  }

  async step(): Promise<void> {
    const draw = this.#random.int(100);
    if (draw < 4) return await this.#options.split(this.#key());
    if (draw < 6) return await this.#options.transferLeader(this.#key());
    if (draw < 16) return await this.#readSnapshot();
    const slot = this.#random.int(SLOTS);
    const open = this.#slots[slot];
    if (open === undefined) return await this.#begin(slot);
    if (draw < 24) return await this.#end(slot, open);
    if (draw < 45) return await this.#read(`t${slot}`, open.txn, onlyLocked(open));
    if (open.isPessimistic) await this.#writeLocked(slot, open);
    else await this.#write(slot, open);
  }

  /** Ends the open transactions and reads every snapshot again. */
  async finish(): Promise<void> {
    for (const [slot, open] of this.#slots.entries()) {
      if (open !== undefined) await this.#end(slot, open);
    }
    this.#snapshots.push(await this.#client.timestamp());
    for (const [i, ts] of this.#snapshots.entries()) {
      await this.#record(`content of snapshot ${i}`, async () => {
        return pairs(await this.#client.snapshot(ts).scan(FULL_RANGE));
      });
    }
  }

  async #record(call: string, work: () => Promise<string>): Promise<boolean> {
    try {
      this.results.push({ call, result: await work() });
      return true;
    } catch (error) {
      if (!(error instanceof DriverError) || UNEXPECTED_KINDS.has(error.kind)) {
        throw new Error(`Cannot do ${call} (call ${this.results.length})`, { cause: error });
      }
      const reason = error.kind === "write-conflict" ? ` ${reasonOf(error)}` : "";
      this.results.push({ call, result: `${error.kind}${reason}` });
      return false;
    }
  }

  async #begin(slot: number): Promise<void> {
    const isPessimistic = this.#random.int(2) === 0;
    const commit = COMMITS[this.#random.int(COMMITS.length)] ?? "auto";
    const options: DriverBeginOptions = {
      mode: isPessimistic ? "pessimistic" : "optimistic",
      commit,
      causal: this.#random.int(4) === 0,
      strict: true,
      failsOnLock: true,
    };
    await this.#record(`t${slot}: begin ${options.mode} ${commit}`, async () => {
      const txn = await this.#client.begin(options);
      this.#slots[slot] = {
        txn,
        isPessimistic,
        locked: new Set(),
        written: new Set(),
        asserted: new Set(),
        hasInsert: false,
      };
      return "begun";
    });
  }

  /** Reads an earlier snapshot, or records a new one. */
  async #readSnapshot(): Promise<void> {
    const draw = this.#random.int(this.#snapshots.length + 1);
    const ts = this.#snapshots[draw];
    if (ts === undefined) {
      const now = await this.#client.timestamp();
      this.#snapshots.push(now);
      // The read advances max_ts, so a causally consistent commit cannot be ordered before the snapshot.
      await this.#record(
        `snapshot ${draw}: taken`,
        async () => pairs(await this.#client.snapshot(now).scan(FULL_RANGE)),
      );
    } else await this.#read(`snapshot ${draw}`, this.#client.snapshot(ts));
  }

  /** Omits the values of `locked` keys; see {@linkcode onlyLocked}. */
  async #read(label: string, reader: SnapshotDriver, locked: ReadonlySet<string> = new Set()): Promise<void> {
    const draw = this.#random.int(3);
    const rest = (entries: Entries): string => pairs(entries.filter(([key]) => !locked.has(key)));
    if (draw === 0) {
      const key = this.#key();
      await this.#record(`${label}: get ${key}`, async () => {
        const value = await reader.get(key) ?? "none";
        return locked.has(key) ? "locked" : value;
      });
    } else if (draw === 1) {
      const keys = this.#keys();
      await this.#record(`${label}: batchGet ${keys.join(" ")}`, async () => {
        return rest(Object.entries(await reader.batchGet(keys)));
      });
    } else {
      const [start, end] = [this.#key(), this.#key()].sort() as [string, string];
      const limit = 1 + this.#random.int(8);
      // The clients may disagree on whether a locked key exists, which would shift the end of a limited scan.
      const range = { start, end, limit: locked.size > 0 ? KEYS : limit, reverse: this.#random.int(2) === 0 };
      await this.#record(
        `${label}: scan ${JSON.stringify(range)}`,
        async () => rest(await reader.scan(range)),
      );
    }
  }

  async #write(slot: number, open: OpenTxn): Promise<void> {
    const { txn, written } = open;
    const key = this.#pickWriteKey(open), value = this.#value();
    const draw = this.#random.int(20);
    if (draw < 9) {
      written.add(key);
      await this.#record(`t${slot}: put ${key} ${value}`, () => done(txn.put(key, value)));
    } else if (draw < 13) {
      written.add(key);
      await this.#record(`t${slot}: delete ${key}`, () => done(txn.delete(key)));
    } else if (draw < 16) {
      const isInserted = await this.#record(
        `t${slot}: insert ${key} ${value}`,
        () => done(txn.insert(key, value)),
      );
      if (isInserted) recordInsert(open, key);
    } else if (draw < 18) {
      await this.#record(`t${slot}: lock ${key}`, async () => formatValues(await txn.lock([key])));
    } else await this.#assert(slot, open);
  }

  async #writeLocked(slot: number, open: OpenTxn): Promise<void> {
    const { txn, locked, written } = open;
    const key = this.#pickWriteKey(open), value = this.#value();
    const draw = this.#random.int(20);
    if (draw < 6) {
      const keys = this.#keys();
      const isLocked = await this.#record(`t${slot}: lock ${keys.join(" ")}`, async () => {
        return formatValues(await txn.lock(keys, { waitMs: 0 }));
      });
      if (isLocked) { for (const lockedKey of keys) locked.add(lockedKey); }
    } else if (draw < 9) {
      const isInserted = await this.#record(`t${slot}: insert and lock ${key} ${value}`, () => {
        return done(txn.insertLocked(key, value, { waitMs: 0 }));
      });
      if (!isInserted) return;
      locked.add(key);
      recordInsert(open, key);
    } else if (draw < 11) await this.#assert(slot, open);
    else {
      if (!locked.has(key)) {
        const isLocked = await this.#record(`t${slot}: lock ${key}`, async () => {
          return formatValues(await txn.lock([key], { waitMs: 0 }));
        });
        if (!isLocked) return;
        locked.add(key);
      }
      written.add(key);
      if (draw < 17) await this.#record(`t${slot}: put ${key} ${value}`, () => done(txn.put(key, value)));
      else await this.#record(`t${slot}: delete ${key}`, () => done(txn.delete(key)));
    }
  }

  /** Asserts at random that a written key exists or not, so half of the assertions are false. */
  async #assert(slot: number, { txn, written, asserted }: OpenTxn): Promise<void> {
    const writtenKeys = [...written];
    const key = writtenKeys[this.#random.int(writtenKeys.length + 1)];
    const exists = this.#random.int(2) === 0;
    // Contradictory assertions cancel out in client-go, but this client rejects them.
    if (key === undefined || asserted.has(key)) return;
    asserted.add(key);
    await this.#record(`t${slot}: assert ${key} ${exists}`, () => done(txn.assert(key, exists)));
  }

  async #end(slot: number, { txn, isPessimistic, written, hasInsert }: OpenTxn): Promise<void> {
    this.#slots[slot] = undefined;
    // Roll back lock-only transactions: client-go would commit Lock records, while this client releases the
    // locks.
    const isCommitted = this.#random.int(5) > 0 && (!isPessimistic || written.size > 0);
    await this.#record(`t${slot}: ${isCommitted ? "commit" : "rollback"}`, async () => {
      if (!isCommitted) return await done(txn.rollback());
      const { path, commitTs } = await txn.commit();
      return `${path}${commitTs === 0n ? "" : commitTs > txn.startTs ? " later" : " EARLIER"}`;
    });
    const last = this.results.at(-1);
    if (
      last !== undefined && hasInsert && !isPessimistic && /^(key-exists|write-conflict)/.test(last.result)
    ) {
      // Regions are prewritten concurrently, so either error may arrive first.
      this.results[this.results.length - 1] = { ...last, result: "key-exists or write-conflict" };
    }
    // Secondary commits and rollbacks run in the background; the next call must not race with them.
    await until(async () => {
      return (await locksOf(this.#options.observer)).every(({ startTs }) => startTs !== txn.startTs);
    }, `the locks of ${this.results.at(-1)?.call} are gone`);
  }

  #key(): string {
    return `k${String(this.#random.int(KEYS)).padStart(2, "0")}`;
  }

  /** Biased toward keys that the transaction has written. */
  #pickWriteKey({ written }: OpenTxn): string {
    const writtenKeys = [...written];
    const draw = this.#random.int(3);
    return draw === 0 && writtenKeys.length > 0
      ? writtenKeys[this.#random.int(writtenKeys.length)] as string
      : this.#key();
  }

  /** No duplicates: client-go's BatchGet returns the old value of a deleted key that is listed twice. */
  #keys(): string[] {
    return [...new Set(Array.from({ length: 1 + this.#random.int(5) }, () => this.#key()))];
  }

  #value(): string {
    return `v${this.#random.int(1000)}`;
  }
}

const COMMITS = ["auto", "2pc", "async", "1pc"] as const;

/** Error kinds that fail the test. */
const UNEXPECTED_KINDS: ReadonlySet<string> = new Set([
  "other",
  "server",
  "protocol",
  "timeout",
  "undetermined",
]);

/** Normalizes the spelling, which differs between the clients. */
function reasonOf({ details }: DriverError): string {
  return String(details["reason"]).replaceAll("-", "").toLowerCase();
}

async function done(work: Promise<void>): Promise<string> {
  await work;
  return "done";
}

function formatValues(values: ValueMap): string {
  return pairs(Object.entries(values));
}

function pairs(entries: Entries): string {
  return entries.map(([key, value]) => `${key}=${value}`).join(" ");
}
