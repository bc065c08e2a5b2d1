// SPDX-License-Identifier: Apache-2.0
// The GC barriers (service safe points) of one client. Barriers are a cluster-wide resource, so they are
// shared and reference-counted: a barrier has the oldest timestamp and the longest TTL of its references.

import type { Background } from "../../async/operation/background.ts";
import { type Environment, Instant, type Timer } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Operation } from "../../async/operation/operation.ts";
import { runDetached } from "../../async/context.ts";
import { Semaphore } from "../../async/sync/semaphore.ts";
import { SnapshotTooOldError } from "../../errors.ts";
import type { Observer } from "../../observe/events.ts";
import { type GcScope, type ScopedGcClient, UNIFIED_GC_SCOPE } from "../../pd/api/gc.ts";
import { MAX_TS, type Timestamp } from "../../types.ts";

export interface GcBarriersOptions {
  readonly gc: ScopedGcClient;
  readonly hasOwnGc: boolean;
  readonly closing: AbortSignal;
  readonly background: Pick<Background, "start">;
  readonly environment: Environment;
  readonly observe: Observer;
}

export interface BarrierRequest {
  /** Undefined for the client's shared barrier. */
  readonly name: string | undefined;
  readonly ts: Timestamp;
  readonly ttlMs: number;
  /** Closing the client leaves the barrier in PD until its TTL expires. */
  readonly outlivesClient?: boolean | undefined;
}

/** A reference to a barrier, which protects one timestamp from GC. */
export interface BarrierRef extends BarrierRequest {
  readonly name: string;
  ts: Timestamp;
  outlivesClient?: boolean | undefined;
  /** Aborted when GC has passed `ts`, the reference is released, or the client is closed. */
  readonly controller: AbortController;
}

interface Barrier {
  readonly name: string;
  readonly refs: Set<BarrierRef>;
  /** Serializes the writes of this barrier. */
  readonly lock: Semaphore;
  /** The last value written to PD; undefined during a write and after a failed one. */
  stored: { readonly ts: Timestamp; readonly ttlMs: number; readonly writtenAt: Instant } | undefined;
  /** The barrier in PD may be older than its references require, so it can be advanced or deleted. */
  needsUpdate: boolean;
  renewal: Timer | undefined;
}

/** Sets, renews, advances and deletes the GC barriers of a client. */
export class GcBarriers {
  readonly #options: GcBarriersOptions;
  readonly #barriers = new Map<string, Barrier>();
  #defaultBarrier: Barrier | undefined;

