// SPDX-License-Identifier: Apache-2.0
// Adapts this client to the driver interface of `txn_client.ts`.

import { Op } from "../../gen/kvrpcpb_pb.ts";
import { Rpc } from "../../src/plan/mod.ts";
import { connect, TikvError } from "../../mod.ts";
import type { AnyTikvError, Client, ConnectOptions, Snapshot, Timestamp, Transaction } from "../../mod.ts";
import {
  type CommitResult,
  type DriverBeginOptions,
  DriverError,
  type DriverLockOptions,
  type DriverScanOptions,
  type Entries,
  type SnapshotDriver,
  type TxnClientDriver,
  type TxnDriver,
  type ValueMap,
} from "./txn_client.ts";

export async function connectOurs(pd: readonly string[], options: ConnectOptions): Promise<OurClient> {
  return new OurClient(await connect(pd, options));
}

export class OurClient implements TxnClientDriver {
  readonly name = "this client";
  readonly client: Client;

  constructor(client: Client) {
    this.client = client;
  }

  timestamp(): Promise<bigint> {
    return mapErrors(this.client.pd.timestamp());
  }

  async begin(options: DriverBeginOptions = {}): Promise<OurTxn> {
    const { mode, commit = "2pc", causal, startTs, failsOnLock, strict } = options;
    return new OurTxn(
      await mapErrors(this.client.begin({
        mode,
        commit,
        causalConsistency: causal,
        startTs: startTs as Timestamp | undefined,
        onLock: failsOnLock === true ? "conflict" : "resolve",
        assertions: strict === true ? "strict" : "fast",
      })),
    );
  }

  snapshot(ts: bigint): SnapshotDriver {
    return createSnapshotDriver(() => this.client.snapshot({ ts: ts as Timestamp }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close();
  }
}

export class OurTxn implements TxnDriver {
  readonly inner: Transaction;
  readonly get: TxnDriver["get"];
  readonly batchGet: TxnDriver["batchGet"];
  readonly scan: TxnDriver["scan"];

  constructor(inner: Transaction) {
    this.inner = inner;
    ({ get: this.get, batchGet: this.batchGet, scan: this.scan } = createSnapshotDriver(() =>
      Promise.resolve(inner)
    ));
  }

  get startTs(): bigint {
    return this.inner.startTs;
  }

  put(key: string, value: string): Promise<void> {
    return mapErrors(() => this.inner.put(key, value));
  }

  insert(key: string, value: string): Promise<void> {
    return mapErrors(() => this.inner.insert(key, value));
  }

  insertLocked(key: string, value: string, { waitMs = Infinity }: DriverLockOptions = {}): Promise<void> {
    return mapErrors(this.inner.statement(async () => {
      this.inner.insert(key, value);
      await this.inner.lock([key], { waitMs });
    }));
  }

  delete(key: string): Promise<void> {
    return mapErrors(() => this.inner.delete(key));
  }

  assert(key: string, exists: boolean): Promise<void> {
    return mapErrors(() => exists ? this.inner.assertExists(key) : this.inner.assertNotExists(key));
  }

  async lock(
    keys: readonly string[],
    { waitMs = Infinity, onlyIfExists = false }: DriverLockOptions = {},
  ): Promise<ValueMap> {
    return toValueMap(await mapErrors(this.inner.batchGetForUpdate(keys, { waitMs, onlyIfExists })));
  }

  async commit(): Promise<CommitResult> {
    const { commitTs = 0n, path } = await mapErrors(this.inner.commit());
    return { commitTs, path };
  }

  rollback(): Promise<void> {
    return mapErrors(this.inner.rollback());
  }
}

function createSnapshotDriver(open: () => Promise<Snapshot | Transaction>): SnapshotDriver {
  return {
    get: async (key: string): Promise<string | undefined> => {
      const value = await mapErrors(open().then((reader) => reader.get(key)));
      return value === undefined ? undefined : TEXT.decode(value);
    },
    batchGet: async (keys: readonly string[]): Promise<ValueMap> =>
      toValueMap(await mapErrors(open().then((reader) => reader.batchGet(keys)))),
    scan: async (
      { start, end, limit = Infinity, reverse = false }: DriverScanOptions = {},
    ): Promise<Entries> => {
      const found = await mapErrors(
        open().then((reader) => reader.scan({ start, end }, { limit, reverse }).toArray()),
      );
      return found.map(({ key, value }) => [TEXT.decode(key), TEXT.decode(value)]);
    },
  };
}

/** Converts a `TikvError` to a {@linkcode DriverError}. */
async function mapErrors<T>(work: Promise<T> | (() => T)): Promise<T> {
  try {
    return await (typeof work === "function" ? work() : work);
  } catch (error) {
    if (!TikvError.is(error)) throw error;
    throw new DriverError(error.kind, error.message, detailsOf(error));
  }
}

function detailsOf(error: AnyTikvError): Readonly<Record<string, unknown>> {
  if (error.kind === "deadlock") return { lockTs: error.lockTs, waitChain: error.waitChain };
  return error.kind === "write-conflict" ? { reason: error.reason } : {};
}

function toValueMap(found: ReadonlyMapLike): ValueMap {
  return Object.fromEntries([...found].map(([key, value]) => [TEXT.decode(key), TEXT.decode(value)]).sort());
}

type ReadonlyMapLike = Iterable<readonly [Uint8Array, Uint8Array]>;

const TEXT = new TextDecoder();

export interface ObservedLock {
  readonly key: string;
  readonly primary: string;
  readonly kind: "put" | "delete" | "lock" | "pessimistic" | "other";
  readonly startTs: bigint;
  readonly isAsyncCommit: boolean;
}

/** Returns every lock in the cluster, sorted by key. */
export async function locksOf({ client }: OurClient): Promise<readonly ObservedLock[]> {
  // ScanLock advances the store's max_ts, so a future timestamp would break later commits.
  const maxVersion = await client.pd.timestamp();
  const responses = await client.plan(Rpc.kvScanLock, { maxVersion })
    .toRegionsOf({}, ({ start, end }) => ({ startKey: start, endKey: end })).retryRegionErrors().run();
  return responses.flatMap(({ locks }) => locks).map((lock) => ({
    key: TEXT.decode(lock.key),
    primary: TEXT.decode(lock.primaryLock),
    kind: KINDS[lock.lockType] ?? "other",
    startTs: lock.lockVersion,
    isAsyncCommit: lock.useAsyncCommit,
  })).sort((a, b) => a.key < b.key ? -1 : 1);
}

const KINDS: Readonly<Record<number, ObservedLock["kind"]>> = {
  [Op.Put]: "put",
  [Op.Del]: "delete",
  [Op.Lock]: "lock",
  [Op.PessimisticLock]: "pessimistic",
};
