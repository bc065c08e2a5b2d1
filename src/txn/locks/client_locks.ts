// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import { isMessage } from "@bufbuild/protobuf";
import { deepCopy, toBytesCopy } from "../../bytes/ownership.ts";
import type { WriteOutcome } from "../../errors.ts";
import { attachToJsonDeep } from "../../bytes/json_form.ts";
import { isEmptyRange, type KeyRange, type RangeInput, toRange } from "../../bytes/key_range.ts";
import { describeType, type KeyInput } from "../../bytes/utf8.ts";
import { checkCallOptions } from "../../config/checks.ts";
import * as schema from "../../config/schema.ts";
import { runOperation } from "../../observe/lifecycle.ts";
import { type CallOptions, MAX_TS, type Timestamp } from "../../types.ts";
import { scanLocksUntruncated } from "./lock_scan.ts";
import { toWriteOutcome } from "./txn_status.ts";
import type { ResolvingLock } from "./lock.ts";
import { checkReadTs } from "../snapshot/snapshot_options.ts";
import type { SnapshotDependencies } from "../snapshot/snapshot_context.ts";

/** Options of {@linkcode Locks.resolve}. */
export interface ResolveLocksOptions extends CallOptions {
  /**
   * Resolves for a read at this timestamp, which may proceed before the locks are removed.
   *
   * @default {undefined} locks are resolved as for a write
   */
  readonly readTs?: Timestamp | undefined;
  /**
   * Resolves only the given locks. Otherwise all locks of a large transaction in the region are resolved.
   *
   * @default {false}
   */
  readonly lite?: boolean | undefined;
  /** @deprecated Use `lite`. */
  readonly onlyThese?: boolean | undefined;
  /** The request source reported in store statistics. */
  readonly requestSource?: string | undefined;
}

/** Options of {@linkcode Locks.scan}. */
export interface ScanLocksOptions extends CallOptions {
  /**
   * Omits the locks of transactions that started after this timestamp.
   *
   * @default {undefined} a new timestamp
   */
  readonly maxTs?: Timestamp | undefined;
}

/** The result of {@linkcode Locks.resolve}. */
export interface ResolvedLocks {
  /** Milliseconds until a live transaction may expire or should be rechecked; 0 to retry immediately. */
  readonly waitMs: number;
  /** Start timestamps of transactions whose locks a read may ignore (`resolved_locks`). */
  readonly ignored: readonly Timestamp[];
  /** Start timestamps of transactions whose locked values a read may see (`committed_locks`). */
  readonly readThrough: readonly Timestamp[];
}

/**
 * Lock inspection and resolution, for tools and libraries that send their own requests. The client's reads
 * and writes resolve locks automatically.
 */
export interface Locks {
  /** The current lock waits of this client's transactions and snapshots. */
  waiting(): readonly ResolvingLock[];

  /**
   * Returns a transaction's outcome, waiting for a live one within the call's timeout. A transaction with no
   * record on its primary key is rolled back to make the result final, so do not query a transaction that has
   * not prewritten yet. Once the GC safe point has passed its startTs, the outcome is `unknown` unless its
   * commit record remains.
   *
   * @example Query a transaction's outcome
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const txn = await client.begin();
   * txn.put("greeting", "hello");
   * const { commitTs } = await txn.commit();
   * const outcome = await client.locks.outcome({ startTs: txn.startTs, primary: "greeting" });
   * assert.deepEqual(outcome, { state: "committed", commitTs });
   * await client.close();
   * ```
   */
  outcome(
    txn: { readonly startTs: Timestamp; readonly primary: KeyInput },
    options?: CallOptions,
  ): Promise<WriteOutcome>;

  /** @deprecated Use `outcome()`. */
  endOf(
    txn: { readonly startTs: Timestamp; readonly primary: KeyInput },
    options?: CallOptions,
  ): Promise<WriteOutcome>;

  /**
   * Checks the transactions that own the given locks (from key errors), and resolves the locks of finished
   * ones. For live transactions the result has a wait time.
   *
   * Costs one round trip per transaction, more for abandoned async commits, plus one per region for writes.
   */
  resolve(locks: Iterable<LockInfo>, options?: ResolveLocksOptions): Promise<ResolvedLocks>;

