// SPDX-License-Identifier: Apache-2.0
// A digest of the entries of a range at one moment, made by the stores.

import type { Operation } from "../async/operation.ts";
import { withJson } from "../bytes/json_form.ts";
import { type KeyRange, type RangeInput, toRange } from "../bytes/key_range.ts";
import { Reader } from "../bytes/reader.ts";
import { Writer } from "../bytes/writer.ts";
import { TikvError } from "../errors.ts";
import * as schema from "../config/schema.ts";
import { runByRegion, runShares } from "../plan/range_task.ts";
import { requestBounds } from "../plan/scan.ts";
import { runOperation, startOfLongCall } from "../plan/session.ts";
import type { Region } from "../region/cache/region.ts";
import { STALE, type Stale } from "../region/stale.ts";
import { COMMANDS } from "../rpc/commands/table.ts";
import { Moment } from "../txn/snapshot/moment.ts";
import { LockedRead } from "../txn/snapshot/snapshot_locks.ts";
import { checkReadTs, transactionReads } from "../txn/snapshot/snapshot_options.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import type { TxnLayers } from "./txn_layers.ts";

/** Options of {@linkcode Ranges.checksum}. */
export interface RangeChecksumOptions extends CallOptions {
  /**
   * Overall timeout.
   *
   * @default {Infinity} each request has its own timeout
   */
  readonly timeoutMs?: number | undefined;
  /**
   * The read timestamp.
   *
   * @default a new timestamp
   */
  readonly ts?: Timestamp | undefined;
}

/** The checksum of a range at one timestamp. */
export interface RangeChecksum {
  /**
   * The CRC-64/XZ of every key followed by its value, combined by exclusive or: the same for the same entries,
   * whatever their order, regions, keyspace and cluster.
   */
  readonly checksum: bigint;
  /** Entries of the range. */
  readonly keys: number;
  /** Bytes of their keys and values. */
  readonly bytes: number;
  /** The read timestamp. */
  readonly ts: Timestamp;
}

/** What a digest is made with. */
export interface ChecksumContext {
  readonly parts: TxnLayers;
  readonly defaults: CallOptions;
  /** What stands in front of every key where it is stored, and does not count. */
  readonly keyPrefix: Uint8Array;
}

/** Sums up a range; see {@linkcode Ranges.checksum}. */
export async function checksumRange(
  { parts, defaults, keyPrefix }: ChecksumContext,
  input: RangeInput,
  options: RangeChecksumOptions = {},
): Promise<RangeChecksum> {
  const { ts: given } = OPTIONS.ofCall(options);
  const range = toRange(input);
  const { session } = parts;
  const start = startOfLongCall(session, { name: "ranges.checksum", options, defaults });
  return await runOperation(session, start, async (operation) => {
    const ts = given ?? await session.oracle.timestamp(operation);
    return await sumUp({ parts, keyPrefix }, { range, ts }, operation);
  });
}

/** Sums up the entries of each region where they are: no entry travels. */
async function sumUp(
  { parts, keyPrefix }: Omit<ChecksumContext, "defaults">,
  { range, ts }: { readonly range: KeyRange; readonly ts: Timestamp },
  operation: Operation,
): Promise<RangeChecksum> {
  const moment = new Moment(parts, ts, transactionReads(undefined, undefined));
  moment.assertOneMoment("checksum a range");
  const { routing: { regions, concurrency }, settings } = moment.parts.session;
  const rule = ruleWithout(keyPrefix);
  let [checksum, keys, bytes] = [0n, 0, 0];
  const preparing = moment.prepare(operation);
  if (preparing !== undefined) await preparing;
  const work = async (region: Region, part: KeyRange, ofPart: Operation): Promise<Stale | undefined> => {
    const data = await askRegion(moment, { region, range: part, rule }, ofPart);
    if (data === STALE) return STALE;
    const found = readTotals(data);
    checksum ^= found.checksum;
    keys += found.keys;
    bytes += found.bytes;
    return undefined;
  };
  await runShares(regions, {
    range,
    regionsPerTask: 1,
    isByBucket: true,
    concurrency,
    lookUpMs: settings.timeoutMs,
    work: ({ range: share }, ofShare) => runByRegion(regions, { range: share, work }, ofShare),
  }, operation);
  const checking = moment.parts.safePoint.check(moment.ts, operation);
  if (checking !== undefined) await checking;
  return withJson({ checksum, keys, bytes, ts: moment.ts });
}

