// SPDX-License-Identifier: Apache-2.0
// Wrappers that record transactions and snapshots in a `History`.

import assert from "node:assert/strict";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { TikvError, UndeterminedError } from "../../src/errors.ts";
import type { BeginOptions, CommitInfo } from "../../src/txn/transaction/options.ts";
import type { TransactionOptions } from "../../src/txn/transactions.ts";
import type { Reader } from "../../src/txn/snapshot/reader.ts";
import type { SnapshotOptions } from "../../src/txn/snapshot/snapshot_options.ts";
import type { Transaction } from "../../src/txn/transaction/api.ts";
import type { CallOptions, Timestamp } from "../../src/types.ts";
import type { History, TxnRecord } from "./history.ts";
import { Refusal } from "./programs.ts";
import { ClientCrashed, type SimClient, type Simulation } from "./simulation.ts";

/**
 * Identifies marker keys. Each transaction writes a unique marker key next to its first key, which later
 * shows whether it committed.
 */
export const MARKER_SEPARATOR = "~";

/** Error kinds that conflicts or injected faults can cause. */
const FAILURE_KINDS = [
  "write-conflict",
  "deadlock",
  "lock-wait-timeout",
  "txn-aborted",
  "timeout",
  "connection",
  "region-unavailable",
  "server-busy",
  "overloaded",
  "key-exists",
  "snapshot-too-old",
] as const;

type FailureKind = (typeof FAILURE_KINDS)[number];

const EXPECTED_KINDS: ReadonlySet<string> = new Set(FAILURE_KINDS);

export type Outcome =
  | "committed"
  | "undetermined"
  | "crashed"
  | "canceled"
  | "refused"
  | "protocol"
  | FailureKind;

/** Records the reads of a snapshot or transaction. */
export class RecordedReads {
  readonly record: TxnRecord;
  readonly reader: Reader;

  constructor(record: TxnRecord, reader: Reader) {
    this.record = record;
    this.reader = reader;
  }

  async get(key: string): Promise<string | undefined> {
    return this.#recordRead(key, textOf(await this.reader.get(key)));
  }

