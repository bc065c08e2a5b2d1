// SPDX-License-Identifier: Apache-2.0
// Reads a pipelined transaction's own flushed writes.

import type { Operation } from "../../async/operation/operation.ts";
import { copyBytes, EMPTY } from "../../bytes/concat.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import { sendItems } from "../../plan/dispatch.ts";
import { type PageRequest, type PartialPage, type ScanContext, scanPages } from "../../plan/scan.ts";
import type { ScanRequest } from "../../plan/scan_options.ts";
import type { Pages } from "../../plan/typed_reader.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { Op } from "../../../gen/kvrpcpb_pb.ts";
import type { TxnContext } from "../context.ts";
import type { LayerEntry } from "./layers.ts";
import { countLocks } from "../locks/lock.ts";
import { lockWaitError, toWriteError } from "../locks/write_error.ts";

/**
 * Reads keys with BufferBatchGet. An empty value is a delete; a missing key was not flushed and must be read
 * from the snapshot. Confusing the two would resurrect deleted keys.
 */
export async function readFlushed(
  txn: TxnContext,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<KeyMap<Uint8Array>> {
  const values = new KeyMap<Uint8Array>();
  if (keys.length === 0) return values;
  const { routing } = txn.session;
  await sendItems(routing, {
    items: keys,
    keyOf: (key) => key,
    maxSize: KEYS_PER_REQUEST,
    request: (items) => {
      const body = { keys: [...items], version: txn.startTs };
      return routing.sender.request(COMMANDS.KvBufferBatchGet, body, { context: txn.context });
    },
    onResponse: ({ error, pairs }) => {
      const failure = error ?? pairs.find((pair) => pair.error !== undefined)?.error;
      if (failure !== undefined) throw toWriteError(failure, { txn, method: "KvBufferBatchGet" });
      for (const { key, value } of pairs) values.set(key, copyBytes(value));
    },
  }, operation);
  return values;
}

/** Scans the flushed writes in key order: ScanLock finds the keys, and BufferBatchGet reads their values. */
export function scanFlushed(txn: TxnContext, scan: ScanRequest, scanContext: ScanContext): Pages<LayerEntry> {
  const { isKeysOnly } = scan;
  return scanPages(scan, (page, operation) => loadPage(txn, { page, isKeysOnly }, operation), scanContext);
}

async function loadPage(
  txn: TxnContext,
  { page, isKeysOnly }: { readonly page: PageRequest; readonly isKeysOnly: boolean },
  operation: Operation,
): Promise<PartialPage<LayerEntry> | typeof STALE> {
  const { sender } = txn.session.routing;
  const { region, range, limit } = page;
  const body = { maxVersion: txn.startTs, startKey: range.start, endKey: range.end, limit };
  for (;;) {
    operation.deadline.throwIfExpired("scan the flushed writes");
    const request = sender.request(COMMANDS.KvScanLock, body, { context: txn.context });
    const response = await sender.send(region, request, operation);
    if (response === STALE) return STALE;
    const { error, locks } = response;
    if (error?.locked !== undefined) {
      // The in-memory lock of an async commit; it is released shortly.
      const cause = lockWaitError(txn, error.locked, "it is being written");
      await operation.backoffs.wait("txnLockFast", cause, { regionId: region.id });
      continue;
    }
    if (error !== undefined) throw toWriteError(error, { txn, method: "KvScanLock" });
    const ownLocks = locks.filter(({ lockVersion }) => lockVersion === txn.startTs);
    const puts = ownLocks.filter(({ lockType }) => lockType !== Op.Del).map(({ key }) => key);
    const values = isKeysOnly ? undefined : await readFlushed(txn, puts, operation);
    const entries = ownLocks.map(({ key, lockType }): LayerEntry => {
      if (lockType === Op.Del) return { key, value: undefined };
      if (values === undefined) return { key: copyBytes(key), value: EMPTY };
      const value = values.get(key);
      // An empty value means that the key was deleted after ScanLock.
      return { key: copyBytes(key), value: value === undefined || value.length === 0 ? undefined : value };
    });
    // Other transactions' locks also count toward the limit.
    return { entries, lastKey: countLocks(locks) < limit ? undefined : locks.at(-1)?.key };
  }
}

/** client-go's `batchGetSize`. */
const KEYS_PER_REQUEST = 5_120;
