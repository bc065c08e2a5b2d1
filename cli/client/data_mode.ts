// SPDX-License-Identifier: Apache-2.0
// Prevents mixing raw and transactional data on API V1. Used by every command that writes or subscribes.
//
// A store parses each write to a subscribed region as transactional. It panics on a raw key that is shorter than a
// timestamp, and on raw data in the lock and write column families (`sink_txn_put` in TiKV's
// `components/cdc/src/delegate.rs`, v8.5.7).

import { type Client, connect, type Entry, type RangeInput, TikvError } from "../../mod.ts";
import { toRange } from "../../src/bytes/key_range.ts";
import { UsageError } from "../args/arguments.ts";
import {
  type CommandLine,
  getNumberOption,
  getPdAddresses,
  getStringOption,
  isApiV1,
  loadConnectOptions,
} from "../args/options.ts";
import { formatBytes, quoteForMessage } from "../formats/encoding.ts";
import { InputError } from "../formats/input.ts";
import { warn } from "../terminal/log.ts";
import { DataProbe, isMvccKey, QUICK_SAMPLE, THOROUGH_SAMPLE, TIMESTAMP_BYTES } from "./data_probe.ts";

export type DataAccess =
  /** Opens a change feed. */
  | { readonly action: "subscribe"; readonly range?: RangeInput | undefined }
  /** Writes transactional data or splits regions at encoded keys. */
  | { readonly action: "txn-write"; readonly range?: RangeInput | undefined }
  | { readonly action: "raw-put" | "raw-delete"; readonly keys: readonly Uint8Array[] }
  | { readonly action: "raw-delete-range"; readonly range: RangeInput }
  | { readonly action: "raw-split" };

/**
 * Throws if the access can crash a store or corrupt data of the other mode, and warns if it only mixes the
 * modes. Call it after connecting. A no-op on API V1TTL and V2.
 */
export async function checkDataMode(args: CommandLine, access: DataAccess): Promise<void> {
  const options = await loadConnectOptions(args);
  if (!isApiV1(options)) return;
  const isDestructive = access.action === "raw-delete-range" || access.action === "raw-split";
  if (args.values["allow-mixed"] === true && !isDestructive) return;
  // Otherwise the check is best effort, so that an unavailable region elsewhere cannot fail the command.
  const timeoutMs = isDestructive
    ? options.timeoutMs
    : Math.min(getNumberOption(args, "timeout-ms") ?? Infinity, PROBE_TIMEOUT_MS);
  const client = await connect(getPdAddresses(args), { ...options, dataMode: "raw", timeoutMs });
  try {
    await checkAccess(client, args, access);
  } catch (error) {
    // The stores have another API version; the command's own request will report that.
    if (isModeUnsupported(error)) return;
    if (!TikvError.is(error)) throw error;
    if (!isDestructive) return warn(`${CHECK_FAILED_MESSAGE}: ${error.message}`);
    console.error(`tikv: nothing is changed: ${CHECK_FAILED_MESSAGE}`);
    throw error;
  } finally {
    await client.close();
  }
}

/** Returns the `DataAccess` for a write to these keys: raw, or transactional with `--txn`. */
export function writeAccessOf(
  args: CommandLine,
  action: "raw-put" | "raw-delete",
  keys: readonly Uint8Array[],
): DataAccess {
  return args.values.txn === true ? { action: "txn-write", range: { start: keys[0] } } : { action, keys };
}

/**
 * Whether a raw put of this key can crash a store that serves a change feed, or corrupt a transactional
 * value.
 */
export function isUnsafeRawKey(key: Uint8Array): boolean {
  return key.length < TIMESTAMP_BYTES || isMvccKey(key);
}

/**
 * Returns why a raw put of this value is unsafe on any cluster, or undefined. Even without a change feed, a
 * store parses each write to these column families, and panics on some malformed records (`decode_write` and
 * `decode_lock` in TiKV's `components/resolved_ts/src/cmd.rs`, v8.5.7).
 */
export function unsafeValueReason(args: CommandLine, value: Uint8Array): string | undefined {
  const columnFamily = getStringOption(args, "cf") ?? "default";
  const typeByte = String.fromCharCode(value[0] ?? 0);
  if (args.values["allow-mixed"] === true || RECORD_TYPES.get(columnFamily)?.includes(typeByte) !== true) {
    return undefined;
  }
  return `in the ${columnFamily} column family, a value that starts with "${typeByte}" is parsed as a transaction's ` +
    "record and can crash the store: omit --cf, or pass --allow-mixed to accept the risk";
}

