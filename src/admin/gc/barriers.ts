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
import { type GcScope, type GcSteps, SHARED_SCOPE } from "../../pd/api/gc.ts";
import { MAX_TS, type Timestamp } from "../../types.ts";

export interface GcBarriersOptions {
  readonly gc: GcSteps;
  /** The client's keyspace has keyspace-level GC. */
  readonly hasOwnGc: boolean;
  readonly closing: AbortSignal;
  readonly background: Pick<Background, "start">;
  readonly environment: Environment;
  readonly observe: Observer;
}

export interface HoldRequest {
  /** Undefined for the client's shared barrier. */
  readonly name: string | undefined;
  readonly ts: Timestamp;
  readonly ttlMs: number;
  /** Closing the client leaves the barrier in PD until its TTL expires. */
  readonly outlivesClient?: boolean | undefined;
}

/** A reference to a barrier, which protects one timestamp from GC. */
export interface Hold extends HoldRequest {
  readonly name: string;
  ts: Timestamp;
  outlivesClient?: boolean | undefined;
  /** Aborted when GC has passed `ts`, the reference is released, or the client is closed. */
  readonly ended: AbortController;
}

interface Barrier {
  readonly name: string;
  readonly holds: Set<Hold>;
  /** Serializes the writes of this barrier. */
  readonly lock: Semaphore;
  /** The last value written to PD; undefined during a write and after a failed one. */
  stored: { readonly ts: Timestamp; readonly ttlMs: number; readonly at: Instant } | undefined;
  /** The barrier in PD may be older than its references require, so it can be advanced or deleted. */
  isBehind: boolean;
  renewal: Timer | undefined;
}

/** Sets, renews, moves and deletes the GC barriers of a client. */
export class GcBarriers {
  readonly #options: GcBarriersOptions;
  readonly #barriers = new Map<string, Barrier>();
  #shared: Barrier | undefined;