  async batchGet(keys: readonly string[]): Promise<Map<string, string | undefined>> {
    const found = await this.reader.batchGet(keys);
    return new Map(keys.map((key) => [key, this.#recordRead(key, textOf(found.get(key)))]));
  }

  /** Scans the range that covers the keys, and also records the missing ones. */
  async scan(keys: readonly string[], isReverse = false): Promise<Map<string, string | undefined>> {
    const sorted = [...keys].sort();
    const range = { start: sorted[0] ?? "", end: `${sorted.at(-1)}\0` };
    const found = new Map<string, string>();
    for await (const { key, value } of this.reader.scan(range, { reverse: isReverse, batchSize: 3 })) {
      const name = utf8Decode(key);
      if (!name.includes(MARKER_SEPARATOR)) found.set(name, utf8Decode(value));
    }
    const order = [...found.keys()];
    assert.deepEqual(isReverse ? order.reverse() : order, [...order].sort(), "a scan is in order");
    return new Map(sorted.map((key) => [key, this.#recordRead(key, found.get(key))]));
  }

  /** Reads the keys by batchGet, scan, reverse scan or single gets, as selected by `readMethod`. */
  read(keys: readonly string[], readMethod: number): Promise<Map<string, string | undefined>> {
    switch (readMethod % 4) {
      case 0:
        return this.batchGet(keys);
      case 1:
        return this.scan(keys);
      case 2:
        return this.scan(keys, true);
      default:
        return this.#oneByOne(keys);
    }
  }

  async #oneByOne(keys: readonly string[]): Promise<Map<string, string | undefined>> {
    const found = new Map<string, string | undefined>();
    for (const key of keys) found.set(key, await this.get(key));
    return found;
  }

  #recordRead(key: string, value: string | undefined): string | undefined {
    const { writes, reads, locked, description, startTs, readsAfterStartTs } = this.record;
    if (writes.has(key)) this.#checkOwnWrite(key, value);
    // A pessimistic transaction reads the latest version of a key that it has locked.
    else if (locked.has(key) && description.startsWith("pessimistic")) {
      reads.push({ key, value, at: "newest" });
    } else reads.push({ key, value, at: readsAfterStartTs ? 0 : startTs });
    return value;
  }

  #checkOwnWrite(key: string, value: string | undefined): void {
    const written = this.record.writes.get(key);
    if (this.record.isPipelined && value !== written) this.record.ownWriteMismatchKey = key;
    else assert.equal(value, written, `its own write of ${key} is not read`);
  }
}

export class RecordedTxn extends RecordedReads {
  readonly txn: Transaction;
  readonly #nextCancellation: () => Cancellation;

  /** @param nextCancellation draws the timeout or abort signal of each locking read */
  constructor(record: TxnRecord, txn: Transaction, nextCancellation: () => Cancellation) {
    super(record, txn);
    this.txn = txn;
    this.#nextCancellation = nextCancellation;
  }

  /** Appends a suffix that identifies the writer; see {@linkcode valueOf}. */
  put(key: string, value: string): void {
    this.#writeMarker(key);
    const uniqueValue = `${value}/${this.record.id}.${this.record.writes.size}`;
    this.txn.put(key, uniqueValue);
    this.record.writes.set(key, uniqueValue);
  }

  insert(key: string, value: string): void {
    this.#writeMarker(key);
    const uniqueValue = `${value}/${this.record.id}.${this.record.writes.size}`;
    this.txn.insert(key, uniqueValue);
    // After the transaction's own delete, an insert is a plain put.
    if (!this.record.writes.has(key)) this.record.inserted.add(key);
    this.record.writes.set(key, uniqueValue);
  }

  /** Runs `work` and rolls its writes back to a savepoint. */
  async runAndRollBack(work: () => Promise<void>): Promise<void> {
    const before = new Map(this.record.writes);
    // Write the marker key before the savepoint, so that it survives the rollback.
    this.#writeMarker("k");
    const savepoint = this.txn.savepoint();
    await work();
    this.txn.rollbackTo(savepoint);
    this.record.writes.clear();
    for (const [key, value] of before) this.record.writes.set(key, value);
  }

  delete(key: string): void {
    this.#writeMarker(key);
    this.txn.delete(key);
    this.record.writes.set(key, undefined);
  }

  async lock(keys: readonly string[], waitMs = Infinity): Promise<void> {
    await this.txn.lock(keys, { waitMs });
    this.#writeMarker(keys[0] ?? "");
    for (const key of keys) this.record.locked.add(key);
  }

  async getForUpdate(key: string, waitMs = Infinity): Promise<string | undefined> {
    const found = await this.#unlessCanceled((options) => this.txn.getForUpdate(key, { waitMs, ...options }));
    // The lock request was canceled, so fall back to a plain read.
    if (found === undefined) return await this.get(key);
    const value = textOf(found.value);
    this.#recordLockedRead(key, value);
    return value;
  }

  async batchGetForUpdate(
    keys: readonly string[],
    waitMs = Infinity,
  ): Promise<Map<string, string | undefined>> {
    const found = await this.#unlessCanceled((options) =>
      this.txn.batchGetForUpdate(keys, { waitMs, ...options })
    );
    if (found === undefined) return await this.batchGet(keys);
    const values = new Map(keys.map((key) => [key, textOf(found.value.get(key))]));
    for (const [key, value] of values) this.#recordLockedRead(key, value);
    return values;
  }

  async #unlessCanceled<T>(
    call: (options: CallOptions) => Promise<T>,
  ): Promise<{ readonly value: T } | undefined> {
    const cancellation = this.#nextCancellation();
    try {
      return { value: await call(cancellation.options) };
    } catch (error) {
      if (cancellation.isCauseOf(error)) return undefined;
      throw error;
    }
  }

  #writeMarker(key: string): void {
    if (this.record.markerKey !== undefined) return;
    this.record.markerKey = `${key}${MARKER_SEPARATOR}${this.record.id}`;
    this.txn.put(this.record.markerKey, "it is there");
  }

  #recordLockedRead(key: string, value: string | undefined): void {
    const { writes, reads, locked, startTs } = this.record;
    this.#writeMarker(key);
    locked.add(key);
    if (writes.has(key)) return assert.equal(value, writes.get(key), `its own write of ${key} is not read`);
    // An optimistic transaction reads its snapshot, and the commit verifies that the value is still the
    // latest.
    if (this.txn.mode === "optimistic") reads.push({ key, value, at: startTs });
    reads.push({ key, value, at: "newest" });
  }
}

/** Strips the writer's suffix from a value. */
export function valueOf(uniqueValue: string | undefined): string | undefined {
  return uniqueValue?.slice(0, uniqueValue.lastIndexOf("/"));
}

