// SPDX-License-Identifier: Apache-2.0
// What a transaction has flushed, read back. Only the transaction itself sees it so.

import type { Operation } from "../../async/operation.ts";
import { copyBytes, EMPTY } from "../../bytes/concat.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import { sendItems } from "../../plan/dispatch.ts";
import { type PageCalls, type PageRequest, type PartialPage, scanPages } from "../../plan/scan.ts";
import type { ScanRequest } from "../../plan/scan_request.ts";
import type { Pages } from "../../plan/typed_reader.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { Op } from "../../../gen/kvrpcpb_pb.ts";
import type { TxnIdentity } from "../identity.ts";
import type { LayerEntry } from "./layers.ts";
import { countLocks } from "../locks/lock.ts";
import { lockWaitError, writeErrorOf } from "../locks/write_error.ts";

/**
 * Reads keys. An empty value is a delete, and a key that is not in the map was not flushed: it is what the
 * snapshot says. Taken for the same, deleted keys would come back.
 */
export async function readFlushed(
  txn: TxnIdentity,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<KeyMap<Uint8Array>> {
  const found = new KeyMap<Uint8Array>();
  if (keys.length === 0) return found;
  const { routing } = txn.session;
  await sendItems(routing, {
    items: keys,
    keyOf: (key) => key,
    most: KEYS_PER_REQUEST,
    request: (items) => {
      const body = { keys: [...items], version: txn.startTs };
      return routing.sender.request(COMMANDS.KvBufferBatchGet, body, { context: txn.context });
    },
    take: ({ error, pairs }) => {
      const failure = error ?? pairs.find((pair) => pair.error !== undefined)?.error;
      if (failure !== undefined) throw writeErrorOf(failure, { txn, method: "KvBufferBatchGet" });
      for (const { key, value } of pairs) found.set(key, copyBytes(value));
    },
  }, operation);
  return found;
}

/** The flushed writes of a range, in order: stores tell of locks, and then of what is in those of this transaction. */
export function scanFlushed(txn: TxnIdentity, scan: ScanRequest, calls: PageCalls): Pages<LayerEntry> {
  const { isKeysOnly } = scan;
  return scanPages(scan, (page, operation) => loadPage(txn, { page, isKeysOnly }, operation), calls);
}

async function loadPage(
  txn: TxnIdentity,
  { page, isKeysOnly }: { readonly page: PageRequest; readonly isKeysOnly: boolean },
  operation: Operation,
): Promise<PartialPage<LayerEntry> | typeof STALE> {
  const { sender } = txn.session.routing;
  const { region, range, limit } = page;
  const body = { maxVersion: txn.startTs, startKey: range.start, endKey: range.end, limit };
  for (;;) {
    operation.deadline.throwIfExpired("scan the flushed writes");
    const request = sender.request(COMMANDS.KvScanLock, body, { context: txn.context });
    const reply = await sender.send(region, request, operation);
    if (reply === STALE) return STALE;
    const { error, locks } = reply;
    if (error?.locked !== undefined) {
      // An async commit that is just being written: over in a moment.
      const cause = lockWaitError(txn, error.locked, "it is being written");
      await operation.backoffs.wait("txnLockFast", cause, { regionId: region.id });
      continue;
    }
    if (error !== undefined) throw writeErrorOf(error, { txn, method: "KvScanLock" });
    const own = locks.filter(({ lockVersion }) => lockVersion === txn.startTs);
    const puts = own.filter(({ lockType }) => lockType !== Op.Del).map(({ key }) => key);
    const values = isKeysOnly ? undefined : await readFlushed(txn, puts, operation);
    const entries = own.map(({ key, lockType }): LayerEntry => {
      if (lockType === Op.Del) return { key, value: undefined };
      if (values === undefined) return { key: copyBytes(key), value: EMPTY };
      const value = values.get(key);
      // Empty: deleted since its lock was seen.
      return { key: copyBytes(key), value: value === undefined || value.length === 0 ? undefined : value };
    });
    // Locks of others count for the limit of the store.
    return { entries, lastKey: countLocks(locks) < limit ? undefined : locks.at(-1)?.key };
  }
}

/** client-go's `batchGetSize`. */
const KEYS_PER_REQUEST = 5_120;
