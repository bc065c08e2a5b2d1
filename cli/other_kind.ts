// SPDX-License-Identifier: Apache-2.0
// Raw data and what transactions write are two things. Who reads the wrong one sees nothing, or the insides of the
// other, and should be told.

import { connect, type Entry, type RangeInput, TikvError } from "../mod.ts";
import { isMvccKey } from "./data_probe.ts";
import { type CommandLine, connectOptionsOf, pdAddressesOf } from "./options.ts";

/**
 * What to say when a range has data of the kind that was not asked for: with `--txn` raw data, and without
 * it that of transactions. Undefined if there is none; throws if the cluster does not respond.
 */
export async function otherKindIn(
  line: CommandLine,
  range: RangeInput,
  timeoutMs?: number,
): Promise<string | undefined> {
  const isTxn = line.values.txn === true;
  const options = {
    ...await connectOptionsOf(line),
    mode: isTxn ? "raw" : "txn",
    ...timeoutMs === undefined ? {} : { timeoutMs },
  } as const;
  try {
    const client = await connect(pdAddressesOf(line), options);
    try {
      if (isTxn) {
        // Deleted long values of transactions show in a raw scan until GC removes them.
        const keys = await client.raw.scanKeys(range, { limit: RAW_KEYS }).toArray();
        if (!isInsideOfTransactions(keys.map((key) => ({ key })))) {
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
    // Stores of API version "v1ttl" have no transactions, and regions that were cut for one kind cannot be
    // read by the other.
    if (!isUnreadable(error)) throw error;
  }
  return undefined;
}

/** Whether a range has raw data, for commands that always work on transactional data. */
export async function hasRawData(line: CommandLine, range: RangeInput): Promise<boolean> {
  return await otherKindIn({ ...line, values: { ...line.values, txn: true } }, range) !== undefined;
}

/**
 * Whether all keys look like those under which API version 1 keeps long values of transactions: encoded,
 * and with a timestamp behind them. A raw scan shows them, and lacks the short ones.
 */
export function isInsideOfTransactions(entries: readonly Pick<Entry, "key">[]): boolean {
  return entries.every(({ key }) => isMvccKey(key));
}

/** Whether an error means that the stores do not serve this mode in the range. */
export function isUnreadable(error: unknown): boolean {
  return TikvError.is(error) && UNREADABLE.has(error.kind);
}

const UNREADABLE: ReadonlySet<TikvError["kind"]> = new Set(["unsupported", "mixed-mode", "codec", "server"]);
const RAW_KEYS = 64;