/** Runs and commits one transaction, recording its operations and outcome. */
export async function runTxn(
  sim: Simulation,
  history: History,
  { client, options = {}, readsPastOneIn, cancelsOneIn = Infinity, body }: {
    readonly client: SimClient;
    readonly options?: BeginOptions | undefined;
    /** One in this many transactions reuses the start timestamp of the most recent one. */
    readonly readsPastOneIn?: number | undefined;
    /**
     * One in this many lock calls and commits gets a short timeout or an abort; see
     * {@linkcode randomCancellation}.
     */
    readonly cancelsOneIn?: number | undefined;
    readonly body: (txn: RecordedTxn) => Promise<void>;
  },
): Promise<Outcome> {
  const nextCancellation = (): Cancellation => randomCancellation(sim, cancelsOneIn);
  const description = `${options.mode ?? "optimistic"} ${options.commit ?? "auto"}`;
  const isPipelined = options.pipelined !== undefined;
  let record: TxnRecord | undefined;
  try {
    const pastTs = readsPastOneIn === undefined || sim.random.int(readsPastOneIn) > 0
      ? undefined
      : history.txns.at(-1)?.startTs as Timestamp | undefined;
    const startedAt = pastTs === undefined ? sim.tick() : 0;
    const txn = await client.race(client.client.begin({ ...options, startTs: pastTs }));
    const { causalConsistency: isCausal = false } = options;
    record = history.add({ description, startedAt, startTs: txn.readTs, isCausal, isPipelined });
    // The outcome stays unknown if the client crashes.
    record.outcome = "unknown";
    try {
      await client.race(body(new RecordedTxn(record, txn, nextCancellation)));
    } catch (error) {
      if (error instanceof ClientCrashed) throw error;
      record.outcome = "failed";
      await client.race(txn.rollback());
      throw error;
    }
    record.commitCalledAt = sim.tick();
    try {
      const timeoutMs = sim.random.pick([400, 3_000, 10_000]);
      const commitCancellation = nextCancellation();
      try {
        const { commitTs } = await client.race(txn.commit({ timeoutMs, ...commitCancellation.options }));
        recordCommit(sim, record, commitTs);
        return "committed";
      } catch (error) {
        if (!commitCancellation.isCauseOf(error)) throw error;
        record.outcome = "failed";
        return "canceled";
      }
    } catch (error) {
      return await recordFailure(sim, { record, client, error });
    }
  } catch (error) {
    return outcomeOfError(sim, error);
  }
}

/** Like {@linkcode runTxn}, but with the retries of `client.transaction()`. */
export async function runCall(
  sim: Simulation,
  history: History,
  { client, options = {}, cancelsOneIn = Infinity, body }: {
    readonly client: SimClient;
    readonly options?: TransactionOptions | undefined;
    readonly cancelsOneIn?: number | undefined;
    readonly body: (txn: RecordedTxn) => Promise<void>;
  },
): Promise<Outcome> {
  const nextCancellation = (): Cancellation => randomCancellation(sim, cancelsOneIn);
  const cancellation = nextCancellation();
  const { commit = "auto" } = options;
  const isPipelined = options.pipelined !== undefined;
  const attempts: TxnRecord[] = [];
  let startedAt = sim.tick();
  let info: CommitInfo | undefined;
  const txnPromise = client.client.transaction(async (txn) => {
    const description = `${txn.mode} ${commit} in a call${txn.readTs > txn.startTs ? ", locked ahead" : ""}`;
    // A pessimistic retry first locks the conflicting keys, and reads at that forUpdateTs.
    const readsAfterStartTs = txn.mode === "pessimistic" && attempts.length > 0;
    const startTs = readsAfterStartTs ? txn.startTs : txn.readTs;
    const preLocks = { readTs: txn.readTs, lockedAt: client.grantedLocks.of(txn.startTs) };
    const record = history.add({
      description,
      startedAt,
      startTs,
      readsAfterStartTs,
      preLocks,
      isPipelined,
    });
    for (const before of attempts) before.outcome = "failed";
    record.outcome = "unknown";
    attempts.push(record);
    await body(new RecordedTxn(record, txn, nextCancellation));
    record.commitCalledAt = sim.tick();
    startedAt = sim.tick();
  }, { ...options, ...cancellation.options, onCommit: (reported) => info = reported });
  try {
    try {
      await client.race(txnPromise);
    } catch (error) {
      const record = attempts.at(-1);
      if (cancellation.isCauseOf(error)) {
        if (record !== undefined) record.outcome = "failed";
        return "canceled";
      }
      if (record === undefined) throw error;
      record.isReported = error instanceof Refusal || (TikvError.is(error) && error.kind === "key-exists");
      return await recordFailure(sim, { record, client, error });
    }
    const record = attempts.at(-1);
    if (record !== undefined) recordCommit(sim, record, info?.commitTs);
    return "committed";
  } catch (error) {
    return outcomeOfError(sim, error);
  }
}