  constructor(options: GcBarriersOptions) {
    this.#options = options;
    options.closing.addEventListener("abort", () => this.#close(), { once: true });
  }

  /** Resolves once PD protects the timestamp. Sends no request if the barrier already covers it. */
  async acquire(request: HoldRequest, operation: Operation): Promise<Hold> {
    this.#options.closing.throwIfAborted();
    const barrier = request.name === undefined ? this.#sharedBarrier() : this.#named(request.name);
    const hold: Hold = { ...request, name: barrier.name, ended: new AbortController() };
    barrier.holds.add(hold);
    if (covers(barrier, hold)) return hold;
    try {
      await this.#locked(barrier, operation, async () => {
        if (barrier.holds.has(hold) && !covers(barrier, hold)) await this.#store(barrier, operation);
      });
      hold.ended.signal.throwIfAborted();
      return hold;
    } catch (error) {
      this.drop(hold);
      // The write may have reached PD, so delete the shared barrier. Keep a named one: it may protect an
      // earlier run's checkpoint.
      if (request.name === undefined && barrier.holds.size === 0) this.#deleteInBackground(barrier.name);
      throw error;
    }
  }

  /** Advances a reference's timestamp. PD is updated at the next renewal. */
  advance(hold: Hold, ts: Timestamp): void {
    const barrier = this.#barriers.get(hold.name);
    if (ts <= hold.ts || !barrier?.holds.has(hold)) return;
    markIfOldest(barrier, hold);
    hold.ts = ts;
  }

  /** Removes a reference without writing to PD. Returns whether the barrier has other references. */
  drop(hold: Hold): boolean {
    const barrier = this.#barriers.get(hold.name);
    if (barrier === undefined) return false;
    if (barrier.holds.delete(hold)) markIfOldest(barrier, hold);
    this.#forgetIfUnused(barrier);
    return barrier.holds.size > 0;
  }

  isHeld(name: string): boolean {
    return (this.#barriers.get(name)?.holds.size ?? 0) > 0;
  }

  /** Advances a barrier to its oldest remaining reference, or deletes it if there is none. */
  async sync(name: string, operation: Operation): Promise<void> {
    const barrier = this.#named(name);
    await this.#locked(barrier, operation, async () => {
      if (!barrier.isBehind) return;
      await (barrier.holds.size === 0 ? this.#delete(barrier, operation) : this.#store(barrier, operation));
    });
  }

  /** Like {@linkcode GcBarriers.sync}, with a separate timeout; a failure only emits a warning. */
  async cleanUp(name: string, signal?: AbortSignal): Promise<void> {
    try {
      await this.sync(name, this.#operation("history.release", RELEASE_MS, signal));
    } catch (cause) {
      warnBarrierLeaked(this.#options.observe, name, cause);
    }
  }

  /** Writes pending advances to PD. A failure only retains more history, so it emits a warning. */
  async flush(operation: Operation): Promise<void> {
    for (const barrier of [...this.#barriers.values()]) {
      if (barrier.isBehind) await this.#renewOrWarn(barrier, operation);
    }
  }

  /** Renews a referenced barrier with a full TTL. */
  async renew(name: string, operation: Operation): Promise<void> {
    const barrier = this.#named(name);
    await this.#locked(barrier, operation, () => this.#store(barrier, operation));
  }

  #sharedBarrier(): Barrier {
    if (this.#shared !== undefined && this.#shared.holds.size > 0) return this.#shared;
    // Use a new name, so that a delayed deletion of the previous barrier cannot remove this one.
    return this.#shared = this.#named(uniqueName(this.#options.environment));
  }

  #named(name: string): Barrier {
    const barrier = this.#barriers.get(name) ??
      {
        name,
        holds: new Set(),
        lock: new Semaphore(1),
        stored: undefined,
        isBehind: true,
        renewal: undefined,
      };
    this.#barriers.set(name, barrier);
    return barrier;
  }

  async #locked(barrier: Barrier, { deadline }: Operation, work: () => Promise<void>): Promise<void> {
    const permit = barrier.lock.tryAcquire() ?? await barrier.lock.acquire(deadline, "update the GC barrier");
    try {
      await work();
    } finally {
      permit.release();
      this.#forgetIfUnused(barrier);
    }
  }

  #forgetIfUnused(barrier: Barrier): void {
    if (barrier.holds.size > 0) return;
    barrier.renewal?.cancel();
    barrier.stored = undefined;
    if (barrier.lock.free > 0) this.#barriers.delete(barrier.name);
  }

  /**
   * Writes the barrier to PD. References that GC has passed are aborted, and the write is retried for the
   * others.
   */
  async #store(barrier: Barrier, operation: Operation): Promise<void> {
    const { gc: { calls }, environment: { clock } } = this.#options;
    const call = { operation, deadline: operation.deadline };
    while (barrier.holds.size > 0) {
      const wanted = [...barrier.holds].reduce<Pick<Hold, "ts" | "ttlMs">>(
        (a, b) => ({ ts: a.ts < b.ts ? a.ts : b.ts, ttlMs: Math.max(a.ttlMs, b.ttlMs) }),
        { ts: MAX_TS as Timestamp, ttlMs: 0 },
      );
      const at = new Instant(clock);
      barrier.stored = undefined;
      barrier.isBehind = false;
      try {
        for (const { name, scope } of this.#copiesOf(barrier)) {
          await calls.setBarrier({ name, ...wanted }, scope, call);
        }
        barrier.stored = { ...wanted, at };
        return this.#renewIn(barrier, renewalMs(wanted.ttlMs));
      } catch (error) {
        barrier.isBehind = true;
        if (!(error instanceof SnapshotTooOldError) || operation.deadline.isAbortReason(error)) {
          this.#renewIn(barrier, renewalMs(wanted.ttlMs) / 10);
          throw error;
        }
        endPassedHolds(barrier, error);
      }
    }
  }

  async #delete(barrier: Barrier, operation: Operation): Promise<void> {
    barrier.stored = undefined;
    for (const { name, scope } of this.#copiesOf(barrier)) {
      await this.#options.gc.calls.deleteBarrier(name, scope, { operation, deadline: operation.deadline });
    }
    barrier.isBehind = false;
  }

  /** TiKV applies the shared safe point to every keyspace, so keyspace-level GC needs both scopes. */
  #copiesOf({ name }: Barrier): { readonly name: string; readonly scope: GcScope }[] {
    const { gc: { scope }, hasOwnGc } = this.#options;
    const own = { name, scope };
    return hasOwnGc ? [{ name: `${name}@keyspace-${scope.keyspaceId}`, scope: SHARED_SCOPE }, own] : [own];
  }

  async #renewOrWarn({ name, holds }: Barrier, operation: Operation): Promise<void> {
    try {
      await this.renew(name, operation);
    } catch (cause) {
      if (holds.size === 0) return;
      this.#options.observe({
        type: "warning",
        message: `Failed to renew GC barrier "${name}"; retrying`,
        cause,
      });
    }
  }

  #renewIn(barrier: Barrier, ms: number): void {
    const { clock } = this.#options.environment;
    const renew = (): void => void this.#renewOrWarn(barrier, this.#operation("history.renew", RENEW_MS));
    barrier.renewal?.cancel();
    barrier.renewal = runDetached(() => clock.timer(ms, renew, { background: true }));
  }

  #deleteInBackground(name: string): void {
    this.#options.background.start("history.release", (signal) => this.cleanUp(name, signal));
  }

  #close(): void {
    for (const barrier of [...this.#barriers.values()]) {
      const holds = [...barrier.holds];
      for (const hold of holds) this.drop(hold);
      if (holds.some((hold) => !hold.outlivesClient)) this.#deleteInBackground(barrier.name);
      for (const hold of holds) hold.ended.abort(this.#options.closing.reason);
    }
  }

  #operation(name: string, timeoutMs: number, signal?: AbortSignal): Operation {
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

function covers({ stored }: Barrier, { ts, ttlMs }: Hold): boolean {
  // The age matters after the process was suspended: the barrier may have expired before its timer fires.
  return stored !== undefined && stored.ts <= ts && stored.ttlMs >= ttlMs &&
    stored.at.ageMs < stored.ttlMs / 2;
}

function markIfOldest(barrier: Barrier, { ts }: Hold): void {
  if (barrier.stored === undefined || ts <= barrier.stored.ts) barrier.isBehind = true;
}

function endPassedHolds({ name, holds }: Barrier, { safePoint, cause }: SnapshotTooOldError): void {
  for (const hold of [...holds]) {
    const { ts } = hold;
    if (ts >= safePoint) continue;
    holds.delete(hold);
    const message = `Timestamp ${ts} of GC barrier "${name}" is older than the GC safe point ${safePoint}`;
    hold.ended.abort(new SnapshotTooOldError(message, { ts, safePoint, cause }));
  }
}

/** Renewals also advance the barrier, so the interval is capped even for a long TTL. */
function renewalMs(ttlMs: number): number {
  return Math.min(ttlMs / 3, 60_000);
}

function uniqueName({ random, clock }: Environment): string {
  const part = (): string => Math.floor(random.next() * 2 ** 32).toString(16).padStart(8, "0");
  return `tikv-client-${Math.floor(clock.wallNow()).toString(16)}-${part()}${part()}`;
}

const RENEW_MS = 10_000;
const RELEASE_MS = 3_000;
