// SPDX-License-Identifier: Apache-2.0

import { type Client, type GcBarrierHandle, TikvError, type Timestamp } from "../../mod.ts";
import { formatDuration } from "../args/duration.ts";
import { warn } from "../terminal/log.ts";

/**
 * The GC barrier of a backup. It is renewed only when the backup advances, so it expires if the backup fails
 * or stalls. A second barrier covers the start of a run, which makes no progress until the feed has caught up.
 */
export class BackupBarrier {
  /** The TTL, counted from the last progress. */
  readonly ttlMs: number;
  readonly #client: Client;
  readonly #name: string;
  readonly releaseOnExit: boolean;
  #lastProgress: { readonly ts: Timestamp; readonly at: number } | undefined;
  #isSaved = false;
  #nextRenewalAt = 0;
  #pendingWrite: Promise<void> = Promise.resolve();
  #catchUp: { readonly handle: GcBarrierHandle; readonly timer: ReturnType<typeof setTimeout> } | undefined;

  /** If `barrierTtlMs` is below a second, the barrier is released on exit. */
  constructor(
    client: Client,
    { name, barrierTtlMs }: { readonly name: string; readonly barrierTtlMs: number },
  ) {
    this.#client = client;
    this.#name = name;
    this.releaseOnExit = barrierTtlMs < MIN_TTL_MS;
    this.ttlMs = this.releaseOnExit ? RELEASE_ON_EXIT_TTL_MS : barrierTtlMs;
  }

  /**
   * Holds back GC at `ts` until {@linkcode endCatchUp}, for an hour at most. Returns false if GC has passed
   * `ts`.
   */
  async startCatchUp(ts: Timestamp): Promise<boolean> {
    try {
      const handle = await this.#client.acquireGcBarrier({ ts, ttlMs: CATCH_UP_TTL_MS });
      await this.endCatchUp();
      this.#catchUp = { handle, timer: setTimeout(() => void this.endCatchUp(), MAX_CATCH_UP_MS) };
      return true;
    } catch (error) {
      if (!TikvError.is(error) || error.kind !== "snapshot-too-old") throw error;
      return false;
    }
  }

  /** Idempotent, and never rejects: a barrier that cannot be released expires. */
  async endCatchUp(): Promise<void> {
    const { handle, timer } = this.#catchUp ?? {};
    this.#catchUp = undefined;
    clearTimeout(timer);
    await handle?.[Symbol.asyncDispose]();
  }

  /** Records progress and the oldest timestamp that the backup still needs. */
  async advance(ts: Timestamp): Promise<void> {
    const at = performance.now();
    [this.#lastProgress, this.#isSaved] = [{ ts, at }, false];
    if (at < this.#nextRenewalAt) return;
    const intervalMs = Math.min(this.ttlMs / 3, RENEW_INTERVAL_MS);
    this.#nextRenewalAt = at + intervalMs;
    await this.#write().catch((error) => {
      if (!TikvError.is(error)) throw error;
      this.#nextRenewalAt = at + intervalMs / 10;
      warn(`the GC barrier could not be renewed: ${error.message}`);
    });
  }

  /** Releases the barrier, or leaves it in PD for the next run. Returns a resume hint. */
  async detachOrRelease(): Promise<string> {
    const resumeHint = "rerun the command to resume before GC passes the end of the log";
    try {
      if (this.releaseOnExit) {
        await (await this.#client.acquireGcBarrier({ name: this.#name, ttlMs: MIN_TTL_MS })).release();
        return resumeHint;
      }
      if (this.#remainingMs < MIN_TTL_MS / 2) {
        return `${resumeHint}: without progress, the GC barrier is not renewed`;
      }
      if (!this.#isSaved) await this.#write();
    } catch (error) {
      if (!TikvError.is(error)) throw error;
      return `${resumeHint}: the GC barrier could not be updated`;
    }
    return `rerun the command to resume within ${formatDuration(this.ttlMs)} of the last checkpoint; ` +
      "GC is held back until then, or until a run with --hold-gc 0s";
  }

  get #remainingMs(): number {
    return (this.#lastProgress?.at ?? -Infinity) + this.ttlMs - performance.now();
  }

  /**
   * Writes the barrier to PD and detaches from it, so that the client does not renew it in the background.
   */
  #write(): Promise<void> {
    const write = async (): Promise<void> => {
      const progress = this.#lastProgress;
      const ttlMs = Math.max(Math.ceil(this.#remainingMs), MIN_TTL_MS);
      await (await this.#client.acquireGcBarrier({ name: this.#name, ts: progress?.ts, ttlMs })).detach();
      this.#isSaved = progress === this.#lastProgress;
    };
    return this.#pendingWrite = this.#pendingWrite.then(write, write);
  }
}

const MIN_TTL_MS = 1_000;
const RELEASE_ON_EXIT_TTL_MS = 300_000;
const RENEW_INTERVAL_MS = 60_000;
const CATCH_UP_TTL_MS = 60_000;
const MAX_CATCH_UP_MS = 3_600_000;