  constructor(options: GcBarriersOptions) {
    this.#options = options;
    options.closing.addEventListener("abort", () => this.#close(), { once: true });
  }

  /**
   * Acquires a reference, and resolves once the barrier in PD protects its timestamp. Sends no request if the
   * stored barrier already does.
   */
  async acquire(request: BarrierRequest, operation: Operation): Promise<BarrierRef> {
    this.#options.closing.throwIfAborted();
    const barrier = request.name === undefined ? this.#sharedBarrier() : this.#getOrCreate(request.name);
    const ref: BarrierRef = { ...request, name: barrier.name, controller: new AbortController() };
    barrier.refs.add(ref);
    if (covers(barrier, ref)) return ref;
    try {
      await this.#withLock(barrier, operation, async () => {
        if (barrier.refs.has(ref) && !covers(barrier, ref)) await this.#write(barrier, operation);
      });
      ref.controller.signal.throwIfAborted();
      return ref;
    } catch (error) {
      this.drop(ref);
      // The write may have reached PD, so delete the shared barrier. Keep a named one: it may protect an
      // earlier run's checkpoint.
      if (request.name === undefined && barrier.refs.size === 0) this.#deleteInBackground(barrier.name);
      throw error;
    }
  }

  /** Advances a reference's timestamp. PD is updated at the next renewal. */
  advance(ref: BarrierRef, ts: Timestamp): void {
    const barrier = this.#barriers.get(ref.name);
    if (ts <= ref.ts || !barrier?.refs.has(ref)) return;
    markIfOldest(barrier, ref);
    ref.ts = ts;
  }

  /** Removes a reference without writing to PD. Returns whether the barrier has other references. */
  drop(ref: BarrierRef): boolean {
    const barrier = this.#barriers.get(ref.name);
    if (barrier === undefined) return false;
    if (barrier.refs.delete(ref)) markIfOldest(barrier, ref);
    this.#removeIfUnused(barrier);
    return barrier.refs.size > 0;
  }

  isHeld(name: string): boolean {
    return (this.#barriers.get(name)?.refs.size ?? 0) > 0;
  }

  /** Advances a barrier to its oldest remaining reference, or deletes it if there is none. */
  async sync(name: string, operation: Operation): Promise<void> {
    const barrier = this.#getOrCreate(name);
    await this.#withLock(barrier, operation, async () => {
      if (!barrier.needsUpdate) return;
      await (barrier.refs.size === 0 ? this.#delete(barrier, operation) : this.#write(barrier, operation));
    });
  }

  /** Like {@linkcode GcBarriers.sync}, with a separate timeout; a failure only emits a warning. */
  async cleanUp(name: string, signal?: AbortSignal): Promise<void> {
    try {
      await this.sync(name, this.#createOperation("history.release", RELEASE_TIMEOUT_MS, signal));
    } catch (cause) {
      warnBarrierLeaked(this.#options.observe, name, cause);
    }
  }

  /** Writes pending advances to PD. A failure only delays GC, so it emits a warning instead of throwing. */
  async flush(operation: Operation): Promise<void> {
    for (const barrier of [...this.#barriers.values()]) {
      if (barrier.needsUpdate) await this.#renewOrWarn(barrier, operation);
    }
  }

  /** Renews a referenced barrier with a full TTL. */
  async renew(name: string, operation: Operation): Promise<void> {
    const barrier = this.#getOrCreate(name);
    await this.#withLock(barrier, operation, () => this.#write(barrier, operation));
  }

  #sharedBarrier(): Barrier {
    if (this.#defaultBarrier !== undefined && this.#defaultBarrier.refs.size > 0) return this.#defaultBarrier;
    // Use a new name, so that a delayed deletion of the previous barrier cannot remove this one.
    return this.#defaultBarrier = this.#getOrCreate(uniqueName(this.#options.environment));
  }

  #getOrCreate(name: string): Barrier {
    const barrier = this.#barriers.get(name) ??
      {
        name,
        refs: new Set(),
        lock: new Semaphore(1),
        stored: undefined,
        needsUpdate: true,
        renewal: undefined,
      };
    this.#barriers.set(name, barrier);
    return barrier;
  }

  async #withLock(barrier: Barrier, { deadline }: Operation, work: () => Promise<void>): Promise<void> {
    const permit = barrier.lock.tryAcquire() ?? await barrier.lock.acquire(deadline, "update the GC barrier");
    try {
      await work();
    } finally {
      permit.release();
      this.#removeIfUnused(barrier);
    }
  }

  #removeIfUnused(barrier: Barrier): void {
    if (barrier.refs.size > 0) return;
    barrier.renewal?.cancel();
    barrier.stored = undefined;
    if (barrier.lock.available > 0) this.#barriers.delete(barrier.name);
  }

  /**
   * Writes the barrier to PD. References that GC has passed are aborted, and the write is retried for the
   * others.
   */
  async #write(barrier: Barrier, operation: Operation): Promise<void> {
    const { gc: { calls }, environment: { clock } } = this.#options;
    const call = { operation, deadline: operation.deadline };
    while (barrier.refs.size > 0) {
      const target = [...barrier.refs].reduce<Pick<BarrierRef, "ts" | "ttlMs">>(
        (a, b) => ({ ts: a.ts < b.ts ? a.ts : b.ts, ttlMs: Math.max(a.ttlMs, b.ttlMs) }),
        { ts: MAX_TS as Timestamp, ttlMs: 0 },
      );
      const writtenAt = new Instant(clock);
      barrier.stored = undefined;
      barrier.needsUpdate = false;
      try {
        for (const { name, scope } of this.#pdRecordsOf(barrier)) {
          await calls.setBarrier({ name, ...target }, scope, call);
        }
        barrier.stored = { ...target, writtenAt };
        return this.#scheduleRenewal(barrier, renewalIntervalMs(target.ttlMs));
      } catch (error) {
        barrier.needsUpdate = true;
        if (!(error instanceof SnapshotTooOldError) || operation.deadline.isAbortReason(error)) {
          this.#scheduleRenewal(barrier, renewalIntervalMs(target.ttlMs) / 10);
          throw error;
        }
        abortCollectedRefs(barrier, error);
      }
    }
  }

  async #delete(barrier: Barrier, operation: Operation): Promise<void> {
    barrier.stored = undefined;
    for (const { name, scope } of this.#pdRecordsOf(barrier)) {
      await this.#options.gc.calls.deleteBarrier(name, scope, { operation, deadline: operation.deadline });
    }
    barrier.needsUpdate = false;
  }

  /**
   * Returns the PD records of a barrier. TiKV applies the unified GC safe point to every keyspace, so with
   * keyspace-level GC the barrier is set in both the unified and the keyspace scope.
   */
  #pdRecordsOf({ name }: Barrier): { readonly name: string; readonly scope: GcScope }[] {
    const { gc: { scope }, hasOwnGc } = this.#options;
    const keyspaceRecord = { name, scope };
    return hasOwnGc
      ? [{ name: `${name}@keyspace-${scope.keyspaceId}`, scope: UNIFIED_GC_SCOPE }, keyspaceRecord]
      : [keyspaceRecord];
  }

  async #renewOrWarn({ name, refs }: Barrier, operation: Operation): Promise<void> {
    try {
      await this.renew(name, operation);
    } catch (cause) {
      if (refs.size === 0) return;
      this.#options.observe({
        type: "warning",
        message: `Failed to renew GC barrier "${name}"; retrying`,
        cause,
      });
    }
  }

  #scheduleRenewal(barrier: Barrier, ms: number): void {
    const { clock } = this.#options.environment;
    const renew = (): void =>
      void this.#renewOrWarn(barrier, this.#createOperation("history.renew", RENEW_TIMEOUT_MS));
    barrier.renewal?.cancel();
    barrier.renewal = runDetached(() => clock.timer(ms, renew, { background: true }));
  }

  #deleteInBackground(name: string): void {
    this.#options.background.start("history.release", (signal) => this.cleanUp(name, signal));
  }

  #close(): void {
    for (const barrier of [...this.#barriers.values()]) {
      const refs = [...barrier.refs];
      for (const ref of refs) this.drop(ref);
      if (refs.some((ref) => !ref.outlivesClient)) this.#deleteInBackground(barrier.name);
      for (const ref of refs) ref.controller.abort(this.#options.closing.reason);
    }
  }

  #createOperation(name: string, timeoutMs: number, signal?: AbortSignal): Operation {
    const { environment, observe: observer } = this.#options;
    const deadline = Deadline.after(environment.clock, timeoutMs, signal);
    return new Operation(name, { deadline, environment, observer });
  }
}

