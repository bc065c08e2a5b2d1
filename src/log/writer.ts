// SPDX-License-Identifier: Apache-2.0

import { concatBytes } from "../bytes/concat.ts";
import { hex } from "../bytes/hex.ts";
import { nameOf } from "../bytes/utf8.ts";
import type { Codec } from "../codec/codec.ts";
import { kindOf, TikvError, TxnAbortedError } from "../errors.ts";
import { assertKeySize } from "../plan/key_size.ts";
import { STAMP_BYTES } from "../txn/buffer/stamped_write.ts";
import type { TxnIdentity } from "../txn/identity.ts";
import { CORE } from "../txn/transaction/composed_call.ts";
import type { ViewInternals } from "../txn/transaction/view.ts";
import { decodeHeader, encodeEntry, encodeHeader, ENTRIES, HEADER, type LogLayout } from "./layout.ts";
import type { LogWriter } from "./types.ts";

/** Binds one definition to transactions, and checks its stored header once per client and prefix. */
export class LogWriters<V extends Codec<unknown>> {
  readonly #layout: LogLayout<V>;
  /** By the settings of a client, and the header's key. */
  readonly #checks = new WeakMap<object, Map<string, Promise<void>>>();

  constructor(layout: LogLayout<V>) {
    this.#layout = layout;
  }

  bind(txn: object): LogWriter<V> {
    const internals = (txn as { [CORE]?: () => ViewInternals } | undefined)?.[CORE]?.();
    if (internals === undefined) {
      throw new TypeError(`Invalid argument of in(), ${nameOf(txn)}: expected a transaction`);
    }
    const { core } = internals;
    if (core.pipeline !== undefined) {
      throw new TikvError("misuse", 'Cannot append to a log: the transaction was begun with "pipelined"');
    }
    const { coding, windowMs } = this.#layout;
    const root = concatBytes(internals.prefix, coding.prefix);
    const prefix = concatBytes(root, ENTRIES);
    assertKeySize(core.txn.session.settings, concatBytes(prefix, new Uint8Array(STAMP_BYTES)), "txn");
    const prepare = (): Promise<void> => this.#checkOnce(core.txn, concatBytes(root, HEADER));
    return {
      append: (value) => {
        core.assertActive("append to a log");
        core.buffer.putStamped({ prefix, value: encodeEntry(this.#layout, value), windowMs, prepare });
      },
    };
  }

  #checkOnce(txn: TxnIdentity, key: Uint8Array): Promise<void> {
    const { settings } = txn.session;
    const checks = this.#checks.get(settings) ?? new Map<string, Promise<void>>();
    this.#checks.set(settings, checks);
    const id = hex(key);
    const known = checks.get(id);
    if (known !== undefined) return known;
    if (checks.size >= MAX_CHECKS) checks.clear();
    const check = this.#check(txn, key);
    checks.set(id, check);
    check.catch(() => checks.delete(id));
    return check;
  }

  /** Writers with different windows would not lose entries, but could order an effect before its cause. */
  async #check({ putIfAbsent, startTs }: TxnIdentity, key: Uint8Array): Promise<void> {
    const { windowMs } = this.#layout;
    const header = encodeHeader(windowMs);
    const stored = await putIfAbsent?.(key, header).catch((cause: unknown) => {
      if (kindOf(cause) !== "undetermined") throw cause;
      // The appending transaction has sent nothing, so its own outcome is certain.
      throw new TxnAbortedError("Cannot append to the log: its header was not confirmed", { startTs, cause });
    });
    const storedMs = decodeHeader(stored ?? header);
    if (storedMs === windowMs) return;
    throw new TikvError(
      "misuse",
      `Cannot append to the log with "windowMs" ${windowMs}: it was created with ${storedMs}. ` +
        "To change the window, stop all writers and delete the log's header",
    );
  }
}

const MAX_CHECKS = 10_000;
