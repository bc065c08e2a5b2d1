// SPDX-License-Identifier: Apache-2.0
// Flashes a range back to an earlier timestamp. All regions enter the flashback state before any is restored,
// so readers never see a mix of old and new data.

import { Deadline } from "../async/time/deadline.ts";
import { Operation } from "../async/operation/operation.ts";
import { crc64 } from "../bytes/crc64.ts";
import { attachToJsonDeep } from "../bytes/json_form.ts";
import { isEmptyRange, type KeyRange, type RangeInput, toRange } from "../bytes/key_range.ts";
import { utf8Encode } from "../bytes/utf8.ts";
import { TikvError, TimeoutError, UnfinishedFlashbackError } from "../errors.ts";
import * as schema from "../config/schema.ts";
import { decodeCursor, encodeCursor } from "../plan/cursor.ts";
import { runSubranges } from "../plan/range_task.ts";
import { longCallOptions, runOperation } from "../observe/lifecycle.ts";
import { isRegionError } from "../region/failure/region_error.ts";
import type { BarrierRef, BarrierRequest } from "./gc/barriers.ts";
import { forceResolveRange } from "../txn/locks/lock_scan.ts";
import { type Concurrency, CONCURRENCY_SCHEMA, requireBoundedRange } from "./range_removal.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import {
  enterFlashbackState,
  exitFlashbackState,
  FlashbackCancelledError,
  type FlashbackTimestamps,
  hasWriteLocks,
  prewriteRegions,
  restoreRegions,
} from "./flashback_regions.ts";
import { splitAt } from "./range_split.ts";
import type { RangeContext } from "./context.ts";

/** Options of {@linkcode Ranges.cancelFlashback}. */
export interface CancelFlashbackOptions extends CallOptions {
  /**
   * Overall timeout. In-flight regions are allowed to finish.
   *
   * @default {Infinity} no timeout
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Regions processed in parallel.
   *
   * @default {regionConcurrency} the client's setting
   */
  readonly concurrency?: number | undefined;
}

/** Options of {@linkcode Ranges.flashback}. */
export interface FlashbackOptions extends CancelFlashbackOptions {
  /** The timestamp to restore, inclusive. */
  readonly to: Timestamp;
  /**
   * Resumes an unfinished flashback with the same range and `to`: {@linkcode UnfinishedFlashbackError.cursor}
   * or {@linkcode FlashbackProgress.cursor}.
   */
  readonly cursor?: string | undefined;
  /** Called at each step and after each region. If it throws, the call fails. */
  readonly onProgress?: ((progress: FlashbackProgress) => void) | undefined;
}

/** Progress of {@linkcode Ranges.flashback}. */
export interface FlashbackProgress {
  /** The current phase: `close` is PrepareFlashbackToVersion, and `restore` is FlashbackToVersion. */
  readonly step: "close" | "restore";
  /** Number of regions completed in this phase. */
  readonly regions: number;
  /** A cursor that resumes the flashback from any process; undefined before the restore step. */
  readonly cursor: string | undefined;
}

/** Result of {@linkcode Ranges.flashback}. */
export interface FlashbackResult {
  /** The number of regions restored. */
  readonly regions: number;
  /** The last timestamp before the flashback; flash back to it to undo. */
  readonly beforeTs: Timestamp;
}

/** Result of {@linkcode Ranges.cancelFlashback}. */
export interface CancelFlashbackResult {
  /** Number of regions that were in the flashback state. */
  readonly regions: number;
}

interface FlashbackRun extends RangeContext {
  readonly range: KeyRange;
  readonly concurrency: number;
  readonly to: Timestamp;
  readonly onProgress: FlashbackOptions["onProgress"];
}

/** The state that a cursor stores. */
interface FlashbackCheckpoint extends FlashbackTimestamps {
  /**
   * The GC barrier's ID. Equals `startTs` (reported in FlashbackInProgress), except in cursors from older
   * versions.
   */
  readonly id: Timestamp;
}

interface PreparedFlashback extends FlashbackCheckpoint {
  readonly gcBarrier: BarrierRef;
}