/** Reports a barrier that could not be deleted. */
export function warnBarrierLeaked(observe: Observer, name: string, cause: unknown): void {
  const message = `Failed to release GC barrier "${name}"; it remains until its TTL expires`;
  observe({ type: "warning", message, cause });
}

function covers({ stored }: Barrier, { ts, ttlMs }: BarrierRef): boolean {
  // Check the age too: if the process was suspended, the barrier may have expired before its renewal timer
  // fired.
  return stored !== undefined && stored.ts <= ts && stored.ttlMs >= ttlMs &&
    stored.writtenAt.ageMs < stored.ttlMs / 2;
}

function markIfOldest(barrier: Barrier, { ts }: BarrierRef): void {
  if (barrier.stored === undefined || ts <= barrier.stored.ts) barrier.needsUpdate = true;
}

function abortCollectedRefs({ name, refs }: Barrier, { safePoint, cause }: SnapshotTooOldError): void {
  for (const ref of [...refs]) {
    const { ts } = ref;
    if (ts >= safePoint) continue;
    refs.delete(ref);
    const message = `Timestamp ${ts} of GC barrier "${name}" is older than the GC safe point ${safePoint}`;
    ref.controller.abort(new SnapshotTooOldError(message, { ts, safePoint, cause }));
  }
}

/** Renewals also advance the barrier, so the interval is capped even for a long TTL. */
function renewalIntervalMs(ttlMs: number): number {
  return Math.min(ttlMs / 3, 60_000);
}

function uniqueName({ random, clock }: Environment): string {
  const randomHex = (): string => Math.floor(random.next() * 2 ** 32).toString(16).padStart(8, "0");
  return `tikv-client-${Math.floor(clock.wallNow()).toString(16)}-${randomHex()}${randomHex()}`;
}

const RENEW_TIMEOUT_MS = 10_000;
const RELEASE_TIMEOUT_MS = 3_000;
