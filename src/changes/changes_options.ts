// SPDX-License-Identifier: Apache-2.0

import { describeType } from "../bytes/utf8.ts";
import { assertValidTs } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import type { Timestamp } from "../types.ts";

/** Options of `client.changes()`. */
export interface ChangesOptions {
  /**
   * Starts after this timestamp, such as a snapshot's `ts`. Passing a cursor here is deprecated.
   *
   * @default the current timestamp
   */
  readonly since?: Timestamp | string | undefined;
  /** Resumes after the event with this `cursor`. Takes precedence over `since`. */
  readonly cursor?: string | undefined;
  /**
   * The data mode of the feed. A raw feed requires API version 2, and reports each write request as a
   * transaction, with a 3-second delay and without old values. It may omit overwritten values, and starts 10
   * seconds before `since`.
   *
   * @default {"txn"} or `"raw"` if that is the client's `dataMode`
   */
  readonly dataMode?: "raw" | "txn" | undefined;
  /** @deprecated Use `dataMode`. */
  readonly mode?: "raw" | "txn" | undefined;
  /** Ends the feed: the next read rejects with the signal's reason, and buffered events are discarded. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Skips transactions with this `txnSource`, for example to ignore the consumer's writes. Use 16 to 255;
   * TiCDC reserves the other values.
   */
  readonly exceptSource?: number | bigint | undefined;
  /**
   * TTL of the GC barrier in milliseconds: how long a crashed reader has to resume from its cursor. A client's
   * readers share one barrier, with the longest of their TTLs. A reader that reads no event for this long, and
   * for at least 5 minutes, stops blocking GC too.
   *
   * @default {300_000} 5 minutes
   */
  readonly historyTtlMs?: number | undefined;
  /**
   * Approximate memory limit for undelivered changes. The excess is spilled to `spillDirectory` if set, and
   * is otherwise dropped and refetched later. All feeds of a client together buffer at most twice the default,
   * or twice the largest of their limits. In Cloudflare Workers the default is 16 MiB.
   *
   * @default {67_108_864} 64 MiB
   */
  readonly maxBufferedBytes?: number | undefined;
  /**
   * An existing directory in which a backlog larger than the buffer is sorted. Without one, the cost of catching up
   * is quadratic in the backlog, and the client emits a warning. The files are unencrypted and unlinked on
   * creation. An I/O error ends the feed with a `misuse` error; its cursors stay valid.
   */
  readonly spillDirectory?: string | undefined;
}

export function checkChangesOptions(options: ChangesOptions): void {
  CHANGES_OPTIONS_SCHEMA.read("the options of the changes", options);
}

// Defaults are applied later: some depend on the client, and the rest are set by `ChangeReader`, which has
// other callers too.
const CHANGES_OPTIONS_SCHEMA = schema.object<ChangesOptions, ChangesOptions>({
  since: schema.asGiven((name, since) => {
    if (typeof since === "bigint") return assertValidTs(name, since);
    if (typeof since === "string") return;
    throw new TypeError(`Cannot use ${describeType(since)} as "${name}": expected a cursor or a timestamp`);
  }),
  cursor: schema.text,
  dataMode: schema.oneOf("raw", "txn"),
  mode: schema.oneOf("raw", "txn"),
  signal: schema.signal,
  exceptSource: schema.uint64,
  historyTtlMs: schema.number(1_000, 2 ** 31 - 1),
  maxBufferedBytes: schema.number(1, Number.MAX_SAFE_INTEGER),
  spillDirectory: schema.text.map((path, name) => {
    if (path === "") throw new RangeError(`"${name}" is empty: expected the path of a directory`);
    return path;
  }),
});