/** Implements {@linkcode Ranges.flashback}. */
export async function flashbackRange(
  context: RangeContext,
  input: RangeInput,
  options: FlashbackOptions,
): Promise<FlashbackResult> {
  const { session, clock, defaults } = context;
  const { to, cursor, onProgress, concurrency = session.routing.concurrency } = FLASHBACK_OPTIONS_SCHEMA
    .ofCall(options);
  const range = requireBoundedRange(input, "flash back");
  const checkpoint = cursor === undefined ? undefined : parseCheckpoint({ ...context, range, to }, cursor);
  const start = longCallOptions(session, { name: "ranges.flashback", options, defaults });
  return await runOperation(session, start, async (parent) => {
    // Ignore the undetermined state of individual requests: a flashback error reports the outcome for the
    // whole range.
    const operation = parent.fork({ isolatesUndetermined: true });
    await clock.assertPast(to, operation, "flash a range back to");
    if (isEmptyRange(range)) return attachToJsonDeep({ regions: 0, beforeTs: to });
    const run: FlashbackRun = { ...context, range, concurrency, to, onProgress };
    const prepared = checkpoint === undefined
      ? await prepare(run, operation)
      : { ...checkpoint, gcBarrier: await acquireResumeBarrier(run, checkpoint.id, operation) };
    const regions = await restore(run, prepared, operation);
    return attachToJsonDeep({ regions, beforeTs: prepared.commitTs - 1n as Timestamp });
  });
}

/** Implements {@linkcode Ranges.cancelFlashback}. */
export async function cancelFlashback(
  context: RangeContext,
  input: RangeInput,
  options: CancelFlashbackOptions = {},
): Promise<CancelFlashbackResult> {
  const { session, defaults, barriers } = context;
  const { concurrency = session.routing.concurrency } = CANCEL_OPTIONS_SCHEMA.ofCall(options);
  const range = toRange(input);
  const start = longCallOptions(session, { name: "ranges.reopen", options, defaults });
  return await runOperation(session, start, async (parent) => {
    // Cancelling a flashback is idempotent and changes no data, so it is never undetermined.
    const operation = parent.fork({ isolatesUndetermined: true });
    const cancelledStartTs = new Set<bigint>();
    const onFlashbackFound = (startTs: bigint): void => void cancelledStartTs.add(startTs);
    try {
      return {
        regions: await exitFlashbackState(
          { ...context, range, concurrency, onFlashbackFound },
          operation,
        ),
      };
    } finally {
      for (const id of cancelledStartTs) await barriers.cleanUp(barrierName(id));
    }
  });
}

/**
 * Runs the prepare phase. This phase cannot be resumed, so it uses the client's shared GC barrier instead of
 * a named one.
 */
async function prepare(run: FlashbackRun, operation: Operation): Promise<PreparedFlashback> {
  const gcBarrier = await acquireBarrier(
    run,
    { name: undefined, ts: run.to, ttlMs: PREPARE_BARRIER_TTL_MS },
    operation,
  );
  try {
    return await prepareWithoutLocks(run, operation);
  } catch (error) {
    throw operation.deadline.isAbortReason(error) ? error : unchangedDataError(error);
  } finally {
    await releaseBarrier(run, gcBarrier);
  }
}

/** Acquires or takes over the GC barrier that lets another process resume the flashback. */
function acquireResumeBarrier(run: FlashbackRun, id: Timestamp, operation: Operation): Promise<BarrierRef> {
  return acquireBarrier(
    run,
    { name: barrierName(id), ts: run.to, ttlMs: BARRIER_TTL_MS, outlivesClient: true },
    operation,
  );
}

function acquireBarrier(
  { barriers }: FlashbackRun,
  request: BarrierRequest,
  operation: Operation,
): Promise<BarrierRef> {
  return barriers.acquire(
    request,
    operation.fork({ deadline: operation.deadline.within(BARRIER_TIMEOUT_MS) }),
  );
}

function barrierName(id: bigint): string {
  return `flashback-${id}`;
}

/**
 * Puts the range into the flashback state, retrying until it has no write locks. The flashback's prewrite
 * rolls back all locks, including secondaries of committed transactions. Such a committed write would be lost
 * if its transaction has keys outside the range, if it committed before `to`, or if the flashback is
 * cancelled.
 */
