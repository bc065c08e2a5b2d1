// SPDX-License-Identifier: Apache-2.0
// A common interface to the raw and transactional APIs, for the data commands.

import {
  type CallOptions,
  type Client,
  type Entry,
  type PutOptions,
  type RangeInput,
  type Raw,
  Rpc,
  type ScanResult,
  TikvError,
  type Timestamp,
} from "../../mod.ts";
import { UsageError } from "../args/arguments.ts";
import { type CommandLine, getStringOption, keyspaceOf, loadConnectOptions } from "../args/options.ts";
import { commitWrites } from "../transfer/txn_write.ts";

/** An entry to write; only raw data can have a TTL. */
export interface StoredEntry extends Entry {
  readonly ttlSeconds?: number | undefined;
}

export interface DataScanOptions {
  readonly limit?: number | undefined;
  readonly reverse?: boolean | undefined;
}

export interface DataStore {
  get(key: Uint8Array): Promise<Uint8Array | undefined>;
  batchGet(keys: readonly Uint8Array[]): Promise<{ get(key: Uint8Array): Uint8Array | undefined }>;
  batchPut(entries: readonly (readonly [Uint8Array, Uint8Array])[], options: PutOptions): Promise<void>;
  /** Like `batchPut`, but takes a TTL per entry and allows empty values in transactions. */
  writeEntries(entries: readonly StoredEntry[]): Promise<void>;
  batchDelete(keys: readonly Uint8Array[]): Promise<void>;
  deleteRange(range: RangeInput): Promise<void>;
  scan(range: RangeInput, options: DataScanOptions): Promise<ScanResult<Entry>>;
  scanKeys(range: RangeInput, options: DataScanOptions): Promise<ScanResult<Uint8Array>>;
  count(range: RangeInput, options: CallOptions): Promise<number>;
}

/** Returns the raw API, or with `--txn` the transactional API, reading at `--ts` if given. */
export function createDataStore(client: Client, args: CommandLine): DataStore {
  const columnFamily = getStringOption(args, "cf");
  if (args.values.txn !== true) {
    if (getStringOption(args, "ts") !== undefined) throw new UsageError("--ts requires --txn");
    const raw = getRawClient(client, args);
    return {
      get: (key) => raw.get(key),
      batchGet: (keys) => raw.batchGet(keys),
      batchPut: (entries, options) => raw.batchPut(entries, options),
      writeEntries: (entries) => raw.batchPut(entries),
      batchDelete: (keys) => raw.batchDelete(keys),
      deleteRange: (range) => raw.deleteRange(range),
      scan: (range, options) => Promise.resolve(raw.scan(range, options)),
      scanKeys: (range, options) => Promise.resolve(raw.scanKeys(range, options)),
      count: (range, options) => raw.count(range, options),
    };
  }
  if (columnFamily !== undefined) throw new UsageError("--cf cannot be combined with --txn");
  const ts = parseTsOption(args);
  return {
    get: async (key) => await (await client.snapshot({ ts })).get(key),
    batchGet: async (keys) => await (await client.snapshot({ ts })).batchGet(keys),
    async batchPut(entries, { ttlSeconds }): Promise<void> {
      if (ttlSeconds !== undefined) throw new UsageError("--ttl cannot be combined with --txn");
      await client.transaction((txn) => {
        for (const [key, value] of entries) txn.put(key, value);
      });
    },
    writeEntries: (entries) => commitWrites(client, entries),
    async batchDelete(keys): Promise<void> {
      await client.transaction((txn) => {
        for (const key of keys) txn.delete(key);
        // Deletes must work on an almost full disk, to free space. TiKV always allows raw deletes there.
      }, { onFullDisk: "write-almost-full" });
    },
    async deleteRange(range): Promise<void> {
      const snapshot = await client.snapshot();
      for await (const keys of snapshot.scanKeys(range).pages()) await this.batchDelete(keys);
    },
    scan: async (range, options) => (await client.snapshot({ ts })).scan(range, options),
    scanKeys: async (range, options) => (await client.snapshot({ ts })).scanKeys(range, options),
    count: async (range, options) => await (await client.snapshot({ ts })).count(range, options),
  };
}

/** Returns the raw API for the column family given by `--cf`. */
export function getRawClient(client: Client, args: CommandLine): Raw {
  const columnFamily = getStringOption(args, "cf");
  return columnFamily === undefined ? client.raw : client.raw.columnFamily(columnFamily);
}

/** Parses `--ts`. */
export function parseTsOption(args: CommandLine): Timestamp | undefined {
  const text = getStringOption(args, "ts");
  if (text === undefined) return undefined;
  if (!/^\d{1,19}$/.test(text)) {
    throw new UsageError(`--ts takes a timestamp, as tso prints it, not "${text}"`);
  }
  return BigInt(text) as Timestamp;
}

/**
 * Whether the selected data mode and cluster support TTLs.
 *
 * API V1 requests succeed with and without `storage.enable-ttl`, and reading a TTL crashes a store that has
 * it disabled. The probe is therefore a RawBatchPut with two TTLs and no pairs. It writes nothing, and only a
 * store with TTL support rejects the length mismatch (`check_ttl_valid` in `src/storage/mod.rs` of TiKV at
 * 8e964719).
 */
export async function supportsTtl(client: Client, args: CommandLine): Promise<boolean> {
  if (args.values.txn === true) return false;
  if (keyspaceOf(await loadConnectOptions(args)) !== undefined) return true;
  const probe = client.plan(Rpc.rawBatchPut, { ttls: [1n, 1n] }).toKeys(
    [Uint8Array.of(0)],
    () => ({ pairs: [] }),
  );
  const errors = await probe.retryRegionErrors().run().then(
    (responses) => responses.map(({ error }) => error),
    (error) =>
      TikvError.is(error) && ["server", "unsupported"].includes(error.kind)
        ? [error.message]
        : Promise.reject(error),
  );
  return errors.some((error) => /length of ttls|TtlLenNotEqualsToPairs/.test(error));
}
