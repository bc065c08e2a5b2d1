// SPDX-License-Identifier: Apache-2.0
// Physically deletes unused ranges, including all MVCC versions and locks.

import type { Operation, UndeterminedReason } from "../async/operation/operation.ts";
import { attachToJsonDeep } from "../bytes/json_form.ts";
import { isEmptyRange, type KeyRange, type RangeInput, toRange } from "../bytes/key_range.ts";
import { TikvError } from "../errors.ts";
import * as schema from "../config/schema.ts";
import { sendRange } from "../plan/dispatch.ts";
import type { PlanStore, StoreTargets } from "../plan/plan.ts";
import { runSubranges } from "../plan/range_task.ts";
import { runShards } from "../plan/shard.ts";
import { serverError } from "../plan/server_error.ts";
import { longCallOptions, runOperation } from "../observe/lifecycle.ts";
import { textErrorOf } from "../region/failure/response_error.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { CallOptions } from "../types.ts";
import type { TxnSession } from "../txn/session.ts";
import { withBackupGuard } from "./backup_guard.ts";
import type { RangeContext } from "./context.ts";

/** Options of {@linkcode Ranges.unsafeDestroy}. */
export interface DestroyRangeOptions extends CallOptions {
  /**
   * Overall timeout.
   *
   * @default {Infinity}
   */
  readonly timeoutMs?: number | undefined;
  /**
   * The number of stores or regions processed in parallel.
   *
   * @default {regionConcurrency} the client's setting
   */
  readonly concurrency?: number | undefined;
  /**
   * Proceeds even if a `tikv backup` has not logged the range's latest commits. That backup then cannot
   * restore to any time between the first unlogged commit and its next snapshot.
   *
   * @default {false}
   */
  readonly ignoreBackups?: boolean | undefined;
}

/** Options of {@linkcode Ranges.delete}. */
export interface DeleteRangeOptions extends DestroyRangeOptions {
  /**
   * Deletes nothing, and only notifies the regions to recompute their size after a deletion by other means.
   * {@linkcode Ranges.unsafeDestroy} does this automatically.
   *
   * @default {false}
   */
  readonly notifyOnly?: boolean | undefined;
}

/** Result of {@linkcode Ranges.delete}. */
export interface DeletedRange {
  /** The number of regions processed. */
  readonly regions: number;
}

/** Result of {@linkcode Ranges.unsafeDestroy}. */
export interface DestroyedRange extends DeletedRange {
  /** The number of stores that removed the range, which is every store that holds data. */
  readonly stores: number;
}

/** Sends DeleteRange to each region, which applies it through Raft. */
export async function deleteRange(
  { session, defaults, backups }: RangeContext,
  input: RangeInput,
  options: DeleteRangeOptions = {},
): Promise<DeletedRange> {
  const { notifyOnly, ignoreBackups, concurrency = session.routing.concurrency } = DELETE_OPTIONS_SCHEMA
    .ofCall(options);
  const range = requireBoundedRange(input, "delete");
  const start = longCallOptions(session, { name: "ranges.delete", options, defaults });
  return await runOperation(session, start, async (operation) => {
    const remove = (): Promise<number> =>
      deleteInRegions(session, { range, notifyOnly, concurrency }, operation);
    const removal = { session, backups, range, ignoreBackups, operation };
    return attachToJsonDeep({ regions: await (notifyOnly ? remove() : withBackupGuard(removal, remove)) });
  });
}

/** Implements {@linkcode Ranges.unsafeDestroy}, which bypasses Raft. */
export async function destroyRange(
  { session, stores, defaults, backups }: RangeContext,
  input: RangeInput,
  options: DestroyRangeOptions = {},
): Promise<DestroyedRange> {
  const { ignoreBackups, concurrency = session.routing.concurrency } = DESTROY_OPTIONS_SCHEMA.ofCall(options);
  const range = requireBoundedRange(input, "destroy");
  const start = longCallOptions(session, { name: "ranges.destroy", options, defaults });
  return await runOperation(session, start, async (operation) => {
    if (isEmptyRange(range)) return attachToJsonDeep({ stores: 0, regions: 0 });
    const count = await withBackupGuard(
      { session, backups, range, ignoreBackups, operation },
      () => destroyOnAllStores({ session, stores }, { range, concurrency }, operation),
    );
    const regions = await deleteInRegions(session, { range, notifyOnly: true, concurrency }, operation);
    return attachToJsonDeep({ stores: count, regions });
  });
}