async function prepareWithoutLocks(run: FlashbackRun, operation: Operation): Promise<PreparedFlashback> {
  const { session: { oracle }, range } = run;
  for (let round = 0; round < MAX_ATTEMPTS; round++) {
    await resolveRangeLocks(run, operation);
    // Split at the bounds, so that adjacent keys stay available.
    if (round === 0) await splitAt(run, [range.start, range.end], operation);
    try {
      let preparedCount = 0;
      const reportProgress = (regions: number): void => {
        preparedCount += regions;
        run.onProgress?.(attachToJsonDeep({ step: "close", regions: preparedCount, cursor: undefined }));
      };
      reportProgress(0);
      await enterFlashbackState(run, await oracle.timestamp(operation), operation);
      // The lock check must see every existing lock, but as a read it skips locks whose min_commit_ts exceeds
      // its timestamp. min_commit_ts can be the latest TSO timestamp plus 1, so discard one timestamp first.
      await oracle.timestamp(operation);
      const currentTs = await oracle.timestamp(operation);
      await enterFlashbackState(run, currentTs, operation);
      if (!await hasWriteLocks({ ...run, onDone: reportProgress }, currentTs - 1n as Timestamp, operation)) {
        return await prewrite(run, operation);
      }
    } catch (error) {
      await cancelAfterFailure(run, error);
      throw error;
    }
    const cause = new TikvError("region-unavailable", "Transactions are being committed in the range");
    await cancelAfterFailure(run, cause);
    await operation.backoffs.wait("txnLock", cause);
  }
  throw new TikvError(
    "region-unavailable",
    `Transactions were committing in the range in all ${MAX_ATTEMPTS} attempts; stop its writers`,
  );
}

/** Runs the flashback's prewrite on the prepared regions, and returns its timestamps. */
async function prewrite(run: FlashbackRun, operation: Operation): Promise<PreparedFlashback> {
  const { to, session: { oracle } } = run;
  for (let round = 0; round < MAX_ATTEMPTS; round++) {
    const startTs = await oracle.timestamp(operation);
    if (!await prewriteRegions(run, { to, startTs }, operation)) continue;
    const commitTs = await oracle.timestamp(operation);
    operation.deadline.throwIfExpired("flash a range back");
    try {
      return {
        to,
        startTs,
        commitTs,
        id: startTs,
        gcBarrier: await acquireResumeBarrier(run, startTs, operation),
      };
    } catch (error) {
      await run.barriers.cleanUp(barrierName(startTs));
      throw error;
    }
  }
  throw new TikvError("region-unavailable", `Responses were lost ${MAX_ATTEMPTS} times in a row`);
}

/** Force-resolves the transactions that have locks in the range. */
async function resolveRangeLocks(
  { session: { oracle, routing, settings }, locks, range, concurrency }: FlashbackRun,
  operation: Operation,
): Promise<void> {
  const maxTs = await oracle.timestamp(operation);
  try {
    await runSubranges(routing.regions, {
      range,
      regionsPerTask: 1,
      concurrency,
      lookupMs: settings.timeoutMs,
      work: async (subrange, child) =>
        void await forceResolveRange({ routing, locks }, { range: subrange.range, maxTs }, child),
    }, operation);
  } catch (error) {
    if (operation.deadline.isAbortReason(error) || !isRegionError(error, "FlashbackInProgress")) throw error;
    const hint = "finish that one with its cursor, or call ranges.cancelFlashback() first";
    throw new TikvError("region-unavailable", `Another flashback has closed regions: ${hint}`, {
      cause: error,
    });
  }
}

/**
 * Cancels the flashback without changing data. Uses a new deadline, because the caller's may have expired.
 */
async function cancelAfterFailure(run: FlashbackRun, reason: unknown): Promise<void> {
  const { environment, observe } = run.session.settings;
  const deadline = Deadline.after(environment.clock, CANCEL_TIMEOUT_MS);
  const operation = new Operation("ranges.reopen", { deadline, environment, observer: observe });
  try {
    await exitFlashbackState(run, operation);
  } catch (error) {
    const reasons = [reason, error].map((failure) =>
      failure instanceof Error ? failure.message : String(failure)
    ).join(
      "; ",
    );
    const hint = "Some regions refuse reads and writes until ranges.cancelFlashback() has opened them";
    throw new TikvError("region-unavailable", `${hint}: ${reasons}`, { cause: reason });
  }
}

