// SPDX-License-Identifier: Apache-2.0
// The prewrite phase: checks each key for conflicts and locks it. In 1PC and async commit, this is the commit
// point.

import type { Operation } from "../../async/operation/operation.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { TikvError, TxnAbortedError } from "../../errors.ts";
import { ItemsSource } from "../../plan/part_source.ts";
import { type PartSource, runParts } from "../../plan/run.ts";
import { cutByBytes, shardItems } from "../../plan/shard.ts";
import { STALE, type Stale } from "../../region/stale.ts";
import type { PrewriteReply } from "../../rpc/commands/bodies.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { conflictWithLock, lockWaitError } from "../locks/write_error.ts";
import { around } from "../key_requests.ts";
import { lockWeigher } from "../limits.ts";
import type { CommitRun } from "./run.ts";
import type { CommitMutation } from "./mutation.ts";
import type { LockWatch } from "../locks/lock_registry.ts";
import { onePcCommitTs } from "./one_phase.ts";
import { preSplit } from "./pre_split.ts";
import { judge } from "./prewrite_errors.ts";
import { lockTtlMs, MAX_TXN_SIZE, prewriteBody, type PrewritePart } from "./requests.ts";

/**
 * Prewrites all keys. Rejects with an `UndeterminedError` if a request without a response may have committed
 * the transaction; any other error means that it is not committed.
 */
export async function prewriteAll(run: CommitRun, operation: Operation): Promise<void> {
  const { session } = run.options.txn;
  const whole = operation.fork({ isolatesUndetermined: true });
  try {
    await preSplit(run, whole);
    const { mutations } = run.options;
    const isLarge = mutations.length > MANY_KEYS && run.sizeBytes > run.limits.batchBytes;
    const parts = isLarge
      ? new LargeCommit(run)
      : await partsOf(run, { mutations, origin: undefined }, whole);
    await runParts(parts, (part, ofPart) => prewritePart(run, part, ofPart), {
      operation: whole,
      concurrency: session.routing.concurrency,
    });
  } catch (error) {
    if (run.doubt !== undefined) throw run.doubt;
    // A key that failed its assertion has no lock, so the transaction cannot have committed.
    const { assertionError } = run;
    if (assertionError !== undefined) throw isUndetermined(error, whole) ? assertionError : error;
    // Nor can it have committed if some key was never sent.
    if (whole.isUndetermined && run.isDecidedByPrewrite && run.unsentKeys === 0) {
      // The 1PC request is no longer in flight, so CheckTxnStatus gives the final outcome.
      if (run.triesOnePc && whole.doubt === "decided" && !operation.deadline.isExpired()) {
        run.onePcCommitTs = await onePcCommitTs(run, operation);
        if (run.onePcCommitTs !== 0n) return;
        throw error;
      }
      throw run.undetermined(error, operation);
    }
    if (!isUndetermined(error, whole)) throw error;
    const { startTs } = run.options.txn;
    throw new TxnAbortedError("Transaction aborted: a store could not confirm a prewrite", {
      startTs,
      cause: error,
    });
  } finally {
    operation.join(whole);
  }
  if (run.assertionError !== undefined) throw run.assertionError;
}

interface PartsSource {
  readonly mutations: readonly CommitMutation[];
  /** The batch that is being regrouped after a region error. */
  readonly origin: PrewritePart | undefined;
}

/** Groups mutations by region and size, the primary's batch first. More than one batch disables 1PC. */
async function partsOf(
  run: CommitRun,
  { mutations, origin }: PartsSource,
  operation: Operation,
): Promise<PrewritePart[]> {
  const { regions } = run.options.txn.session.routing;
  const groups = await shardItems(mutations, { regions, operation, keyOf: ({ key }) => key, cut: whole });
  if (origin === undefined) run.regions = groups.length;
  const parts = groups.flatMap(({ region, items }) => {
    const pieces = cutByBytes(items, weigherOf(run), run.limits.batchBytes);
    const isSame = origin !== undefined && groups.length === 1 && pieces.length === 1;
    // After regrouping, the region's key count is unknown: disable resolve-lock-lite.
    const txnSize = isSame ? origin.txnSize : origin === undefined ? BigInt(items.length) : MAX_TXN_SIZE;
    return pieces.map((piece): PrewritePart => ({
      region,
      mutations: piece,
      txnSize,
      isSent: origin?.isSent ?? false,
      isRetry: origin?.isRetry ?? false,
      doubt: operation.doubt,
    }));
  });
  if (parts.length > 1 && run.triesOnePc) {
    run.triesOnePc = false;
    if (operation.isUndetermined) run.hasOnePcDoubt = true;
  }
  const at = parts.findIndex((part) => hasPrimary(run, part));
  const [first] = at > 0 ? parts.splice(at, 1) : [];
  return first === undefined ? parts : [first, ...parts];
}