/** Throws if a raw put of this value can crash a store. */
export function assertSafeValue(args: CommandLine, value: Uint8Array): void {
  const reason = unsafeValueReason(args, value);
  if (reason !== undefined) throw new InputError(`${args.command} is refused: ${reason}`);
}

/**
 * Throws if a range has only raw data. Copies and backups read transactional data, so the result would be
 * empty.
 */
export async function assertTransactionalRange(
  client: Client,
  args: CommandLine,
  range: RangeInput,
): Promise<void> {
  if ((await (await client.snapshot()).scanKeys(range, { limit: 1 }).toArray()).length > 0) return;
  if (!await hasRawData(args, range)) return;
  throw new InputError(
    `the source range has only raw data, which ${args.command} does not support: use dump and load`,
  );
}

async function checkAccess(client: Client, args: CommandLine, access: DataAccess): Promise<void> {
  const probe = new DataProbe(client);
  switch (access.action) {
    case "subscribe":
    case "txn-write": {
      const { start } = toRange(access.range ?? {});
      const key = access.action === "subscribe"
        ? await probe.sampleAvailableRawKey({ ...THOROUGH_SAMPLE, start })
        : await probe.sampleRawKey({ ...QUICK_SAMPLE, start });
      if (key === undefined) return;
      const rawDataMessage = `this API V1 cluster has raw data, such as the key ${
        quoteForMessage(formatBytes(key, "typed"))
      }`;
      if (access.action === "txn-write") {
        return warn(`${rawDataMessage}, and ${args.command} is transactional; ${MIXED_MODE_WARNING}`);
      }
      throw new InputError(
        `${args.command} is refused: ${rawDataMessage}, and a raw write can crash a store that serves a change feed; ` +
          "delete the raw data, use API V2, or pass --allow-mixed if nothing writes raw data any more",
      );
    }
    case "raw-put":
    case "raw-delete":
      return await checkRawKeys(client, args, access);
    case "raw-delete-range": {
      const hint = await dataModeHint(args, access.range) ??
        await mvccVersionsHint(probe, args, access.range);
      if (hint !== undefined) throw new UsageError(`nothing is deleted: ${hint}`);
      return;
    }
    case "raw-split":
      // Transactions cannot read a region that begins or ends at a raw key.
      if (
        await dataModeHint(args, {}) || await probe.hasTransactions({ ...THOROUGH_SAMPLE, start: undefined })
      ) {
        throw new InputError("Nothing is split: the range has transactional data: pass --txn");
      }
  }
}

/**
 * Finds transactional data that a snapshot scan misses: old versions, regions with raw boundaries, and keys
 * whose encoded form is in the range.
 */
async function mvccVersionsHint(
  probe: DataProbe,
  args: CommandLine,
  range: RangeInput,
): Promise<string | undefined> {
  if (!await probe.hasMvccKeys(toRange(range), getStringOption(args, "cf") ?? "default")) return undefined;
  return "the range has MVCC versions of transactional data: pass --txn, or delete the raw keys by name";
}

async function checkRawKeys(
  client: Client,
  args: CommandLine,
  { action, keys }: Extract<DataAccess, { readonly keys: unknown }>,
): Promise<void> {
  const reason = unsafeKeyReason(keys, {
    isPut: action === "raw-put",
    columnFamily: getStringOption(args, "cf"),
  });
  let rawDataMessage: string | undefined;
  if (await new DataProbe(client).hasTransactions({ ...QUICK_SAMPLE, start: keys[0] })) {
    rawDataMessage = "has transactional data";
  } else if (reason !== undefined) {
    // A backup or copy of an empty range has no data to detect, so check for the GC barrier of its change
    // feed.
    const feedBarrier = (await client.pd.safePoints.state()).barriers.find(({ name, ttlMs }) =>
      ttlMs > 0 && FEED_BARRIER_NAME.test(name)
    );
    if (feedBarrier !== undefined) {
      rawDataMessage = `is followed by a change feed (GC barrier ${quoteForMessage(feedBarrier.name)})`;
    }
  }
  if (rawDataMessage === undefined) return;
  const hint = args.command === "cas" ? "use a transaction" : "pass --txn";
  if (reason === undefined) {
    return warn(
      `this API V1 cluster ${rawDataMessage}, and ${args.command} changes raw data: ${hint}; ${MIXED_MODE_WARNING}`,
    );
  }
  throw new InputError(
    `${args.command} is refused: this API V1 cluster ${rawDataMessage}, and ${reason}; ` +
      `${hint}, or pass --allow-mixed to accept the risk`,
  );
}

