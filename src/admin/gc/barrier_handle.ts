// SPDX-License-Identifier: Apache-2.0
// `client.acquireGcBarrier()`: the public handle of a GC barrier reference.

import { SnapshotTooOldError, TikvError } from "../../errors.ts";
import { checkCallOptions } from "../../config/checks.ts";
import * as schema from "../../config/schema.ts";
import { checkBarrierName, checkGcTs } from "../../pd/api/gc.ts";
import { admittedSession, runOperation } from "../../observe/lifecycle.ts";
import { type CallOptions, MAX_TS, type Timestamp } from "../../types.ts";
import { checkReadTs } from "../../txn/snapshot/snapshot_options.ts";
import { type BarrierRef, warnBarrierLeaked } from "./barriers.ts";
import type { AdminContext } from "../context.ts";

/** Options of `client.acquireGcBarrier()`. */
export interface GcBarrierOptions extends CallOptions {
  /**
   * The oldest timestamp that must stay readable.
   *
   * @default {undefined} the current timestamp
   */
  readonly ts?: Timestamp | undefined;
  /**
   * The name of the GC barrier in PD. Another client that uses the same name takes over the barrier, so use a
   * unique name per job and reuse it when the job restarts.
   *
   * @default {undefined} one barrier shared by all unnamed `acquireGcBarrier()` calls, feeds and watches of this
   * client
   */
  readonly name?: string | undefined;
  /**
   * The barrier's TTL: how long it survives a crash of this process or an outage of PD. It is renewed after a
   * third of the TTL, and at least once a minute.
   *
   * @default {300_000} 5 minutes
   */
  readonly ttlMs?: number | undefined;
}

/** MVCC history that is protected from garbage collection; see `client.acquireGcBarrier()`. */
export interface GcBarrierHandle extends AsyncDisposable {
  /** Snapshots at this timestamp or later stay readable. */
  readonly ts: Timestamp;
  /** The name of the GC barrier in PD. */
  readonly name: string;
  /**
   * Aborted when the barrier no longer protects `ts`. If GC has passed `ts`, the reason is a
   * `snapshot-too-old` error. Pass this signal to the calls that depend on the history.
   */
  readonly signal: AbortSignal;
  /** Advances the protected timestamp; an older timestamp is ignored. PD is updated at the next renewal. */
  advance(ts: Timestamp): void;
  /**
   * Renews a named barrier one last time and leaves it in PD for the job's next run, until its TTL expires.
   * Afterwards neither `release()` nor closing the client deletes it, even if this call failed.
   */
  detach(options?: CallOptions): Promise<void>;
  /**
   * Releases the GC barrier. Idempotent. Rejects if PD is unreachable; the barrier then remains until a retry
   * succeeds or its TTL expires.
   */
  release(options?: CallOptions): Promise<void>;
}

interface BarrierContext extends AdminContext {
  /**
   * If the barrier has other references, a release updates PD only at the next renewal. This saves requests
   * when there are many references.
   */
  readonly releasesLazily?: boolean | undefined;
}

/** Implements `client.acquireGcBarrier()`. */
export async function acquireGcBarrier(
  context: BarrierContext,
  options: GcBarrierOptions = {},
): Promise<GcBarrierHandle> {
  const { ts: requestedTs, name, ttlMs, timeoutMs, signal } = BARRIER_OPTIONS_SCHEMA.ofCall(options);
  const { session, clock, defaults, barriers } = context;
  const start = { name: "holdHistory", options: { timeoutMs, signal }, defaults };
  return await runOperation(session, start, async (operation) => {
    const ts = requestedTs ?? await session.oracle.timestamp(operation);
    if (requestedTs !== undefined) await clock.assertPast(requestedTs, operation, "acquire a GC barrier at");
    const ref = await barriers.acquire({ name, ts, ttlMs }, operation);
    // Keep the client from becoming idle: it would stop refreshing the PD members, and renewals could miss a
    // leader change.
    const idleDetector = session.running?.idleDetector;
    if (idleDetector !== undefined && !ref.controller.signal.aborted) {
      idleDetector.hold();
      ref.controller.signal.addEventListener("abort", () => idleDetector.release());
    }
    return new BarrierHandle(context, ref, { isNamed: name !== undefined });
  });
}