export async function runSnapshot(
  sim: Simulation,
  history: History,
  { client, options = {}, body }: {
    readonly client: SimClient;
    readonly options?: SnapshotOptions | undefined;
    readonly body: (reads: RecordedReads) => Promise<void>;
  },
): Promise<Outcome> {
  try {
    // A historical snapshot has no real-time constraint.
    const isCurrentRead = options.ts === undefined && options.staleMs === undefined;
    const startedAt = isCurrentRead ? sim.tick() : 0;
    const snapshot = await client.race(client.client.snapshot(options));
    const record = history.add({ description: "snapshot", startedAt, startTs: snapshot.ts });
    await client.race(body(new RecordedReads(record, snapshot)));
    return "committed";
  } catch (error) {
    return outcomeOfError(sim, error);
  }
}

/**
 * After the workload, determines each transaction's outcome from its marker key and compares it with the
 * reported outcome.
 */
export async function resolveOutcomes(sim: Simulation, history: History): Promise<void> {
  // Wait for delayed requests to arrive and all lock TTLs to expire.
  await sim.sleep(40_000);
  const { client } = await sim.addClient();
  const snapshot = await client.snapshot({ timeoutMs: 60_000 });
  for (const txn of history.txns) {
    if (txn.markerKey === undefined) continue;
    const found = await snapshot.getVersioned(txn.markerKey);
    const reported = `#${txn.id} (${txn.description}) was reported as ${txn.outcome} at ${txn.commitTs}`;
    if (txn.outcome === "unknown") {
      txn.outcome = found === undefined ? "failed" : "committed";
      txn.commitTs = found?.commitTs;
    } else if (txn.outcome === "committed") {
      assert.equal(found?.commitTs, txn.commitTs, `${reported}, but has no commit record at that timestamp`);
    } else assert.equal(found, undefined, `${reported}, but its write is visible`);
  }
}

function recordCommit(sim: Simulation, record: TxnRecord, commitTs: bigint | undefined): void {
  record.outcome = "committed";
  record.commitTs = commitTs;
  record.commitResolvedAt = sim.tick();
}

async function recordFailure(
  sim: Simulation,
  { record, client, error }: {
    readonly record: TxnRecord;
    readonly client: SimClient;
    readonly error: unknown;
  },
): Promise<Outcome> {
  if (error instanceof ClientCrashed) throw error;
  if (error instanceof UndeterminedError) {
    try {
      const outcome = await client.race(error.resolve({ timeoutMs: 30_000 }));
      if (outcome.state === "committed") recordCommit(sim, record, outcome.commitTs);
      else record.outcome = outcome.state === "rolled-back" ? "failed" : "unknown";
    } catch (reason) {
      if (outcomeOfError(sim, reason) === "crashed") throw reason;
    }
    return "undetermined";
  }
  record.outcome = "failed";
  return outcomeOfError(sim, error);
}

/** Returns the outcome for an expected error, and rethrows any other. */
function outcomeOfError({ hasCorruptResponses }: Simulation, error: unknown): Outcome {
  if (error instanceof ClientCrashed) return "crashed";
  if (error instanceof Refusal) return "refused";
  if (hasCorruptResponses && TikvError.is(error) && error.kind === "protocol") return "protocol";
  if (TikvError.is(error) && EXPECTED_KINDS.has(error.kind)) return error.kind as FailureKind;
  throw error;
}

function textOf(value: Uint8Array | undefined): string | undefined {
  return value === undefined ? undefined : utf8Decode(value);
}

/** An application-defined abort reason. */
class CanceledError extends Error {}

export interface Cancellation {
  readonly options: CallOptions;
  /** Whether this timeout or abort caused the error. */
  isCauseOf(error: unknown): boolean;
}

const NO_CANCELLATION: Cancellation = { options: {}, isCauseOf: () => false };

/** Gives one in `oneIn` calls a short timeout or an abort signal. */
function randomCancellation({ random, clock }: Simulation, oneIn: number): Cancellation {
  if (oneIn === Infinity || random.int(oneIn) > 0) return NO_CANCELLATION;
  const ms = random.pick([0, 1, 3, 8, 30, 200]) + random.next();
  if (random.int(2) === 0) {
    return {
      options: { timeoutMs: Math.max(1, Math.round(ms)) },
      isCauseOf: (error) => TikvError.is(error) && error.kind === "timeout",
    };
  }
  // Applications may abort with an error that they caught, so the reason can be a TikvError.
  const reason = random.int(2) === 0
    ? new CanceledError("canceled by the caller")
    : new TikvError("server-busy", "something else has failed");
  const controller = new AbortController();
  clock.timer(ms, () => controller.abort(reason));
  return { options: { signal: controller.signal }, isCauseOf: (error) => error === reason };
}