/**
 * Whether anything in a part within a region is locked by a transaction that writes and has begun by then. The
 * store reads the part for it, also while it is flashed back.
 */
export async function hasLock(
  { parts: { session: { routing: { sender }, settings } }, keyPrefix }: Omit<ChecksumContext, "defaults">,
  { region, range, ts }: { readonly region: Region; readonly range: KeyRange; readonly ts: Timestamp },
  operation: Operation,
): Promise<boolean | typeof STALE> {
  const { startKey: end } = requestBounds(range, true, settings);
  const ranges = [{ start: range.start, end }];
  const body = { tp: CHECKSUM, data: ruleWithout(keyPrefix), startTs: ts, ranges };
  const reply = await sender.send(region, sender.request(COMMANDS.Coprocessor, body), operation);
  if (reply === STALE) return STALE;
  if (reply.otherError !== "") throw refusal(reply.otherError);
  return reply.locked !== undefined;
}

/** Asks for the digest of a part within a region, until no lock is in the way. */
async function askRegion(
  moment: Moment,
  { region, range, rule }: { readonly region: Region; readonly range: KeyRange; readonly rule: Uint8Array },
  operation: Operation,
): Promise<Uint8Array | typeof STALE> {
  const { routing: { sender }, settings } = moment.parts.session;
  // The coprocessor takes an empty end for the first key, as a reverse scan does.
  const { startKey: end } = requestBounds(range, true, settings);
  const body = { tp: CHECKSUM, data: rule, startTs: moment.ts, ranges: [{ start: range.start, end }] };
  let locked: LockedRead | undefined;
  try {
    for (;;) {
      const hasMetLock = locked !== undefined;
      const options = moment.requestOptions({ isFirst: !hasMetLock, keys: 1, hasMetLock });
      const reply = await sender.send(region, sender.request(COMMANDS.Coprocessor, body, options), operation);
      if (reply === STALE) return STALE;
      if (reply.locked !== undefined) {
        locked ??= new LockedRead(moment, { known: moment.known, isLite: false, needsCleanUp: false });
        await locked.settle([reply.locked], operation);
        continue;
      }
      if (reply.otherError === "") return reply.data;
      throw refusal(reply.otherError);
    }
  } finally {
    locked?.done();
  }
}

function refusal(text: string): TikvError {
  return new TikvError("server", `Checksum failed: the store returned "${text}"`, {
    context: { method: "Coprocessor" },
  });
}

/** `tipb.ChecksumRequest` with a rule: keys count without the prefix of their keyspace. */
function ruleWithout(keyPrefix: Uint8Array): Uint8Array {
  const writer = new Writer(32);
  if (keyPrefix.length === 0) return writer.finish();
  writer.tag(4, 2);
  const rule = writer.fork();
  writer.tag(1, 2).varint(0).tag(2, 2).bytes(keyPrefix);
  return writer.join(rule).finish();
}

/** `tipb.ChecksumResponse`. */
function readTotals(data: Uint8Array): Pick<RangeChecksum, "checksum" | "keys" | "bytes"> {
  const reader = new Reader(data);
  let [checksum, keys, bytes] = [0n, 0, 0];
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag >>> 3 === 1) checksum = reader.varint64();
    else if (tag >>> 3 === 2) keys = reader.varintNumber();
    else if (tag >>> 3 === 3) bytes = reader.varintNumber();
    else reader.skip(tag);
  }
  return { checksum, keys, bytes };
}

const OPTIONS = schema.call<RangeChecksumOptions>({ ts: schema.custom((_, ts) => checkReadTs(ts)) });
/** `REQ_TYPE_CHECKSUM` in `src/coprocessor/mod.rs` of TiKV. */
const CHECKSUM = 105n;