function weigherOf({ options, limits }: CommitRun): (mutation: CommitMutation) => number {
  return lockWeigher(options.primary, {
    batchBytes: limits.batchBytes,
    settings: options.txn.session.settings,
  });
}

/**
 * Builds the batches of a large commit lazily, so that sending overlaps with grouping. The primary's batch
 * comes first.
 */
class LargeCommit implements PartSource<PrewritePart> {
  readonly #run: CommitRun;
  #rest: ItemsSource<CommitMutation> | undefined;

  constructor(run: CommitRun) {
    this.#run = run;
    run.triesOnePc = false;
  }

  get isOver(): boolean {
    return this.#rest?.isOver === true;
  }

  async next(operation: Operation): Promise<PrewritePart[]> {
    const run = this.#run;
    if (this.#rest !== undefined) {
      const parts = await this.#rest.next(operation);
      return parts.map(({ region, items }) => ({
        region,
        mutations: items,
        // The region's key count is not known yet.
        txnSize: MAX_TXN_SIZE,
        isSent: false,
        isRetry: false,
        doubt: undefined,
      }));
    }
    const { txn, mutations, primary } = run.options;
    const some = around(mutations, mutations.findIndex(({ key }) => equalBytes(key, primary)));
    const [first] = await partsOf(run, { mutations: some, origin: undefined }, operation);
    const done = new Set(first?.mutations);
    this.#rest = new ItemsSource({
      regions: txn.session.routing.regions,
      items: mutations.filter((mutation) => !done.has(mutation)),
      keyOf: ({ key }) => key,
      most: run.limits.batchBytes,
      sizeOf: weigherOf(run),
    });
    return first === undefined ? [] : [{ ...first, txnSize: MAX_TXN_SIZE }];
  }
}

async function prewritePart(
  run: CommitRun,
  part: PrewritePart,
  operation: Operation,
): Promise<PrewritePart[] | undefined> {
  const { txn: { locks, startTs, context }, lockInserts } = run.options;
  if (part.doubt !== undefined) operation.markUndetermined(part.doubt);
  let watch: LockWatch | undefined;
  let holderTs: bigint | undefined;
  try {
    for (;;) {
      operation.deadline.throwIfExpired("prewrite");
      const reply = await send(run, part, operation);
      if (reply === STALE) {
        const parts = await partsOf(run, { mutations: part.mutations, origin: part }, operation);
        // Each new batch inherits the undetermined state, and its response clears it.
        if (parts.length > 1) operation.settleDoubt();
        return parts;
      }
      if (reply.errors.length === 0) {
        onPrewritten(run, part, reply);
        return undefined;
      }
      const { failure, assertion, locks: found, isSettled, isRefuted } = judge(run, reply.errors);
      const { pastDoubt } = operation;
      // An earlier attempt that is still in flight may not hit this error, unless the error is permanent.
      const isOver = pastDoubt === "open" ? isSettled : isRefuted;
      if (pastDoubt !== undefined && !isOver) operation.markUndetermined(pastDoubt);
      if (failure !== undefined) throw failure;
      if (assertion !== undefined) run.assertionError ??= assertion;
      const [blocker] = found;
      if (blocker === undefined) return undefined;
      // If this is the only batch, the transaction has no prewrite lock that blocks others.
      const hasOtherBatches = part.mutations.length < run.options.mutations.length;
      if (lockInserts !== undefined) {
        await lockInserts({ keys: found.map(({ key }) => key), hasOtherBatches }, operation);
        continue;
      }
      if (watch === undefined) {
        watch = locks.waits.watch(startTs);
        run.partsHeldUp++;
      }
      watch.update(found);
      const waitMs = await locks.breakLocks(found, { startTs, context, releasesRegion: true }, operation);
      if (waitMs > 0) {
        // A new holder means that pessimistic waiters are queued, and a prewrite cannot join the queue.
        const isQueued = run.options.isContended === true ||
          (holderTs ??= blocker.lockVersion) !== blocker.lockVersion;
        if (run.options.yieldsToLocks === true && (hasOtherBatches || isQueued)) {
          throw conflictWithLock(run.options.txn, blocker);
        }
        const cause = lockWaitError(run.options.txn, blocker, "the prewrite is blocked");
        await operation.backoffs.wait("txnLock", cause, { regionId: part.region.id, maxMs: waitMs });
      }
    }
  } finally {
    if (watch !== undefined) {
      watch.done();
      run.partsHeldUp--;
    }
  }
}

