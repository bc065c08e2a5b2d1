// SPDX-License-Identifier: Apache-2.0

import { connect, type Entry, type RangeInput, TikvError } from "../mod.ts";
import { isMvccKey } from "./data_probe.ts";
import { type CommandLine, connectOptionsOf, pdAddressesOf } from "./options.ts";

/**
 * Returns a hint if the range has data of the other mode: raw data with `--txn`, transactional data without.
 * Reading in the wrong mode returns nothing, or MVCC internals. Throws if the cluster does not respond.
 */
export async function otherModeHint(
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
        // A raw scan returns the deleted long values of transactions until GC removes them.
        const keys = await client.raw.scanKeys(range, { limit: RAW_KEYS }).toArray();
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
    if (!isUnreadable(error)) throw error;
  }
  return undefined;
}

/** Whether a range has raw data, for commands that always work on transactional data. */
export async function hasRawData(line: CommandLine, range: RangeInput): Promise<boolean> {
  return await otherModeHint({ ...line, values: { ...line.values, txn: true } }, range) !== undefined;
}

/**
 * Whether all keys are MVCC-encoded. On API V1, a raw scan returns the long values of transactions under such
 * keys; short values are inlined in the write column family.
 */
export function areMvccKeys(entries: readonly Pick<Entry, "key">[]): boolean {
  return entries.every(({ key }) => isMvccKey(key));
}

/** Whether an error means that the stores do not serve this mode in the range. */
export function isUnreadable(error: unknown): boolean {
  return TikvError.is(error) && UNREADABLE.has(error.kind);
}

const UNREADABLE: ReadonlySet<TikvError["kind"]> = new Set(["unsupported", "mixed-mode", "codec", "server"]);
const RAW_KEYS = 64;