/** Returns why raw writes to these keys are unsafe on a cluster with transactions, or undefined. */
function unsafeKeyReason(
  keys: readonly Uint8Array[],
  { isPut, columnFamily }: { readonly isPut: boolean; readonly columnFamily: string | undefined },
): string | undefined {
  if (columnFamily === "lock" || columnFamily === "write") {
    return `a raw write to the ${columnFamily} column family can corrupt transactions or crash a store`;
  }
  if (keys.some((key) => isMvccKey(key))) return "the raw key may hold the value of a transaction";
  const shortKey = isPut ? keys.find(isUnsafeRawKey) : undefined;
  return shortKey &&
    `a raw key shorter than ${TIMESTAMP_BYTES} bytes, such as ${
        quoteForMessage(formatBytes(shortKey, "typed"))
      }, ` +
      "crashes a store that serves a change feed";
}

/**
 * Returns a hint if the range has data of the other mode: raw data with `--txn`, transactional data without.
 * Reading in the wrong mode returns nothing, or MVCC internals. Throws if the cluster does not respond.
 */
export async function dataModeHint(
  args: CommandLine,
  range: RangeInput,
  timeoutMs?: number,
): Promise<string | undefined> {
  const isTxn = args.values.txn === true;
  const options = {
    ...await loadConnectOptions(args),
    mode: isTxn ? "raw" : "txn",
    ...timeoutMs === undefined ? {} : { timeoutMs },
  } as const;
  try {
    const client = await connect(getPdAddresses(args), options);
    try {
      if (isTxn) {
        // A raw scan also returns MVCC-encoded values from the default CF, even deleted ones until GC runs.
        // Ignore them.
        const keys = await client.raw.scanKeys(range, { limit: RAW_SAMPLE_SIZE }).toArray();
        if (!areMvccKeys(keys.map((key) => ({ key })))) {
          return "the range has raw data: omit --txn";
        }
      } else {
        const keys = await (await client.snapshot()).scanKeys(range, { limit: 1 }).toArray();
        if (keys.length > 0) return "the range has transactional data: pass --txn";
      }
    } finally {
      await client.close();
    }
  } catch (error) {
    // API V1TTL has no transactions, and regions split at raw keys cannot be read transactionally.
    if (!isModeUnsupported(error)) throw error;
  }
  return undefined;
}

/** Whether a range has raw data, regardless of `--txn`. */
export async function hasRawData(args: CommandLine, range: RangeInput): Promise<boolean> {
  return await dataModeHint({ ...args, values: { ...args.values, txn: true } }, range) !== undefined;
}

/**
 * Whether all keys are MVCC-encoded. On API V1, a raw scan returns the long values of transactions under such
 * keys; short values are inlined in the write column family.
 */
export function areMvccKeys(entries: readonly Pick<Entry, "key">[]): boolean {
  return entries.every(({ key }) => isMvccKey(key));
}

/** Whether an error means that the stores do not support the requested data mode in the range. */
export function isModeUnsupported(error: unknown): boolean {
  return TikvError.is(error) && UNSUPPORTED_MODE_KINDS.has(error.kind);
}

const UNSUPPORTED_MODE_KINDS: ReadonlySet<TikvError["kind"]> = new Set([
  "unsupported",
  "mixed-mode",
  "codec",
  "server",
]);
const RAW_SAMPLE_SIZE = 64;

const CHECK_FAILED_MESSAGE = "could not check for data of the other mode";
const MIXED_MODE_WARNING = "the modes can corrupt each other (--allow-mixed skips this check)";
/** The type bytes that start the write and lock records of transactions. */
const RECORD_TYPES: ReadonlyMap<string, string> = new Map([["write", "PDLR"], ["lock", "PDLSH"]]);
const PROBE_TIMEOUT_MS = 5_000;
const FEED_BARRIER_NAME = /^(?:tikv-backup-|tikv-copy-|ticdc)/;