async function send(
  run: CommitRun,
  part: PrewritePart,
  operation: Operation,
): Promise<PrewriteReply | Stale> {
  const { session, writeContext: context } = run.options.txn;
  const { sender } = session.routing;
  const body = prewriteBody(run, part, hasPrimary(run, part));
  const request = sender.request(COMMANDS.KvPrewrite, body, { context, isRetry: part.isRetry });
  const attempts = operation.attempts;
  try {
    return await sender.send(part.region, request, operation);
  } catch (error) {
    if (!isUndetermined(error, operation) || run.isDecidedByPrewrite) throw error;
    // In 2PC a prewrite is idempotent and is not the commit point, so it is safe to retry.
    operation.settleDoubt();
    await operation.backoffs.wait("regionMiss", error, { regionId: part.region.id });
    return STALE;
  } finally {
    if (operation.attempts > attempts && !part.isSent) {
      part.isSent = true;
      run.unsentKeys -= part.mutations.length;
    }
    // An earlier attempt may have been applied: set is_retry_request.
    if (operation.attempts > attempts + 1 || operation.pastDoubt === "open") part.isRetry = true;
  }
}

function onPrewritten(run: CommitRun, part: PrewritePart, reply: PrewriteReply): void {
  if (run.triesOnePc) {
    if (reply.onePcCommitTs !== 0n) {
      run.onePcCommitTs = reply.onePcCommitTs;
      return;
    }
    // TiKV fell back to 2PC and wrote ordinary locks.
    run.fallBack();
    if (reply.minCommitTs !== 0n) {
      throw new TikvError("protocol", "Invalid prewrite response: it fell back from 1PC but has a timestamp");
    }
  } else if (reply.onePcCommitTs !== 0n) {
    // The store has committed part of the transaction, which cannot be rolled back.
    throw run.undetermined(
      new TikvError("protocol", "Invalid prewrite response: unrequested one-phase commit"),
    );
  } else if (run.usesAsyncCommit) {
    // A min_commit_ts of 0 means that TiKV wrote ordinary locks, so the transaction falls back to 2PC.
    if (reply.minCommitTs === 0n) run.fallBack();
    else run.raiseMinCommitTs(reply.minCommitTs);
  }
  // The primary is locked: keep it alive during lock waits, the commit wait and validation. Most transactions
  // finish before the first heartbeat.
  if (!hasPrimary(run, part)) return;
  run.options.keepAlive({
    ttlMs: lockTtlMs(run.sizeBytes, 0),
    // TiKV does not detect deadlocks between prewrites. Pausing heartbeats lets the lock expire and breaks
    // the cycle.
    isHeldUp: () => run.partsHeldUp > 0,
  });
}

function isUndetermined(error: unknown, { deadline }: Operation): boolean {
  return TikvError.is(error) && error.kind === "undetermined" && !deadline.isAbortReason(error);
}

function hasPrimary(run: CommitRun, { mutations }: PrewritePart): boolean {
  return mutations.some(({ key }) => equalBytes(key, run.options.primary));
}

/** Above this number of keys, batches are built lazily. */
const MANY_KEYS = 1_024;

function whole<T>(items: readonly T[]): readonly (readonly T[])[] {
  return [items];
}
