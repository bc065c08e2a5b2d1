// SPDX-License-Identifier: Apache-2.0
// The RPCs of lock resolution. All are idempotent, so a lost response is retried and never makes the caller's
// operation undetermined.

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Environment } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Operation } from "../../async/operation/operation.ts";
import { SingleFlight } from "../../async/sync/single_flight.ts";
import { TikvError } from "../../errors.ts";
import { type RequestSender, type Routing, sendItems, sendToKey } from "../../plan/dispatch.ts";
import type { Region } from "../../region/cache/region.ts";
import type { RegionRequest, RequestOptions } from "../../region/request.ts";
import { STALE } from "../../region/stale.ts";
import { REGION_ROLLBACK } from "../../rpc/capabilities.ts";
import type { Descriptor } from "../../rpc/commands/descriptor.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { BodyOf, ResponseOf } from "../../rpc/commands/table.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";
import { allSupport } from "../../rpc/store/preflight.ts";
import { MAX_TS } from "../../types.ts";
import { convertKeyError } from "./key_error.ts";
import { isPessimisticLock } from "./lock.ts";
import { decodeTxnStatus, type PrimaryStatus } from "./txn_status.ts";

export interface TxnStatusQuery {
  readonly primary: Uint8Array;
  readonly startTs: bigint;
  /** TiKV pushes min_commit_ts past this timestamp, so that the reader need not wait. 0 does not push. */
  readonly callerTs: bigint;
  /** TiKV rolls back a primary lock whose TTL has expired at this timestamp. */
  readonly currentTs: bigint;
  /** Write a rollback record if the primary has neither a lock nor a write record. */
  readonly rollbackIfNotExist: boolean;
  /** Treat an async commit lock as a 2PC lock. */
  readonly forceSyncCommit: boolean;
  readonly isPessimistic: boolean;
  readonly isTxnFile: boolean;
}

/** A transaction's outcome, as sent in a ResolveLock request. */
export interface ResolvedTxn {
  readonly startTs: bigint;
  /** 0 means rolled back. */
  readonly commitTs: bigint;
  readonly isTxnFile: boolean;
}

/** The region versions in which a transaction's locks are already resolved. */
export type ResolvedRegions = Set<string>;

export interface LockRequestContext {
  readonly operation: Operation;
  readonly context?: ContextFields | undefined;
}

export interface LockRpcsOptions {
  readonly routing: Routing;
  readonly settings: { readonly revealKeys: boolean; readonly environment: Environment };
}

/** Sends lock resolution RPCs. Keys have no keyspace prefix. */
export class LockRpcs {
  readonly routing: Routing;
  readonly #settings: LockRpcsOptions["settings"];
  readonly #singleFlight = new SingleFlight<string, ResponseOf<"KvResolveLock"> | typeof STALE>();

  constructor({ routing, settings }: LockRpcsOptions) {
    this.#settings = settings;
    this.routing = { ...routing, sender: idempotentSender(routing.sender) };
  }

  async checkTxnStatus(
    query: TxnStatusQuery,
    operation: Operation,
    context?: ContextFields,
  ): Promise<PrimaryStatus> {
    const request = this.routing.sender.request(COMMANDS.KvCheckTxnStatus, {
      primaryKey: query.primary,
      lockTs: query.startTs,
      callerStartTs: query.callerTs,
      currentTs: query.currentTs,
      rollbackIfNotExist: query.rollbackIfNotExist,
      forceSyncCommit: query.forceSyncCommit,
      resolvingPessimisticLock: query.isPessimistic,
      // Otherwise a stale primary could be rolled back and mistaken for the whole transaction's status.
      verifyIsPrimary: true,
      isTxnFile: query.isTxnFile,
    }, { context });
    const response = await sendToKey(this.routing, query.primary, { request, operation });
    const status = decodeTxnStatus(response);
    if (status !== undefined) return status;
    throw this.#toError("KvCheckTxnStatus", response.error);
  }

