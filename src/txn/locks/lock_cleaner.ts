// SPDX-License-Identifier: Apache-2.0

import type { Background } from "../../async/operation/background.ts";
import type { Environment } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Operation } from "../../async/operation/operation.ts";
import { hex } from "../../bytes/hex.ts";
import type { ClientEvent, Observer } from "../../observe/events.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";

/** A job that resolves locks of one finished transaction. */
export interface CleanupJob {
  /** The operation that encountered the locks. */
  readonly operation: Operation;
  /**
   * Run in the background, where a failure does not affect the caller. At `MAX_BACKGROUND_JOBS` the job runs
   * inline instead, and can throw the caller's timeout.
   */
  readonly isAsync: boolean;
  readonly context: ContextFields | undefined;
  /** Identifies the transaction and the action, for deduplication. */
  readonly id: string;
  readonly keys: readonly Uint8Array[];
  readonly work: (
    operation: Operation,
    context: ContextFields | undefined,
    keys: readonly Uint8Array[],
  ) => Promise<void>;
}

export interface LockCleanerOptions {
  readonly background: Pick<Background, "start">;
  readonly environment: Environment;
  readonly observe: Observer;
}

/** Resolves locks of finished transactions, inline or in background jobs that are deduplicated by key. */
export class LockCleaner {
  readonly #options: LockCleanerOptions;
  /** Keys with a background job in flight. */
  readonly #inFlight = new Set<string>();
  #runningJobs = 0;

  constructor(options: LockCleanerOptions) {
    this.#options = options;
  }

  async run(job: CleanupJob): Promise<void> {
    const { operation, isAsync, context, keys, work } = job;
    if (!isAsync) return await work(operation, context, keys);
    const ids = new Map(keys.map((key) => [`${job.id}/${hex(key)}`, key]));
    for (const id of ids.keys()) if (this.#inFlight.has(id)) ids.delete(id);
    if (ids.size === 0) return;
    const newKeys = [...ids.values()];
    if (this.#runningJobs < MAX_BACKGROUND_JOBS) {
      this.#start(job, { ids: [...ids.keys()], newKeys });
      return;
    }
    // Too many background jobs: resolve inline, as backpressure.
    try {
      await work(operation, context, newKeys);
    } catch (error) {
      operation.deadline.throwIfExpired("resolve locks");
      this.#warn(error);
    }
  }

  emit(operation: string, event: Omit<Extract<ClientEvent, { type: "lock" }>, "type" | "operation">): void {
    this.#options.observe({ type: "lock", operation, ...event });
  }

  #start(
    { context, work }: CleanupJob,
    { ids, newKeys }: { readonly ids: readonly string[]; readonly newKeys: readonly Uint8Array[] },
  ): void {
    const { background, environment, observe } = this.#options;
    // Keep the request source for attribution, but do not charge the caller's resource group.
    const { requestSource } = context ?? {};
    const jobContext = requestSource === undefined ? undefined : { requestSource };
    const isStarted = background.start(OPERATION_NAME, async (signal) => {
      const deadline = Deadline.after(environment.clock, CLEANUP_TIMEOUT_MS, signal);
      try {
        await work(
          new Operation(OPERATION_NAME, { deadline, environment, observer: observe }),
          jobContext,
          newKeys,
        );
      } catch (error) {
        // The next reader or writer resolves these locks.
        if (!signal.aborted) this.#warn(error);
      } finally {
        this.#runningJobs--;
        observe({ type: "lock-resolution", state: "finished" });
        for (const id of ids) this.#inFlight.delete(id);
      }
    });
    // The client is closing.
    if (!isStarted) return;
    this.#runningJobs++;
    observe({ type: "lock-resolution", state: "started" });
    for (const id of ids) this.#inFlight.add(id);
  }

  #warn(cause: unknown): void {
    const message =
      "Failed to resolve locks of a finished transaction; the next reader or writer will resolve them";
    this.#options.observe({ type: "warning", message, cause });
  }
}

const OPERATION_NAME = "txn.resolveLocks";
/**
 * client-go allows 10,000 (`AsyncResolveLockSemaphoreLimit`), far more than a store processes concurrently.
 */
const MAX_BACKGROUND_JOBS = 256;
/** client-go's `asyncResolveLockMaxBackoff`. */
const CLEANUP_TIMEOUT_MS = 40_000;
