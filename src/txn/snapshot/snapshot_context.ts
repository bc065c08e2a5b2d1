// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import type { Session } from "../../plan/dispatch.ts";
import type { RegionRequest, RequestOptions } from "../../region/request.ts";
import { sumTraffic } from "../../region/traffic.ts";
import { type AttemptRecord, findAttemptRecord } from "../../rpc/attempt_record.ts";
import { MAX_TS, type Timestamp } from "../../types.ts";
import { convertKeyError } from "../locks/key_error.ts";
import type { LockClock } from "../locks/lock_clock.ts";
import type { LockResolver } from "../locks/lock_resolver.ts";
import type { LockWaitLimit } from "../locks/resolve_pass.ts";
import type { ReadDetails } from "./read_details.ts";
import type { RoutedRequest } from "./read_route.ts";
import type { SafePointCache } from "./safe_point.ts";
import type { SnapshotSettings } from "./snapshot_options.ts";
import type { StaleTsProvider } from "./stale_read.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";

export interface SnapshotDependencies {
  readonly session: Session;
  readonly locks: LockResolver;
  readonly safePoint: SafePointCache;
  readonly clock: Pick<LockClock, "assertPast" | "waitUntilIssued" | "now">;
  readonly staleTs: Pick<StaleTsProvider, "tsAgo" | "boundedTs">;
  /** Set by reads that must not wait for every live lock. */
  readonly limitLockWait?: LockWaitLimit | undefined;
}

export interface ReadHints {
  /** Requests the commit timestamp of each value. */
  readonly needsCommitTs?: boolean | undefined;
  /** An earlier request found these keys locked. */
  readonly isLockRetry?: boolean | undefined;
}

export interface ReadAttempt extends RoutedRequest {
  readonly isFirst: boolean;
  /** Defaults to the snapshot's resolved locks. */
  readonly resolved?: ResolvedLockSet | undefined;
}

/** The state shared by all reads at one timestamp: settings, resolved locks and request options. */
export class SnapshotContext {
  readonly ts: Timestamp;
  readonly deps: SnapshotDependencies;
  readonly settings: SnapshotSettings;
  readonly #resolved: ResolvedLockSet;
  #isTsValidated = false;

  constructor(deps: SnapshotDependencies, ts: Timestamp, settings: SnapshotSettings) {
    this.ts = ts;
    this.deps = deps;
    this.settings = settings;
    this.#resolved = new ResolvedLockSet(settings.context);
  }

  /** Whether each read returns the latest committed version. */
  get isLatest(): boolean {
    return this.ts === MAX_TS;
  }

  /**
   * Prefetches the GC safe point and verifies that the timestamp is not in the future. Must precede every
   * read.
   */
  prepare(operation: Operation): void | Promise<void> {
    if (this.isLatest) return;
    this.deps.safePoint.prepare(this.ts);
    if (this.#isTsValidated) return;
    const { clock } = this.deps;
    const pendingCheck = this.settings.waitsForTso === true
      ? clock.waitUntilIssued(this.ts, operation)
      : clock.assertPast(this.ts, operation);
    if (pendingCheck !== undefined) return pendingCheck.then(() => void (this.#isTsValidated = true));
    this.#isTsValidated = true;
  }

  /**
   * The resolved locks for a new read. At `"latest"` each read starts with none, because a transaction that
   * one read ignored may commit before the next.
   */
  get resolved(): ResolvedLockSet {
    return this.isLatest ? new ResolvedLockSet(this.settings.context) : this.#resolved;
  }

  requestOptions(attempt: ReadAttempt): RequestOptions {
    const { routes } = this.settings;
    const { context } = attempt.resolved ?? this.#resolved;
    const firstAttemptTimeoutMs = attempt.isFirst ? this.settings.firstAttemptTimeoutMs : undefined;
    const route = routes?.select(attempt);
    if (firstAttemptTimeoutMs === undefined && route === undefined) {
      return context === undefined ? NO_OPTIONS : { context };
    }
    return { context, firstAttemptTimeoutMs, route, onServed: this.settings.details?.addAnswer };
  }

  /** Sends a request and records it in `details`, if set. */
  record<R>(
    request: RegionRequest<unknown, unknown>,
    operation: Operation,
    send: () => Promise<R>,
  ): Promise<R> {
    const { details } = this.settings;
    return details === undefined ? send() : sendWithStats(details, { request, operation, send });
  }

  /** Rejects multi-key reads at `"latest"`, which would not be consistent. */
  assertFixedTs(action: string): void {
    if (!this.isLatest) return;
    throw new TikvError(
      "misuse",
      `Cannot ${action} at "latest": a consistent result needs a fixed timestamp`,
    );
  }

  /** Converts a `KeyError` other than a lock. */
  toError(method: string, error: Parameters<typeof convertKeyError>[0]): TikvError {
    const { revealKeys } = this.deps.session.settings;
    return convertKeyError(error, { method, revealKeys });
  }
}

async function sendWithStats<R>(
  details: ReadDetails,
  { request, operation, send }: {
    readonly request: RegionRequest<unknown, unknown>;
    readonly operation: Operation;
    readonly send: () => Promise<R>;
  },
): Promise<R> {
  const { clock } = operation.environment;
  const [sentAt, initialAttempts] = [clock.now(), operation.attempts];
  let response: R | undefined;
  const records: AttemptRecord[] = request.records = [];
  try {
    return response = await send();
  } finally {
    details.addTraffic(sumTraffic(records));
    if (request.units !== undefined) details.addUnits(request.units);
    details.addReply(request.command.name, {
      attempts: operation.attempts - initialAttempts,
      durationMs: clock.now() - sentAt,
      reply: typeof response === "object" ? findAttemptRecord(response as object, records) : undefined,
    });
  }
}

/**
 * The transactions whose locks a read may ignore (`resolved_locks`) or read through (`committed_locks`).
 * Valid for one read timestamp only.
 */
export class ResolvedLockSet {
  readonly #fields: ContextFields | undefined;
  // Allocated lazily: most reads encounter no lock.
  #ignored: Set<bigint> | undefined;
  #readThrough: Set<bigint> | undefined;
  #context: ContextFields | undefined;

  constructor(fields: ContextFields | undefined) {
    this.#fields = fields;
    this.#context = fields;
  }

  /** The request context, including both lists; undefined if it is empty. */
  get context(): ContextFields | undefined {
    return this.#context;
  }

  ignore(startTs: Iterable<bigint>): void {
    addBounded(this.#ignored ??= new Set(), startTs);
    this.#update();
  }

  readThrough(startTs: Iterable<bigint>): void {
    addBounded(this.#readThrough ??= new Set(), startTs);
    this.#update();
  }

  #update(): void {
    this.#context = {
      ...this.#fields,
      // Locks that the caller specified are never evicted.
      resolvedLocks: [...this.#fields?.resolvedLocks ?? [], ...this.#ignored ?? []],
      committedLocks: [...this.#fields?.committedLocks ?? [], ...this.#readThrough ?? []],
    };
  }
}

function addBounded(resolved: Set<bigint>, startTs: Iterable<bigint>): void {
  for (const ts of startTs) resolved.add(ts);
  // An evicted transaction is rediscovered from the lock resolver's status cache.
  for (const oldestTs of resolved) {
    if (resolved.size <= MAX_RESOLVED_LOCKS) break;
    resolved.delete(oldestTs);
  }
}

/** Every request carries the whole list, about 9 KiB at this size. client-go has no limit. */
const MAX_RESOLVED_LOCKS = 1_024;

const NO_OPTIONS: RequestOptions = {};
