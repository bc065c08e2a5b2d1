// SPDX-License-Identifier: Apache-2.0

import { concatBytes } from "../bytes/concat.ts";
import { hex } from "../bytes/hex.ts";
import { describeType } from "../bytes/utf8.ts";
import type { Codec } from "../codec/codec.ts";
import { kindOf, TikvError, TxnAbortedError } from "../errors.ts";
import { assertKeySize } from "../plan/size_limits.ts";
import { VERSIONSTAMP_BYTES } from "../txn/buffer/undo_log.ts";
import type { TxnContext } from "../txn/context.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import { GET_INTERNALS, type ViewInternals } from "../txn/transaction/composite_call.ts";
import { physicalMsOf, timestampOf } from "../types.ts";
import {
  decodeHeader,
  encodeEntry,
  encodeHeader,
  ENTRY_PREFIX,
  HEADER_KEY,
  LAST_POSITION,
  lastPositionAt,
  type LogLayout,
  timestampAt,
} from "./layout.ts";
import { positionOf, positionRange, readTrimMarker } from "./page.ts";
import type { LogWriter } from "./types.ts";

/** Creates per-transaction writers for one log, and validates its header once per client and prefix. */
export class LogWriters<V extends Codec<unknown>> {
  readonly #layout: LogLayout<V>;
  /** Keyed by the client's settings and the log's prefix. */
  readonly #checks = new WeakMap<object, Map<string, Promise<void>>>();

  constructor(layout: LogLayout<V>) {
    this.#layout = layout;
  }

  bind(txn: object): LogWriter<V> {
    const internals = (txn as { [GET_INTERNALS]?: () => ViewInternals } | undefined)?.[GET_INTERNALS]?.();
    if (internals === undefined) {
      throw new TypeError(`Invalid argument of in(), ${describeType(txn)}: expected a transaction`);
    }
    const { core } = internals;
    if (core.pipeline !== undefined) {
      throw new TikvError("misuse", 'Cannot append to a log: the transaction was begun with "pipelined"');
    }
    const { codec, windowMs } = this.#layout;
    const logPrefix = concatBytes(internals.prefix, codec.prefix);
    const prefix = concatBytes(logPrefix, ENTRY_PREFIX);
    assertKeySize(core.txn.session.settings, concatBytes(prefix, new Uint8Array(VERSIONSTAMP_BYTES)), "txn");
    const prepare = (): Promise<void> => this.#checkOnce(core.txn, logPrefix);
    return {
      append: (value) => {
        core.assertActive("append to a log");
        core.buffer.putVersionstamped({ prefix, value: encodeEntry(this.#layout, value), windowMs, prepare });
      },
    };
  }

  #checkOnce(txn: TxnContext, logPrefix: Uint8Array): Promise<void> {
    const { settings } = txn.session;
    const checks = this.#checks.get(settings) ?? new Map<string, Promise<void>>();
    this.#checks.set(settings, checks);
    const id = hex(logPrefix);
    const cachedCheck = checks.get(id);
    if (cachedCheck !== undefined) return cachedCheck;
    if (checks.size >= MAX_CACHED_CHECKS) checks.clear();
    const check = this.#check(txn, logPrefix);
    checks.set(id, check);
    check.catch(() => checks.delete(id));
    return check;
  }

  async #check(context: TxnContext, logPrefix: Uint8Array): Promise<void> {
    const { startTs } = context;
    const open = (txn: object): Promise<void> =>
      openLog((txn as Transaction).sub(logPrefix), this.#layout.windowMs);
    await context.runInNewTxn?.(open).catch((cause: unknown) => {
      if (kindOf(cause) !== "undetermined") throw cause;
      // Only the header write is undetermined. The appending transaction has not prewritten, so it is safe to
      // retry.
      throw new TxnAbortedError("Cannot append to the log: its header was not confirmed", { startTs, cause });
    });
  }
}

/** Validates the log's header, or creates it. Throws if new entries would sort before existing ones. */
async function openLog(view: Transaction, windowMs: number): Promise<void> {
  const newEntryPosition = lastPositionAt(view.readTs + timestampOf(BigInt(windowMs), 0n));
  const [header, trimMarker, [futureKey]] = await Promise.all([
    view.get(HEADER_KEY),
    readTrimMarker(view),
    view.scanKeys(positionRange(newEntryPosition, LAST_POSITION), { reverse: true, limit: 1 }).toArray(),
  ]);
  // Writers with different windows would not lose entries, but could violate causal order.
  const storedWindowMs = header === undefined ? windowMs : decodeHeader(header);
  if (storedWindowMs !== windowMs) {
    throw new TikvError(
      "misuse",
      `Cannot append to the log with "windowMs" ${windowMs}: it was created with ${storedWindowMs}. ` +
        "To change the window, stop all writers and delete the log's header",
    );
  }
  // If the last position is ahead of new entries, a reader resuming from it would skip them.
  const lastPosition = futureKey === undefined ? trimMarker : positionOf(futureKey);
  if (lastPosition > newEntryPosition) {
    const aheadMs = physicalMsOf(timestampAt(lastPosition)) - physicalMsOf(timestampAt(newEntryPosition));
    throw new TikvError(
      "misuse",
      `Cannot append to the log: its last position is ${aheadMs} ms ahead of a new entry's. It was copied from ` +
        "a cluster with later timestamps, or had a longer window. Wait that long, or advance PD's TSO",
    );
  }
  if (header === undefined) view.put(HEADER_KEY, encodeHeader(windowMs));
}

const MAX_CACHED_CHECKS = 10_000;
