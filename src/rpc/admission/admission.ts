// SPDX-License-Identifier: Apache-2.0
// Admission control. Every request to a region passes through it, including retries and background cleanup, so
// none of them can add to a store's queue beyond the window. The excess waits in the client, where it has no
// effect yet, and fails with `overloaded` if it cannot be sent in time.
//
// Each store has three independent lanes (`lane.ts`), each with a congestion window (`window.ts`) and a queue
// (`queue.ts`). Writes share a lane with the reads of transactions, so that no more transactions start than can
// commit. Other reads have their own, and continue when the store's writes stall. So do replica reads that are
// retries: a follower waits for the leader's ReadIndex, and a frozen leader must not close the other stores' windows.
//
// When no store has room, transactions wait before they start (`start_gate.ts`). `async/operation/call_limit.ts`
// bounds the memory and CPU time of the calls that wait.
//
// Invariants:
// - A place in the window is held by one request, never by a call or a callback, so nested calls cannot deadlock.
// - A place that may be held by something other than the store's load (a lock wait, an interceptor, a
//   reservation) expires.
// - A request that fails in the queue was not sent: its error has `isMaybeExecuted` false.
// - A lane that has seen no congestion delays nothing but a very large burst.

import type { Operation } from "../../async/operation/operation.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import * as COMMANDS from "../commands/descriptors.ts";
import { Lane, type LaneDeps, Permit, type Slot } from "./lane.ts";
import { StartGate } from "./start_gate.ts";

export interface AdmissionRequest {
  readonly command: Descriptor<unknown, unknown>;
  readonly operation: Operation;
  readonly attemptTimeoutMs: number;
  readonly bytes: number;
  readonly isUrgent: boolean;
  /** Whether it is a replica read after another replica has failed. */
  readonly isFallback?: boolean;
}

type Lanes = Readonly<Record<"reads" | "writes" | "fallbacks", Lane>>;

export class Admission {
  readonly starts: StartGate;
  /** The stores that the client knows of, including those that it has sent nothing. */
  knownStores: { readonly size: number } | undefined;
  readonly #deps: LaneDeps;
  readonly #stores = new Map<string, Lanes>();

  constructor(deps: Omit<LaneDeps, "onDispatch">) {
    this.starts = new StartGate({ ...deps, storesHaveRoom: this.#storesHaveRoom.bind(this) });
    this.#deps = { ...deps, onDispatch: () => this.starts.wake() };
  }

  /** Returns a slot if the request can be sent now and needs no permit; see `Lane.unmeasuredSlot()`. */
  trySkip(
    address: string,
    command: Descriptor<unknown, unknown>,
    operation: Operation,
    now: number,
  ): Slot | undefined {
    const { existingWork: work } = operation;
    const isTransaction = work?.isTransaction === true;
    // The outcome of a transaction depends on what becomes of each of its writes.
    if (isTransaction && command.isWrite) return undefined;
    const lanes = this.#stores.get(address);
    const slot = (isTransaction || command.isWrite ? lanes?.writes : lanes?.reads)?.unmeasuredSlot(
      command.isWrite,
      now,
    );
    if (slot !== undefined) work?.start();
    return slot;
  }

  /** Creates the permit of a request, which must then be acquired or awaited. */
  permit(
    address: string,
    { command, operation, attemptTimeoutMs, bytes, isUrgent, isFallback }: AdmissionRequest,
  ): Permit {
    const { work, deadline } = operation;
    const { reads, writes, fallbacks } = this.#stores.get(address) ?? this.#open(address);
    const timeoutMs = Math.min(
      deadline.at - deadline.startedAt,
      work.timeoutMs,
      attemptTimeoutMs * ATTEMPTS_PER_CALL,
    );
    const lane = isFallback ? fallbacks : command.isWrite || work.isTransaction ? writes : reads;
    return new Permit(lane, { command, work, deadline, timeoutMs, bytes, isUrgent });
  }

  /**
   * Waits for the turn of a commit that must finish within `withinMs` once it begins. Until the returned function
   * is called, the requests of the operation's work do not wait.
   */
  async reserve(address: string, operation: Operation, withinMs: number): Promise<() => void> {
    const { work, deadline } = operation;
    deadline.throwIfExpired("wait for the store");
    const request = { command: COMMANDS.KvPrewrite, operation, bytes: 0, isUrgent: false };
    const permit = this.permit(address, { ...request, attemptTimeoutMs: withinMs / ATTEMPTS_PER_CALL });
    if (!permit.tryAcquire(deadline.clock.now())) {
      const error = await new Promise<Error | undefined>((resolve) => permit.wait(resolve));
      if (deadline.isAborted) {
        permit.release();
        throw deadline.signal?.reason;
      }
      // If the store is silent, the commit's own requests find the new leader.
      if (error !== undefined && "kind" in error && error.kind === "overloaded") throw error;
    }
    permit.allowParking();
    work.reservations++;
    let isHeld = true;
    return () => {
      if (isHeld) work.reservations--;
      isHeld = false;
      permit.release();
    };
  }

  /** Drops what was learned about an idle store. */
  forget(address: string): void {
    const lanes = this.#stores.get(address);
    if (Object.values<Lane>(lanes ?? {}).every(({ isIdle }) => isIdle)) this.#stores.delete(address);
  }

  /** Fails the waiting requests. */
  close(): void {
    for (const lanes of this.#stores.values()) {
      for (const lane of Object.values(lanes)) lane.failAll("closed", "the client is closed");
    }
    this.starts.failAll("closed", "the client is closed");
    this.#deps.lag.stop();
  }

  #storesHaveRoom(count: number, startMs: number): boolean {
    let room = 0;
    for (const { writes } of this.#stores.values()) {
      room += writes.roomForTransactions(startMs);
      if (room > count) return true;
    }
    return this.#stores.size < Math.max(1, this.knownStores?.size ?? 0);
  }

  #open(address: string): Lanes {
    const lanes = {
      reads: new Lane(address, "reads", this.#deps),
      writes: new Lane(address, "writes", this.#deps),
      fallbacks: new Lane(address, "reads", this.#deps),
    };
    this.#stores.set(address, lanes);
    return lanes;
  }
}

/** However long its timeout, a call has no use for a latency near that of one attempt. */
const ATTEMPTS_PER_CALL = 2.5;
