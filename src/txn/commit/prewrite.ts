// SPDX-License-Identifier: Apache-2.0
// The first phase: every key is checked and locked; with 1PC and async commit that decides.

import type { Operation } from "../../async/operation.ts";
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
 * Prewrites all keys. Rejects with an `UndeterminedError` when an answer was lost that may have
 * committed the transaction; after any other error it is certain that it is not committed.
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
    // With a key that is not as asserted it is not committed, whatever became of the others.
    const { assertionError } = run;
    if (assertionError !== undefined) throw isUndetermined(error, whole) ? assertionError : error;
    // Nor is it with a key that nobody has been asked to lock.
    if (whole.isUndetermined && run.isDecidedByPrewrite && run.unsentKeys === 0) {
      // What became of it is there to be asked for, unless its answer was lost on the way.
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
  /** The part that these were in when its region turned out to be another. */
  readonly origin: PrewritePart | undefined;
}

/** Cuts mutations by region and size. More than one part cannot commit in one phase. */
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
    // Nobody knows any more how many keys are where: no reader may clean up key by key then.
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
 * The parts of a commit with so many keys that the first are on their way while most are still to be cut. The
 * one with the primary comes first.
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
        // How many there are in a region turns out later.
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
        // Several parts carry the doubt themselves: an answer to one of them ends it.
        if (parts.length > 1) operation.settleDoubt();
        return parts;
      }
      if (reply.errors.length === 0) {
        onPrewritten(run, part, reply);
        return undefined;
      }
      const { failure, assertion, locks: found, isSettled, isRefuted } = judge(run, reply.errors);
      const { pastDoubt } = operation;
      // A request that was lost may still be on its way, and not meet what this one has met.
      const isOver = pastDoubt === "open" ? isSettled : isRefuted;
      if (pastDoubt !== undefined && !isOver) operation.markUndetermined(pastDoubt);
      if (failure !== undefined) throw failure;
      if (assertion !== undefined) run.assertionError ??= assertion;
      const [blocker] = found;
      if (blocker === undefined) return undefined;
      if (lockInserts !== undefined) {
        await lockInserts(found.map(({ key }) => key), operation);
        continue;
      }
      if (watch === undefined) {
        watch = locks.waits.watch(startTs);
        run.partsHeldUp++;
      }
      watch.update(found);
      const waitMs = await locks.breakLocks(found, { startTs, context, releasesRegion: true }, operation);
      if (waitMs > 0) {
        // Without keys elsewhere it has none locked, and keeps nobody waiting.
        const hasOthers = part.mutations.length < run.options.mutations.length;
        // A lock that changes hands has a queue, which a prewrite cannot join.
        const isQueued = run.options.isContended === true ||
          (holderTs ??= blocker.lockVersion) !== blocker.lockVersion;
        if (run.options.yieldsToLocks === true && (hasOthers || isQueued)) {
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
    // Whether this one was written decides nothing: it is written again, as the same.
    operation.settleDoubt();
    await operation.backoffs.wait("regionMiss", error, { regionId: part.region.id });
    return STALE;
  } finally {
    if (operation.attempts > attempts && !part.isSent) {
      part.isSent = true;
      run.unsentKeys -= part.mutations.length;
    }
    // The store may have done it before: it is to take what it finds of this transaction as its own.
    if (operation.attempts > attempts + 1 || operation.pastDoubt === "open") part.isRetry = true;
  }
}

function onPrewritten(run: CommitRun, part: PrewritePart, reply: PrewriteReply): void {
  if (run.triesOnePc) {
    if (reply.onePcCommitTs !== 0n) {
      run.onePcCommitTs = reply.onePcCommitTs;
      return;
    }
    // Locks were written that are none of an async commit.
    run.fallBack();
    if (reply.minCommitTs !== 0n) {
      throw new TikvError("protocol", "Invalid prewrite response: it fell back from 1PC but has a timestamp");
    }
  } else if (reply.onePcCommitTs !== 0n) {
    // Whatever that store has done cannot be taken back.
    throw run.undetermined(
      new TikvError("protocol", "Invalid prewrite response: unrequested one-phase commit"),
    );
  } else if (run.usesAsyncCommit) {
    // Nothing is to be concluded from a lock that is no async commit's.
    if (reply.minCommitTs === 0n) run.fallBack();
    else run.raiseMinCommitTs(reply.minCommitTs);
  }
  // Other keys may have to be waited for, and so may the timestamp of the commit, or what is to be found out
  // about it. Most transactions are over before the first sign of life is due.
  if (!hasPrimary(run, part)) return;
  run.options.keepAlive({
    ttlMs: lockTtlMs(run.sizeBytes, 0),
    // Whom it waits for may wait for this lock, which no store finds out: then it has to come to its end.
    isHeldUp: () => run.partsHeldUp > 0,
  });
}

function isUndetermined(error: unknown, { deadline }: Operation): boolean {
  return TikvError.is(error) && error.kind === "undetermined" && !deadline.isAbortReason(error);
}

function hasPrimary(run: CommitRun, { mutations }: PrewritePart): boolean {
  return mutations.some(({ key }) => equalBytes(key, run.options.primary));
}

/** From here on the parts are not cut in one go. */
const MANY_KEYS = 1_024;

function whole<T>(items: readonly T[]): readonly (readonly T[])[] {
  return [items];
}