  /** Sends CheckSecondaryLocks, which rolls back any key that is neither locked nor committed. */
  async checkSecondaries(
    keys: readonly Uint8Array[],
    startTs: bigint,
    { operation, context, onResponse }: LockRequestContext & {
      readonly onResponse: (
        response: ResponseOf<"KvCheckSecondaryLocks">,
        keys: readonly Uint8Array[],
      ) => void;
    },
  ): Promise<void> {
    const { sender } = this.routing;
    await sendItems(this.routing, {
      items: keys,
      keyOf: (key) => key,
      ...KEY_BATCH_LIMITS,
      request: (items) => {
        const body: BodyOf<"KvCheckSecondaryLocks"> = { keys: [...items], startVersion: startTs };
        return sender.request(COMMANDS.KvCheckSecondaryLocks, body, { context });
      },
      onResponse: (response, items) => {
        if (response.error !== undefined) throw this.#toError("KvCheckSecondaryLocks", response.error);
        onResponse(response, items);
      },
    }, operation);
  }

  /** Commits or rolls back the locks on the given keys (resolve-lock-lite). */
  async resolveKeys(
    keys: readonly Uint8Array[],
    outcome: ResolvedTxn,
    { operation, context }: LockRequestContext,
  ): Promise<void> {
    const { sender } = this.routing;
    await sendItems(this.routing, {
      items: keys,
      keyOf: (key) => key,
      ...KEY_BATCH_LIMITS,
      request: (items) => sender.request(COMMANDS.KvResolveLock, resolveBody(outcome, items), { context }),
      onResponse: ({ error }) => {
        if (error !== undefined) throw this.#toError("KvResolveLock", error);
      },
    }, operation);
  }

  /** Resolves a transaction's locks in the region of `key`. Identical concurrent calls share a request. */
  async resolveRegion(
    key: Uint8Array,
    outcome: ResolvedTxn,
    { operation, context, clean }: LockRequestContext & {
      readonly clean: ResolvedRegions;
    },
  ): Promise<void> {
    const { regions, sender } = this.routing;
    for (;;) {
      operation.deadline.throwIfExpired("resolve locks");
      const region = regions.peek(key) ?? await regions.locate(key, operation);
      const id = `${regionVerId(region)}/${outcome.startTs}/${outcome.commitTs}`;
      if (clean.has(id)) return;
      const { environment } = this.#settings;
      let response: ResponseOf<"KvResolveLock"> | typeof STALE;
      try {
        response = await this.#singleFlight.run(id, {
          deadline: operation.deadline,
          action: "resolve locks",
          // The shared request must outlive the first caller's deadline.
          run: (signal) => {
            const deadline = Deadline.after(environment.clock, RESOLVE_TIMEOUT_MS, signal);
            const sharedOperation = new Operation(operation.name, { deadline, environment });
            operation.attempts++;
            const request = sender.request(COMMANDS.KvResolveLock, resolveBody(outcome, []), { context });
            return sender.send(region, request, sharedOperation);
          },
        });
      } catch (error) {
        // TiKV resolves a few hundred locks at a time and responds only when all are done. A timed-out
        // request has still made progress, so retry it.
        const isRequestTimeout = TikvError.is(error) && error.kind === "timeout" &&
          !operation.deadline.isExpired();
        if (isRequestTimeout) continue;
        throw error;
      }
      if (response === STALE) continue;
      if (response.error !== undefined) throw this.#toError("KvResolveLock", response.error);
      clean.add(id);
      return;
    }
  }

  /**
   * Sends PessimisticRollback for one lock, or for all of its transaction's locks in the region, up to the
   * lock's for_update_ts.
   */
  async rollBack(
    lock: LockInfo,
    { operation, context, clean }: LockRequestContext & {
      /** If set, the whole region is rolled back and added here. Otherwise only this lock is rolled back. */
      readonly clean?: ResolvedRegions | undefined;
    },
  ): Promise<void> {
    const { regions, sender } = this.routing;
    for (;;) {
      operation.deadline.throwIfExpired("release a lock");
      const region = regions.peek(lock.key) ?? await regions.locate(lock.key, operation);
      const id = `${regionVerId(region)}/${lock.lockVersion}/pessimistic`;
      if (clean?.has(id) === true) return;
      const isWholeRegion = clean !== undefined && allSupport(region, REGION_ROLLBACK);
      const request = sender.request(COMMANDS.KVPessimisticRollback, {
        startVersion: lock.lockVersion,
        forUpdateTs: lock.lockForUpdateTs === 0n ? MAX_TS : lock.lockForUpdateTs,
        keys: isWholeRegion ? [] : [lock.key],
      }, { context });
      const response = await sender.send(region, request, operation);
      if (response === STALE) continue;
      const [error] = response.errors;
      if (error !== undefined) throw this.#toError("KVPessimisticRollback", error);
      if (isWholeRegion) clean.add(id);
      return;
    }
  }

  /** Resolves several transactions in one region. Returns false if the region must be rescanned. */
  async resolveTransactions(
    region: Region,
    outcomes: readonly ResolvedTxn[],
    { operation, context }: LockRequestContext,
  ): Promise<boolean> {
    const { sender } = this.routing;
    const request = sender.request(COMMANDS.KvResolveLock, {
      txnInfos: outcomes.map(({ startTs, commitTs, isTxnFile }) => ({
        txn: startTs,
        status: commitTs,
        isTxnFile,
      })),
    }, { context });
    const response = await sender.send(region, request, operation);
    if (response === STALE) return false;
    if (response.error !== undefined) throw this.#toError("KvResolveLock", response.error);
    return true;
  }

  #toError(method: string, error: Parameters<typeof convertKeyError>[0] | undefined): TikvError {
    const { revealKeys } = this.#settings;
    if (error === undefined) return new TikvError("protocol", `Invalid response to ${method}`);
    // The error concerns another transaction, so it must not look like a retryable error of the caller's.
    const cause = convertKeyError(error, { method, revealKeys });
    const message = `Cannot resolve a lock of another transaction: ${cause.message}`;
    return new TikvError(cause.kind === "unsupported" ? "unsupported" : "protocol", message, {
      cause,
      context: cause.context,
    });
  }
}