/** Sends UnsafeDestroyRange to every store, and returns the number of stores. */
async function destroyOnAllStores(
  { session, stores }: Pick<RangeContext, "session" | "stores">,
  { range, concurrency }: { readonly range: KeyRange; readonly concurrency: number },
  operation: Operation,
): Promise<number> {
  const targetStores = await stores.list(operation).catch((error: unknown) => {
    session.settings.observe({ type: "destroy-failure" });
    throw error;
  });
  const failures: { readonly store: PlanStore; readonly error: unknown }[] = [];
  const undeterminedReasons: UndeterminedReason[] = [];
  await runShards(targetStores, async (store, child) => {
    try {
      await destroyOnStore(store, { stores, range }, child);
    } catch (error) {
      session.settings.observe({ type: "destroy-failure", storeId: store.id });
      child.deadline.throwIfExpired("destroy a range");
      // Continue, so that the other stores still free their space.
      failures.push({ store, error });
      if (child.undeterminedReason !== undefined) undeterminedReasons.push(child.undeterminedReason);
    }
    return undefined;
  }, { operation, concurrency });
  // `runShards` clears the undetermined state of tasks that do not throw, so restore it.
  for (const state of undeterminedReasons) operation.markUndetermined(state);
  if (failures.length > 0) throw aggregateError(failures, targetStores.length);
  return targetStores.length;
}

async function destroyOnStore(
  store: PlanStore,
  { stores, range: { start, end } }: { readonly stores: StoreTargets; readonly range: KeyRange },
  operation: Operation,
): Promise<void> {
  const command = COMMANDS.UnsafeDestroyRange;
  const body = { startKey: start, endKey: end };
  const response = await stores.send(
    store,
    { command, body, attemptTimeoutMs: DESTROY_TIMEOUT_MS },
    operation,
  );
  const errorText = textErrorOf(response);
  if (errorText !== undefined) throw serverError(command.name, errorText);
}

function aggregateError(
  failures: readonly { readonly store: PlanStore; readonly error: unknown }[],
  stores: number,
): unknown {
  const [firstFailure] = failures;
  if (!failures.every(({ error }) => TikvError.is(error))) return firstFailure?.error;
  const cause = firstFailure?.error as TikvError;
  const details = failures.map(({ store, error }) => `store ${store.id}: ${(error as TikvError).message}`);
  const message = `Cannot destroy the range on ${failures.length} of ${stores} stores, ` +
    `so repeat the call: ${details.join("; ")}`;
  return new TikvError(cause.kind, message, { cause, context: cause.context });
}

async function deleteInRegions(
  { routing, settings }: TxnSession,
  { range, notifyOnly, concurrency }: {
    readonly range: KeyRange;
    readonly notifyOnly: boolean;
    readonly concurrency: number;
  },
  operation: Operation,
): Promise<number> {
  let regions = 0;
  await runSubranges(routing.regions, {
    range,
    regionsPerTask: 1,
    concurrency,
    lookupMs: settings.timeoutMs,
    work: async (subrange, child) => {
      // A per-region timeout, so that an unavailable region cannot block the call forever.
      const regionOperation = child.fork({ deadline: child.deadline.within(REGION_TIMEOUT_MS) });
      try {
        await sendRange(routing, {
          range: subrange.range,
          request: ({ start, end }) =>
            routing.sender.request(COMMANDS.KvDeleteRange, { startKey: start, endKey: end, notifyOnly }),
          onResponse: ({ error }) => {
            if (error !== "") throw serverError("KvDeleteRange", error);
            regions++;
          },
        }, regionOperation);
      } finally {
        child.join(regionOperation);
      }
    },
  }, operation);
  return regions;
}

/**
 * Throws unless the range has both bounds. TiKV rejects an unbounded range or panics (`unsafe_destroy_range`
 * in `src/server/service/kv.rs`). In a keyspace the prefix would supply the bounds, but they are still
 * required because the operation is irreversible.
 */
export function requireBoundedRange(
  input: RangeInput,
  action: "delete" | "destroy" | "flash back",
): KeyRange {
  const range = toRange(input);
  const missingBound = range.start.length === 0 ? "start" : range.end.length === 0 ? "end" : undefined;
  if (missingBound === undefined) return range;
  throw new RangeError(`Cannot ${action} a range without "${missingBound}": expected both "start" and "end"`);
}

/** client-go's `UnsafeDestroyRangeTimeout`. */
const DESTROY_TIMEOUT_MS = 300_000;
/** client-go's `deleteRangeOneRegionMaxBackoff`. */
const REGION_TIMEOUT_MS = 100_000;

/**
 * The `concurrency` option. It stays optional after validation, because it defaults to the client's setting.
 */
export type Concurrency = Pick<DestroyRangeOptions, "concurrency">;

type ConcurrentOptions = Omit<DestroyRangeOptions, "ignoreBackups">;

/** The schema shared by calls that fan out to regions or stores. */
export const CONCURRENCY_SCHEMA: schema.Of<ConcurrentOptions, schema.Call & Concurrency> = schema.call<
  ConcurrentOptions,
  Concurrency
>({ concurrency: schema.integer(1, 2 ** 16) });

const DESTROY_OPTIONS_SCHEMA = schema.call<DestroyRangeOptions, Concurrency>({
  ...CONCURRENCY_SCHEMA.fields,
  ignoreBackups: schema.boolean.default(false),
});

const DELETE_OPTIONS_SCHEMA = schema.call<DeleteRangeOptions, Concurrency>({
  ...DESTROY_OPTIONS_SCHEMA.fields,
  notifyOnly: schema.boolean.default(false).orNull(),
});