class BarrierHandle implements GcBarrierHandle {
  readonly #context: BarrierContext;
  readonly #ref: BarrierRef;
  readonly #isNamed: boolean;
  #release: Promise<void> | undefined;
  #detach: Promise<void> | undefined;

  constructor(context: BarrierContext, ref: BarrierRef, { isNamed }: { readonly isNamed: boolean }) {
    this.#context = context;
    this.#ref = ref;
    this.#isNamed = isNamed;
  }

  get ts(): Timestamp {
    return this.#ref.ts;
  }

  get name(): string {
    return this.#ref.name;
  }

  get signal(): AbortSignal {
    return this.#ref.controller.signal;
  }

  advance(ts: Timestamp): void {
    this.#context.barriers.advance(this.#ref, checkGcTs("ts", ts));
  }

  async detach(options: CallOptions = {}): Promise<void> {
    checkCallOptions(options);
    if (!this.#isNamed) {
      throw new TypeError('detach() needs a GC barrier with a "name" for the next run to take over');
    }
    await (this.#detach ??= this.#runDetach(options));
  }

  release(options: CallOptions = {}): Promise<void> {
    checkCallOptions(options);
    return this.#release ??= this.#runRelease(options).catch((error) => {
      // The next call retries.
      this.#release = undefined;
      throw error;
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.release();
    } catch (cause) {
      // Only warn: the caller's work is complete, and the barrier expires with its TTL.
      warnBarrierLeaked(this.#context.session.settings.observe, this.name, cause);
    }
  }

  async #runDetach(options: CallOptions): Promise<void> {
    const { session, defaults, barriers } = this.#context;
    this.signal.throwIfAborted();
    this.#ref.outlivesClient = true;
    try {
      const start = { name: "history.detach", options, defaults, isExempt: true };
      await runOperation(
        admittedSession(session),
        start,
        (operation) => barriers.renew(this.name, operation),
      );
      this.signal.throwIfAborted();
    } finally {
      barriers.drop(this.#ref);
      this.#ref.controller.abort(new TikvError("closed", `GC barrier "${this.name}" was detached`));
    }
  }

  async #runRelease(options: CallOptions): Promise<void> {
    const { session, defaults, barriers, releasesLazily } = this.#context;
    const isCollected = this.signal.reason instanceof SnapshotTooOldError;
    if (isCollected || this.#ref.outlivesClient || session.closing.aborted) return;
    const hasOtherRefs = barriers.drop(this.#ref);
    this.#ref.controller.abort(
      new TikvError("closed", `The handle of GC barrier "${this.name}" was released`),
    );
    if (hasOtherRefs && releasesLazily) return;
    const start = { name: "history.release", options, defaults, isExempt: true };
    await runOperation(admittedSession(session), start, async (operation) => {
      // If the other references were released concurrently, the last release deletes the barrier.
      if (!hasOtherRefs || barriers.isHeld(this.name)) await barriers.sync(this.name, operation);
    });
  }
}

const MAX_TTL_MS = 2 ** 31 - 1;
const BARRIER_OPTIONS_SCHEMA = schema.call<GcBarrierOptions>({
  ts: schema.custom((_, value) => {
    const ts = checkReadTs(value);
    if (ts === MAX_TS) throw new RangeError('acquireGcBarrier() needs a fixed timestamp, not "latest"');
    return ts;
  }),
  name: schema.text.map(checkBarrierName),
  ttlMs: schema.number(1_000, MAX_TTL_MS).default(300_000),
});
