// SPDX-License-Identifier: Apache-2.0
// Admission control. Every request to a region passes through it, including retries and background cleanup. While
// a store has more requests than it can serve in time, the excess waits in the client, where it has no effect
// yet. `docs/contributing/admission.md` describes the design.

import type { Operation } from "../../async/operation/operation.ts";
import * as COMMANDS from "../commands/descriptors.ts";
import { CallQueue } from "./call_queue.ts";
import { FixedCallers } from "./fixed_callers.ts";
import { Lane, type LaneDeps } from "./lane.ts";
import type { AdmissionRequest } from "./lane_request.ts";
import type { QueueDeps } from "./queue.ts";
import { ReadRouting } from "./read_routing.ts";
import { hasRoom } from "./replica_wait.ts";
import { StartQueue } from "./start_queue.ts";

export class Admission {
  readonly callQueue: CallQueue;
  readonly starts: StartQueue;
  /** The stores that the client knows of, including those that it has sent nothing. */
  knownStores: { readonly size: number } | undefined;
  /** See `LaneDeps`. It is set when the client first uses transactions. */
  isCleanupUrgent: (() => boolean) | undefined;
  readonly #deps: LaneDeps;
  readonly #routing: ReadRouting;
  readonly #stores = new Map<string, { readonly reads: Lane; readonly writes: Lane }>();

  constructor(deps: QueueDeps & Pick<LaneDeps, "distanceMs" | "pdLatencyMs">) {
    this.callQueue = new CallQueue(deps);
    this.#routing = new ReadRouting(deps.clock);
    const fixedCallers = new FixedCallers({
      callers: () => deps.calls.callers,
      backlog: (now) => ({
        pending: this.#lanes.reduce((sum, { pending }) => sum + pending, 0),
        inOrderMs: this.#lanes.reduce((ms, lane) => Math.max(ms, lane.inOrderMs(now)), 0),
        isPredictable: this.#lanes.every((lane) => lane.isIdle || lane.isPredictable),
      }),
    });
    deps.calls.onLateCall = (startedAt) => fixedCallers.onLateCall(startedAt);
    this.starts = new StartQueue({
      ...deps,
      fixedCallers,
      routing: this.#routing,
      isEveryLane: (matches) => this.#isEveryLane(matches),
      transactionMs: (timeoutMs) => this.#transactionMs(timeoutMs),
    });
    this.#deps = {
      ...deps,
      fixedCallers,
      onTransaction: () => this.starts.onAdmitted(),
      onReadOnlyTransaction: () => this.#routing.onReadOnlyTransaction(),
      hasReadOnlyTransactions: (budgetMs) => this.#routing.hasReadOnlyTransactions(budgetMs),
      succeededTransactions: () => this.starts.successes,
      isCleanupUrgent: () => this.isCleanupUrgent?.() === true,
      isProcessBehind: () => this.callQueue.isBehind,
      waitingBefore: (lane) => this.#shareOf(lane, this.callQueue.queue.length, this.starts.queue.length),
      rejectionsBefore: (lane) =>
        this.#shareOf(lane, this.callQueue.queue.totalRejections, this.starts.queue.totalRejections),
      demandBefore: (lane, now) =>
        this.#shareOf(lane, this.callQueue.queue.demand(now), this.starts.queue.demand(now)),
    };
  }

  /** Returns the lane of a request. Reads outside transactions have their own, and continue when the writes stall. */
  lane(address: string, { command, operation }: AdmissionRequest): Lane {
    const { reads, writes } = this.#stores.get(address) ?? this.#open(address);
    if (command.isWrite) return writes;
    return operation.existingWork?.isTransaction === true && !this.#routing.avoids(writes) ? writes : reads;
  }

  /**
   * Waits for the turn of a commit that must finish within `withinMs` once it begins. Until the returned function
   * is called, the requests of the operation's work do not wait.
   */
  async reserve(address: string, operation: Operation, withinMs: number): Promise<() => void> {
    const { work, deadline } = operation;
    deadline.throwIfExpired("wait for the store");
    const request = {
      command: COMMANDS.KvPrewrite,
      operation,
      attemptTimeoutMs: withinMs,
      priority: 0,
      bytes: 0,
    };
    const lane = this.lane(address, request);
    const now = deadline.clock.now();
    const result = lane.tryAcquire(request, now) ?? await lane.wait(request, now);
    const permit = result instanceof Error ? undefined : result;
    if (deadline.isAborted) {
      permit?.release();
      throw deadline.signal?.reason;
    }
    // If the store is silent, the commit's own requests find the new leader.
    if (result instanceof Error && result.kind === "overloaded") throw result;
    work.reservations++;
    let isHeld = true;
    return () => {
      if (isHeld) work.reservations--;
      isHeld = false;
      permit?.release();
    };
  }

  /** Whether a store can serve another request without a queue, so that its own calls are not delayed. */
  hasRoom(address: string): boolean {
    const lanes = this.#stores.get(address);
    if (lanes === undefined) return true;
    const budgetMs = Math.min(lanes.reads.window.budget.ms, lanes.writes.window.budget.ms);
    return hasRoom(lanes.reads, budgetMs) && hasRoom(lanes.writes, budgetMs);
  }

  /** Drops what was learned about an idle store. */
  forget(address: string): void {
    const lanes = this.#stores.get(address);
    if (lanes?.reads.isIdle && lanes.writes.isIdle) this.#stores.delete(address);
  }

  /** Fails the waiting calls and requests. */
  close(): void {
    for (const { queue } of [this.callQueue, this.starts, ...this.#lanes]) {
      queue.failAll("closed", "the client is closed");
    }
  }

  get #lanes(): Lane[] {
    return [...this.#stores.values()].flatMap(({ reads, writes }) => [reads, writes]);
  }

  #shareOf({ labels }: Lane, calls: number, transactions: number): number {
    return (calls + (labels.lane === "writes" ? transactions : 0)) / this.#stores.size;
  }

  #isEveryLane(matches: (lane: Lane) => boolean): boolean {
    for (const { writes } of this.#stores.values()) if (!matches(writes)) return false;
    return this.#stores.size >= Math.max(1, this.knownStores?.size ?? 0);
  }

  /** The least time that a transaction needs at any store. */
  #transactionMs(timeoutMs: number): number {
    let ms = Infinity;
    for (const { writes } of this.#stores.values()) {
      ms = Math.min(ms, writes.lateness.transactionMs(timeoutMs));
    }
    return ms === Infinity ? 0 : ms;
  }

  #open(address: string): { readonly reads: Lane; readonly writes: Lane } {
    const lanes = {
      reads: new Lane({ address, lane: "reads" }, this.#deps),
      writes: new Lane({ address, lane: "writes" }, this.#deps),
    };
    lanes.reads.other = lanes.writes;
    lanes.writes.other = lanes.reads;
    this.#stores.set(address, lanes);
    return lanes;
  }
}