/** Wraps the error of a flashback that changed no data. */
function unchangedDataError(error: unknown): unknown {
  if (!TikvError.is(error)) return error;
  const message = `Flashback failed without changing data: ${error.message}`;
  const options = { cause: error, context: error.context };
  if (error.kind === "timeout") return new TimeoutError(message, options);
  return new TikvError(error.kind === "undetermined" ? "region-unavailable" : error.kind, message, options);
}

async function restore(
  run: FlashbackRun,
  prepared: PreparedFlashback,
  operation: Operation,
): Promise<number> {
  const cursor = serializeCheckpoint(run, prepared);
  let regions = 0;
  const reportProgress = (delta: number): void => {
    regions += delta;
    run.onProgress?.(attachToJsonDeep({ step: "restore", regions, cursor }));
  };
  try {
    reportProgress(0);
    await restoreRegions({ ...run, onDone: reportProgress }, prepared, operation);
  } catch (error) {
    const detail = error instanceof Error ? error.message : String(error);
    const isCancelled = error instanceof FlashbackCancelledError;
    if (isCancelled) await releaseBarrier(run, prepared.gcBarrier);
    else run.barriers.drop(prepared.gcBarrier);
    throw new UnfinishedFlashbackError(
      isCancelled
        ? `Flashback cannot be finished: ${detail}`
        : `Flashback stopped after ${regions} regions: ${detail}; ` +
          "the others reject reads and writes until the call is repeated with this error's cursor",
      {
        startTs: prepared.startTs,
        cursor,
        cause: error,
        context: TikvError.is(error) ? error.context : undefined,
      },
    );
  }
  await releaseBarrier(run, prepared.gcBarrier);
  return regions;
}

async function releaseBarrier({ barriers }: FlashbackRun, gcBarrier: BarrierRef): Promise<void> {
  barriers.drop(gcBarrier);
  await barriers.cleanUp(gcBarrier.name);
}

type FlashbackScope = Pick<FlashbackRun, "scopeId" | "range" | "to">;

function serializeCheckpoint(
  { scopeId, range, to }: FlashbackScope,
  { id, startTs, commitTs }: FlashbackCheckpoint,
): string {
  const body = new Uint8Array(CURSOR_BYTES);
  const view = new DataView(body.buffer);
  for (const [index, field] of [scopeHash(scopeId), to, id, startTs, commitTs].entries()) {
    view.setBigUint64(8 * index, field);
  }
  return encodeCursor({ range, isReverse: false }, body);
}

function parseCheckpoint({ scopeId, range, to }: FlashbackScope, cursor: string): FlashbackCheckpoint {
  const body = decodeCursor({ range, isReverse: false }, cursor);
  const view = new DataView(body.buffer, body.byteOffset, body.byteLength);
  if (body.length !== CURSOR_BYTES || view.getBigUint64(0) !== scopeHash(scopeId)) {
    throw new RangeError('Invalid "cursor": not from a flashback in this cluster and keyspace');
  }
  const timestampAt = (index: number): Timestamp => view.getBigUint64(8 * index) as Timestamp;
  const cursorTargetTs = timestampAt(1);
  if (cursorTargetTs !== to) {
    throw new RangeError(
      `Invalid "cursor": it belongs to a flashback to ${cursorTargetTs}, expected one to ${to}`,
    );
  }
  return { to, id: timestampAt(2), startTs: timestampAt(3), commitTs: timestampAt(4) };
}

function scopeHash(scopeId: string): bigint {
  return crc64(utf8Encode(`flashback/${scopeId}`));
}

/**
 * The attempt limit for entering the flashback state, and for the prewrite. Each attempt uses new timestamps.
 */
const MAX_ATTEMPTS = 16;
const CURSOR_BYTES = 40;
/** Long enough for an operator to notice an unfinished flashback. */
const BARRIER_TTL_MS = 24 * 3_600_000;
const CANCEL_TIMEOUT_MS = 60_000;
const PREPARE_BARRIER_TTL_MS = 300_000;
const BARRIER_TIMEOUT_MS = 120_000;
const CANCEL_OPTIONS_SCHEMA = schema.call<CancelFlashbackOptions, Concurrency>(CONCURRENCY_SCHEMA.fields);
const FLASHBACK_OPTIONS_SCHEMA = schema.call<FlashbackOptions, Concurrency>({
  ...CONCURRENCY_SCHEMA.fields,
  to: schema.timestamp.required(),
  cursor: schema.any(),
  onProgress: schema.callback(),
});