  /**
   * Lists the locks in a range in key order. A key locked in share mode appears once, with its locks in
   * `sharedLockInfos`. `timeoutMs` applies per page of up to 1024 locks.
   *
   * @example List the locks in a range
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const txn = await client.begin({ mode: "pessimistic" });
   * await txn.getForUpdate("seat/12");
   * const owners: bigint[] = [];
   * for await (const lock of client.locks.scan({ prefix: "seat/" })) owners.push(lock.lockVersion);
   * assert.deepEqual(owners, [txn.startTs]);
   * await txn.rollback();
   * await client.close();
   * ```
   */
  scan(range: RangeInput, options?: ScanLocksOptions): AsyncGenerator<LockInfo, void, undefined>;
}

/** Implements `client.locks`. */
export function createLocks({ session, locks, clock }: SnapshotDependencies, defaults: CallOptions): Locks {
  async function* scanPages(
    range: KeyRange,
    requestedTs: Timestamp | undefined,
    options: CallOptions,
  ): AsyncGenerator<LockInfo, void, undefined> {
    let maxTs = requestedTs;
    let remainingRange: KeyRange | undefined = isEmptyRange(range) ? undefined : range;
    while (remainingRange !== undefined) {
      const pageRange: KeyRange = remainingRange;
      const page = await runOperation(
        session,
        { name: "locks.scan", options, defaults },
        async (operation) => {
          // No cached timestamp is as late as MAX_TS, so this fetches a new one.
          maxTs ??= await clock.now(operation, MAX_TS);
          await clock.assertPast(maxTs, operation, "scan locks up to");
          return await scanLocksUntruncated(
            { routing: session.routing, locks },
            { range: pageRange, maxTs },
            operation,
          );
        },
      );
      yield* page.locks.map(deepCopy);
      remainingRange = page.rest;
    }
  }

  const outcome: Locks["outcome"] = async ({ startTs, primary }, options) => {
    checkCallOptions(options);
    const checkedTs = checkReadTs(startTs);
    if (checkedTs === undefined) {
      throw new TypeError(`Cannot use undefined as "startTs": expected a timestamp`);
    }
    const txn = { startTs: checkedTs, primary: toBytesCopy(primary) };
    const start = { name: "locks.endOf", options, defaults };
    return await runOperation(
      session,
      start,
      async (operation) => toWriteOutcome(await locks.getOutcome(txn, operation)),
    );
  };

  return {
    waiting: () => attachToJsonDeep(locks.lockWaits.list()),

    scan(input, options = {}): AsyncGenerator<LockInfo, void, undefined> {
      const { maxTs: checkedTs, ...call } = SCAN_OPTIONS_SCHEMA.ofCall(options);
      if (checkedTs === MAX_TS) throw new RangeError('Cannot use "latest" as "maxTs": expected a timestamp');
      return scanPages(toRange(input), checkedTs, call);
    },

    outcome,
    endOf: outcome,

    async resolve(inputLocks, options = {}): Promise<ResolvedLocks> {
      const { readTs: callerTs, lite: isLite, requestSource, ...call } = RESOLVE_OPTIONS_SCHEMA
        .ofCall(options);
      const checkedLocks = Array.from(inputLocks, checkLock);
      const start = { name: "locks.resolve", options: call, defaults };
      const { waitMs, ignored, readThrough } = await runOperation(
        session,
        start,
        async (operation) => {
          if (callerTs !== undefined && callerTs !== MAX_TS) await clock.assertPast(callerTs, operation);
          return await locks.resolve(checkedLocks, {
            // A callerTs of 0 does not push min_commit_ts.
            callerTs: callerTs ?? 0n,
            mode: callerTs === undefined ? "write" : "read",
            isLite,
            context: requestSource === undefined ? undefined : { requestSource },
          }, operation);
        },
      );
      return attachToJsonDeep({
        waitMs,
        ignored: ignored as readonly Timestamp[],
        readThrough: readThrough as readonly Timestamp[],
      });
    },
  };
}

function checkLock(lock: unknown): LockInfo {
  if (isMessage(lock, compact.kvrpcpb_LockInfo)) return deepCopy(lock);
  throw new TypeError(`Cannot resolve ${describeType(lock)}: expected a lock as returned by TiKV`);
}

const readTs = schema.custom((_, ts: Timestamp) => checkReadTs(ts));
const SCAN_OPTIONS_SCHEMA = schema.call<ScanLocksOptions>({ maxTs: readTs });
const RESOLVE_OPTIONS_SCHEMA = schema.call<Omit<ResolveLocksOptions, "onlyThese">>({
  readTs,
  lite: schema.boolean.default(false).orNull(),
  requestSource: schema.text,
}, { onlyThese: "lite" });
