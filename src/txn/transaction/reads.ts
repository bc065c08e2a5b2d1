// SPDX-License-Identifier: Apache-2.0
// Reads of a transaction: what it has written itself, over what is there of the keys that it has locked,
// over what was there when it began.

import type { Operation } from "../../async/operation.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import { runParts } from "../../plan/run.ts";
import type { Timestamp } from "../../types.ts";
import type { BufferView } from "../buffer/pending_write.ts";
import type { TxnIdentity } from "../identity.ts";
import type { PessimisticLocks } from "../pessimistic/pessimistic.ts";
import type { KeyRead, ReadLog, ReadSet } from "../serializable/read_set.ts";
import type { SnapshotSource } from "./source.ts";
import type { StatementRun } from "./statement_run.ts";

/** What the reads of a transaction are made with. */
export interface TransactionReadsParts {
  readonly txn: Pick<TxnIdentity, "startTs">;
  readonly locks: Pick<PessimisticLocks, "size" | "forUpdateTs" | "heldLock">;
  /** The moment that it reads: its start, or one before that. */
  readonly readTs: Timestamp;
  /** Undefined under snapshot isolation. */
  readonly readSet: ReadSet | undefined;
  readonly snapshotAt: (ts: Timestamp) => SnapshotSource;
}

/** How a transaction reads. */
export interface TransactionRead {
  readonly operation: Operation;
  /** Its writes. */
  readonly writes: BufferView;
  /** What a serializable commit validates of the result. */
  readonly validates: Validated;
}

/** How a view of a transaction reads. */
export interface ReadView extends Pick<TransactionRead, "writes"> {
  /** Its reads stay out of the read set. */
  readonly isUnvalidated: boolean;
}

/** The part of a read's result that the transaction depends on. */
export type Validated = "values" | "existence" | "nothing";

/** What a transaction reads, and as of when. */
export class TransactionReads {
  /** The run of a statement on current data that is on. */
  statement: StatementRun | undefined;
  readonly #parts: TransactionReadsParts;
  #snapshot: SnapshotSource;
  #ts: Timestamp;
  #newestTs: Timestamp;

  constructor(parts: TransactionReadsParts) {
    this.#parts = parts;
    this.#ts = this.#newestTs = parts.readTs;
    this.#snapshot = parts.snapshotAt(parts.readTs);
  }

  /** The moment that it reads: its start, unless it was begun for an older one, or has locked keys ahead. */
  get ts(): Timestamp {
    return this.#ts;
  }

  /** The newest moment that anything of it has read. */
  get newestTs(): Timestamp {
    return this.#newestTs;
  }

  /** Whether that is older than its start, from which on stores find conflicts by themselves. */
  get isPast(): boolean {
    return this.#ts < this.#parts.txn.startTs;
  }

  /** What was there at the moment that it reads. */
  get snapshot(): SnapshotSource {
    return this.#snapshot;
  }

  /** What was there at another moment. */
  at(ts: Timestamp): SnapshotSource {
    if (ts > this.#newestTs) this.#newestTs = ts;
    return this.#parts.snapshotAt(ts);
  }

  /** What it has read; undefined under snapshot isolation. */
  get readSet(): ReadSet | undefined {
    return this.#parts.readSet;
  }

  /** Records a read that begins now. */
  get log(): ReadLog | undefined {
    return this.statement?.log ?? this.#parts.readSet?.main;
  }

  /** Reads another moment from now on. */
  moveTo(ts: Timestamp): void {
    this.#ts = ts;
    this.#snapshot = this.at(ts);
  }

  /** What is read of what others have written: by the statement that is on, if there is one. */
  async source(operation: Operation): Promise<SnapshotSource> {
    return this.statement === undefined ? this.#snapshot : await this.statement.source(operation);
  }

  /** Reads one key. */
  async one(
    key: Uint8Array,
    { operation, writes, validates }: TransactionRead,
  ): Promise<Uint8Array | undefined> {
    const pending = writes.get(key);
    if (pending?.kind === "value") return pending.value;
    if (pending?.kind === "tombstone") return undefined;
    const log = validates === "nothing" ? undefined : this.log;
    const source = this.isNewerByLock(key)
      ? this.atLocks()
      : this.statement === undefined
      ? this.#snapshot
      : await this.source(operation);
    const value = await source.get(key, operation);
    log?.addKey(keyReadOf(key, { value, validates, ts: source.ts }));
    return value;
  }

  /** Reads many keys; those without a value are not in the map. */
  async many(
    keys: readonly Uint8Array[],
    { operation, writes, validates }: TransactionRead,
  ): Promise<KeyMap<Uint8Array>> {
    const log = validates === "nothing" ? undefined : this.log;
    const own = new KeyMap<Uint8Array>();
    const rest: Uint8Array[] = [];
    const locked: Uint8Array[] = [];
    for (const key of keys) {
      const pending = writes.get(key);
      if (pending?.kind === "value") own.set(key, pending.value);
      else if (pending?.kind !== "tombstone") (this.isNewerByLock(key) ? locked : rest).push(key);
    }
    const parts: BatchPart[] = [];
    if (locked.length > 0) parts.push({ source: this.atLocks(), keys: locked });
    if (rest.length > 0) parts.push({ source: await this.source(operation), keys: rest });
    const found: KeyMap<Uint8Array>[] = [own];
    await runParts(parts, async (part, ofPart) => {
      const values = await part.source.batchGet(part.keys, ofPart);
      found.push(values);
      if (log === undefined) return undefined;
      const { ts } = part.source;
      for (const key of part.keys) log.addKey(keyReadOf(key, { value: values.get(key), validates, ts }));
      return undefined;
    }, { operation, concurrency: parts.length });
    const some = found.filter(({ size }) => size > 0);
    if (some.length <= 1) return some[0] ?? own;
    const all = new KeyMap<Uint8Array>();
    for (const key of keys) {
      const value = some.find((map) => map.has(key))?.get(key);
      if (value !== undefined) all.set(key, value);
    }
    return all;
  }

  /**
   * Whether a key is locked as of a later moment than the transaction reads at. What is there then is what
   * its write will replace: an older value would not be worth the lock.
   */
  isNewerByLock(key: Uint8Array): boolean {
    const { locks } = this.#parts;
    if (locks.size === 0) return false;
    const lock = locks.heldLock(key);
    if (lock === undefined) return false;
    const moment = this.statement === undefined ? this.#ts : this.statement.readTs;
    return moment === undefined || lock.forUpdateTs > moment;
  }

  /** What locked keys are read from: nobody has written one since its lock, so the newest of them will do. */
  atLocks(): SnapshotSource {
    return this.at(this.#parts.locks.forUpdateTs as Timestamp);
  }
}

function keyReadOf(
  key: Uint8Array,
  { value, validates, ts }: Pick<KeyRead, "value" | "ts"> & Pick<TransactionRead, "validates">,
): KeyRead {
  return { key, exists: value !== undefined, value: validates === "values" ? value : undefined, ts };
}

interface BatchPart {
  readonly source: SnapshotSource;
  readonly keys: readonly Uint8Array[];
}
