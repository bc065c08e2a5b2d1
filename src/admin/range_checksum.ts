// SPDX-License-Identifier: Apache-2.0
// The checksum of a range at one timestamp, computed by the stores.

import { attachToJson } from "../bytes/json_form.ts";
import { type RangeInput, toRange } from "../bytes/key_range.ts";
import * as schema from "../config/schema.ts";
import { longCallOptions, runOperation } from "../observe/lifecycle.ts";
import { SnapshotContext } from "../txn/snapshot/snapshot_context.ts";
import { computeChecksum } from "../txn/snapshot/snapshot_checksum.ts";
import { checkReadTs, txnSnapshotSettings } from "../txn/snapshot/snapshot_options.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import type { RangeContext } from "./context.ts";

/** Options of {@linkcode Ranges.checksum}. */
export interface RangeChecksumOptions extends CallOptions {
  /**
   * Overall timeout.
   *
   * @default {Infinity} only per-request timeouts apply
   */
  readonly timeoutMs?: number | undefined;
  /**
   * The read timestamp.
   *
   * @default the current timestamp
   */
  readonly ts?: Timestamp | undefined;
}

/** The checksum of a range at one timestamp. */
export interface RangeChecksum {
  /**
   * The XOR of the CRC-64/XZ of each key followed by its value. It does not depend on order, regions,
   * keyspace or cluster.
   */
  readonly checksum: bigint;
  /** The number of entries. */
  readonly keys: number;
  /** The total size of their keys and values. */
  readonly bytes: number;
  /** The read timestamp. */
  readonly ts: Timestamp;
}

/** Implements {@linkcode Ranges.checksum}. */
export async function checksumRange(
  context: RangeContext,
  input: RangeInput,
  options: RangeChecksumOptions = {},
): Promise<RangeChecksum> {
  const { ts: requestedTs } = OPTIONS_SCHEMA.ofCall(options);
  const range = toRange(input);
  const { session, defaults, keyPrefix } = context;
  const operationStart = longCallOptions(session, { name: "ranges.checksum", options, defaults });
  return await runOperation(session, operationStart, async (operation) => {
    const ts = requestedTs ?? await session.oracle.timestamp(operation);
    const snapshot = new SnapshotContext(context, ts, txnSnapshotSettings(undefined, undefined));
    snapshot.assertFixedTs("checksum a range");
    return attachToJson({ ...await computeChecksum(snapshot, { range, keyPrefix }, operation), ts });
  });
}

const OPTIONS_SCHEMA = schema.call<RangeChecksumOptions>({ ts: schema.custom((_, ts) => checkReadTs(ts)) });