export function toStatusQuery(
  lock: LockInfo,
  options: Pick<TxnStatusQuery, "callerTs" | "currentTs" | "rollbackIfNotExist" | "forceSyncCommit">,
): TxnStatusQuery {
  return {
    primary: lock.primaryLock,
    startTs: lock.lockVersion,
    isPessimistic: isPessimisticLock(lock),
    isTxnFile: lock.isTxnFile,
    ...options,
  };
}

function resolveBody({ startTs, commitTs, isTxnFile }: ResolvedTxn, keys: readonly Uint8Array[]): BodyOf<
  "KvResolveLock"
> {
  return { startVersion: startTs, commitVersion: commitTs, keys: [...keys], isTxnFile };
}

function regionVerId({ id, confVer, version }: Region): string {
  return `${id}/${confVer}/${version}`;
}

/**
 * Wraps a sender for idempotent commands: an undetermined result backs off and returns `STALE`, so that the
 * caller retries.
 */
export function idempotentSender(sender: RequestSender): RequestSender {
  return new IdempotentSender(sender);
}

class IdempotentSender implements RequestSender {
  readonly #sender: RequestSender;

  constructor(sender: RequestSender) {
    this.#sender = sender;
  }

  request<I, O>(command: Descriptor<I, O>, body: I, options?: RequestOptions): RegionRequest<I, O> {
    return this.#sender.request(command, body, options);
  }

  send<I, O>(region: Region, request: RegionRequest<I, O>, operation: Operation): Promise<O | typeof STALE> {
    return this.#sender.send(region, request, operation).catch(async (error): Promise<typeof STALE> => {
      if (!TikvError.is(error) || error.kind !== "undetermined") throw error;
      operation.clearUndetermined();
      await operation.backoffs.wait("regionMiss", error, { regionId: region.id });
      return STALE;
    });
  }
}

/**
 * TiKV writes each key several times into one Raft entry, which is limited to 8 MiB. Few transactions reach
 * this batch size in one region.
 */
const KEY_BATCH_LIMITS = {
  maxSize: 1024 * 1024,
  // 256 is the approximate size of a lock without its key.
  sizeOf: (key: Uint8Array): number => key.length + 256,
} as const;
/** The timeout of a shared ResolveLock request; equal to the default call timeout. */
const RESOLVE_TIMEOUT_MS = 20_000;
