// SPDX-License-Identifier: Apache-2.0

import type { WaitingRequest, Work } from "../../async/operation/work.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { DeadlineHeap } from "../../async/time/deadline_heap.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import type { EventOf } from "../../observe/events.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import { GRPC, type RpcError, unsentError } from "../grpc_status.ts";
import { Gate, type GateDeps, Waiter } from "./gate.ts";
import { WaiterList } from "./queue.ts";
import { CongestionWindow, type Sample, toleratedDelayMs } from "./window.ts";

export interface LaneDeps extends GateDeps {
  /** Called when the queue may have become shorter. */
  readonly onDispatch: () => void;
}

export interface PermitRequest {
  readonly command: Descriptor<unknown, unknown>;
  readonly work: Work;
  readonly deadline: Deadline;
  /** The time that the call can spend on requests. */
  readonly timeoutMs: number;
  /** The size of the request. */
  readonly bytes: number;
  /** Whether it has the high priority of TiKV's request context. */
  readonly isUrgent: boolean;
}

/** A request's place in the window, as the channel sees it. */
export interface Slot {
  readonly isWrite: boolean;
  readonly work: Work | undefined;
  /** Called when the channel takes the request. It then calls `settle()` once. */
  enterChannel(): void;
  settle(isError: boolean, outcome: unknown, responseBytes: number): void;
}

/** One request's place in a lane: first in the queue, if the window is full, and then in the window. */
export class Permit extends Waiter implements Slot, Sample, WaitingRequest {
  readonly command: Descriptor<unknown, unknown>;
  readonly isWrite: boolean;
  readonly isUrgent: boolean;
  /** A `parked` request presumably waits for a lock or an interceptor, and no longer counts as in flight. */
  state: "unsent" | "sent" | "parked" | "done" = "unsent";
  /** Whether the channel has the request, and will call `settle()`. */
  isInChannel = false;
  sentAt = 0;
  lagAtSendMs = 0;
  completedAtSend = 0;
  inFlight = 0;
  latencyMs = 0;
  outcome: Sample["outcome"] = "served";
  readonly #lane: Lane;

  constructor(lane: Lane, request: PermitRequest) {
    super(lane, request);
    const { command, work, bytes, isUrgent } = request;
    this.#lane = lane;
    this.command = command;
    this.bytes = bytes;
    this.isUrgent = isUrgent;
    this.isWrite = command.isWrite;
    this.isFinishing = isUrgent || command.cost.endsLocks || (command.cost.writesData && work.hasLocks);
  }

  enterChannel(): void {
    this.isInChannel = true;
  }

  onWorkStarted(): void {
    this.#lane.promote(this);
  }

  /** Takes a place in the window and returns true, if the request need not wait. */
  tryAcquire(now: number): boolean {
    return this.#lane.tryAcquire(this, now);
  }

  /**
   * Calls `onTurn` once: with an error, or without one when the request has a place in the window.
   * @param maxWaitMs after this time the error is a `timeout`, on which the caller tries another replica
   */
  wait(onTurn: (error?: TikvError) => void, maxWaitMs: number = Infinity): void {
    this.onTurn = onTurn;
    this.#lane.enqueue(this, maxWaitMs);
  }

  /** Lets the place expire, because something other than the store's load may hold it for long. */
  allowParking(): void {
    this.#lane.allowParking(this);
  }

  /** Frees the place, and adapts the window to the response or error. Idempotent. */
  settle(isError: boolean, outcome: unknown, responseBytes = 0): void {
    if (this.state === "done") return;
    this.bytes += responseBytes;
    this.#lane.settle(this, isError, outcome);
  }

  /** Frees the place of a request that was not sent. Idempotent. */
  release(): void {
    this.settle(true, undefined);
  }

  /** Frees the place of a request whose call has ended since its turn came, and returns its error. */
  releaseUnsent(): RpcError {
    this.release();
    return this.#lane.error(this, "timeout", "the call ended before it was sent");
  }
}

/** A congestion window, and the queue of the requests that wait for it. */
export class Lane extends Gate<Permit> {
  readonly #address: string;
  readonly #deps: LaneDeps;
  readonly #window = new CongestionWindow();
  /** Requests in flight by the time at which they are parked. */
  readonly #parkings = new DeadlineHeap<Permit>();
  /** The requests in flight that cannot be parked, oldest first. */
  readonly #sent = new WaiterList<Permit>();
  #sentAt = -Infinity;
  readonly #readSlot = this.#createSlot(false);
  readonly #writeSlot = this.#createSlot(true);
  #unmeasured = 0;
  #inFlight = 0;
  #writesInFlight = 0;
  /** Requests allowed in flight beyond the `UNPROVEN_` limits, earned by responses. */
  #proven = 0;
  #isKeepingUp = false;
  #completed = 0;
  /** The moving average and mean deviation of the time until a response is processed, as in TCP (RFC 6298). */
  #latencyMs = 0;
  #deviationMs = 0;
  /** The recent maximum of that time. */
  #peakMs = 0;
  #respondedAt = -Infinity;

  constructor(address: string, lane: EventOf<"admission">["lane"], deps: LaneDeps) {
    super(deps, { address, lane }, MAX_BACKLOG[lane]);
    this.#address = address;
    this.#deps = deps;
  }

  override get isIdle(): boolean {
    return this.#inFlight + this.queue.length === 0;
  }

  /** How many more transactions should start, which take `startMs` to arrive: enough to refill the window. */
  roomForTransactions(startMs: number): number {
    const { size } = this.#window;
    if (size === Infinity && this.queue.length === 0) return Infinity;
    // A small window drains slowly, and a second queue would delay new calls after the overload has ended.
    const free = this.queue.length === 0 ? Math.max(0, size - this.#inFlight) : 0;
    const room = size < SMALL_WINDOW ? SMALL_WINDOW_ROOM : free + Math.min(size, MAX_ROOM);
    const servedMeanwhile = this.#inFlight * startMs /
      Math.max(this.#latencyMs, startMs / MAX_WINDOWS_AHEAD, 1);
    return Math.max(0, room + servedMeanwhile - this.queue.newTransactions);
  }

  protected get windowSize(): number {
    return this.#window.size;
  }

  protected get latencyMs(): number {
    return this.#latencyMs;
  }

  /**
   * Returns a shared slot if the request need only be counted. While many requests are in flight to a store that
   * is not congested, a sample of them is measured: a `Permit` for each would add a quarter to a small read.
   */
  unmeasuredSlot(isWrite: boolean, now: number): Slot | undefined {
    // At the first sign of a queue, every request is checked.
    if (now - (this.#sent.first?.sentAt ?? now) > MAX_SAMPLED_LATENCY_MS) return undefined;
    if (this.#inFlight < MIN_SAMPLED_REQUESTS || this.#window.size !== Infinity) return undefined;
    if (this.queue.length > 0 || ++this.#unmeasured === SAMPLING_INTERVAL) {
      return void (this.#unmeasured = 0);
    }
    return isWrite ? this.#writeSlot : this.#readSlot;
  }

  tryAcquire(permit: Permit, now: number): boolean {
    if (permit.work.reservations === 0 && !permit.isUrgent) {
      if (this.queue.length > 0) return false;
      if (this.#window.size !== Infinity) {
        this.#window.relax(now);
        if (this.#window.size === Infinity) this.report(now);
        else if (this.isTooLate(permit, now)) return false;
      }
      if (!this.hasRoom(permit, now)) return false;
    }
    this.pass(permit, now);
    return true;
  }

  enqueue(permit: Permit, maxWaitMs: number): void {
    const now = this.#deps.clock.now();
    const { work } = permit;
    this.add(permit, now, maxWaitMs);
    if (!work.isStarted) work.addWaiting(permit);
    // The remaining room for pending calls belongs to the stores that keep up.
    const isCrowded = this.#deps.calls.isCrowded && !work.isStarted && !permit.isFinishing &&
      (this.queue.isOverloaded || this.queue.length > MAX_CROWDED_LENGTH);
    if (isCrowded) this.reject(permit, now);
    this.dispatch(now);
  }

  promote(permit: Permit): void {
    this.queue.promote(permit, this.#deps.clock.now());
  }

  allowParking(permit: Permit): void {
    if (permit.state !== "sent") return;
    permit.list?.remove(permit);
    this.#parkings.add(permit, permit.sentAt + Math.max(MIN_PARKING_MS, 2 * this.#latencyMs));
    if (this.queue.length > 0) this.timer.arm(this.#parkings.earliestAt);
  }

  settle(permit: Permit, isError: boolean, outcome: unknown): void {
    const { clock, lag } = this.#deps;
    const now = clock.now();
    const mayGrow = this.queue.length > 0 && (permit.isWrite || this.#writesInFlight * 4 < this.#inFlight);
    if (permit.state === "sent") this.#vacate(permit);
    permit.state = "done";
    this.#completed++;
    this.queue.recordCompletion();
    const elapsedMs = now - permit.sentAt;
    const { hasWaitedForLock } = permit.command.quirks;
    const mayHaveWaited = hasWaitedForLock !== undefined && (isError || hasWaitedForLock(outcome));
    const kind = isError && TikvError.is(outcome) ? outcome.kind : undefined;
    if (!isError) this.#respondedAt = now;
    const isAbandoned = kind === "timeout" ||
      (outcome !== undefined && permit.deadline.isAbortReason(outcome));
    if (!mayHaveWaited && (!isError || isAbandoned)) {
      const lagMs = lag.totalMs(now) - permit.lagAtSendMs;
      // Whatever the cause, a response that takes most of the timeout is late.
      permit.latencyMs = elapsedMs > permit.timeoutMs / 2 ? elapsedMs : Math.max(0, elapsedMs - lagMs);
      permit.outcome = isError ? "abandoned" : isServerBusy(outcome) ? "busy" : "served";
      const { size } = this.#window;
      this.#window.record(permit, now, this.#inFlight, mayGrow);
      if (this.#window.size < size) {
        this.#proven = 0;
        this.needsReport = true;
      } else if (!isError) {
        // The window cannot judge the first responses, which define the base latency. The rate of responses can.
        const drainMs = elapsedMs * this.#inFlight / (this.#completed - permit.completedAtSend);
        this.#isKeepingUp = drainMs < permit.timeoutMs * MAX_DRAIN_RATIO;
        if (mayGrow && this.#isKeepingUp) this.#proven += PROVEN_PER_RESPONSE;
      }
      if (permit.outcome === "served") {
        this.#deviationMs += (Math.abs(elapsedMs - this.#latencyMs) - this.#deviationMs) / 4;
        this.#peakMs = Math.max(elapsedMs, this.#peakMs * PEAK_DECAY);
        this.#latencyMs += (elapsedMs - this.#latencyMs) / 8;
      }
    }
    if (this.queue.length === 0 && !this.needsReport) return;
    const isSilent = this.#respondedAt < permit.sentAt &&
      (kind === "connection" || (kind === "timeout" && elapsedMs >= SILENCE_MS));
    // The regions may have other leaders by now, which the callers find by retrying.
    if (isSilent) this.failAll(kind, "the store does not respond");
    this.dispatch(now);
  }

  #createSlot(isWrite: boolean): Slot {
    const count = (change: number): void => {
      this.#inFlight += change;
      if (isWrite) this.#writesInFlight += change;
    };
    const settle = (isError: boolean): void => {
      count(-1);
      this.#completed++;
      this.queue.recordCompletion();
      if (this.queue.length === 0) return;
      if (!isError && this.#isKeepingUp) this.#proven += PROVEN_PER_RESPONSE;
      this.dispatch(this.#deps.clock.now());
    };
    return { isWrite, work: undefined, enterChannel: () => count(1), settle };
  }

  protected hasRoom(permit: Permit, now: number): boolean {
    const { isWrite, timeoutMs } = permit;
    // Requests that wait for a lock must not block its release.
    const isCalm = now >= this.#window.lateAt + CALM_MS;
    const inFlight = permit.isFinishing && isCalm ? this.#sent.length : this.#inFlight;
    if (inFlight + 1 > this.#window.size) return false;
    const oldest = this.#sent.first;
    if (this.#inFlight >= MIN_BRAKING_REQUESTS && oldest !== undefined) {
      const elapsedMs = now - oldest.sentAt - (this.#deps.lag.totalMs(now) - oldest.lagAtSendMs);
      // An occasional request finds out whether the whole store is slow, or only some region.
      const probeAt = this.#sentAt + toleratedDelayMs(oldest, 0);
      if (now < probeAt && this.#window.isStuckInQueue(oldest, elapsedMs)) {
        this.timer.arm(probeAt);
        return false;
      }
    }
    if (!isWrite) return this.#inFlight < UNPROVEN_READS + this.#proven;
    return this.#writesInFlight <
      Math.max(MIN_UNPROVEN_WRITES, timeoutMs * UNPROVEN_WRITES_PER_MS) + this.#proven;
  }

  /** Whether a response is unlikely to arrive in time. A write needs a margin: it would be undetermined. */
  protected override isTooLate({ isWrite, work, expiresAt, timeoutMs }: Permit, now: number): boolean {
    const latencyMs = this.#latencyMs;
    const readMs = latencyMs + this.#deviationMs;
    const writeMs = Math.max(latencyMs + 4 * this.#deviationMs, PEAK_MARGIN * this.#peakMs);
    const neededMs = work.isTransaction && !work.isStarted ? 3 * writeMs : isWrite ? writeMs : readMs;
    // The estimate counts for at most half of the timeout, so that an outdated one gets corrected.
    const laterWaitsMs = work.isTransaction && !work.isStarted ? 2 * this.queue.startedWaitMs(now) : 0;
    return expiresAt - now < Math.min(neededMs, timeoutMs / 2) + laterWaitsMs;
  }

  protected pass(permit: Permit, now: number): void {
    const { lag } = this.#deps;
    permit.state = "sent";
    permit.sentAt = this.#sentAt = now;
    this.#sent.push(permit);
    permit.completedAtSend = this.#completed;
    permit.inFlight = ++this.#inFlight;
    if (permit.isWrite) this.#writesInFlight++;
    if (this.#inFlight > 1) lag.watch(now);
    permit.lagAtSendMs = lag.totalMs(now);
    if (permit.command.quirks.hasWaitedForLock !== undefined) {
      permit.work.hasLocks = true;
      this.allowParking(permit);
    }
    permit.work.start();
  }

  #vacate(permit: Permit): void {
    this.#inFlight--;
    if (permit.isWrite) this.#writesInFlight--;
    permit.list?.remove(permit);
    this.#parkings.remove(permit);
  }

  protected override dispatch(now: number): void {
    // While other responses are late, so are these.
    const parksAt = this.queue.length > 0 ? this.#window.lateAt + CALM_MS : Infinity;
    for (let permit; now >= parksAt && (permit = this.#parkings.takeExpired(now)) !== undefined;) {
      this.#vacate(permit);
      permit.state = "parked";
      this.#window.grow(0);
    }
    super.dispatch(now);
    if (this.queue.length > 0) this.timer.arm(Math.max(parksAt, this.#parkings.earliestAt));
    this.#deps.onDispatch();
  }

  protected describeOverload(): string {
    return `the store is overloaded, with a latency of ${Math.round(this.#latencyMs)} ms, ` +
      `${this.#inFlight} requests in flight and ${this.queue.length - 1} waiting; the request was not sent`;
  }

  /** Creates the error of a request that was not sent. */
  error({ command: { name: method } }: Permit, kind: ErrorKind, reason: string): RpcError {
    const address = this.#address;
    return unsentError(kind, `RPC error (${method} to ${address}): ${reason}`, {
      code: kind === "overloaded" ? GRPC.RESOURCE_EXHAUSTED : GRPC.UNAVAILABLE,
      context: { method, address },
    });
  }
}

function isServerBusy(response: unknown): boolean {
  const { regionError } = response as { readonly regionError?: { readonly serverIsBusy?: unknown } };
  return regionError?.serverIsBusy !== undefined;
}

/**
 * Limits on a burst, which is sent before the window can react. With the default timeouts, a store that serves
 * 200 writes or 1,000 reads per second responds to all of it within one attempt.
 */
const UNPROVEN_WRITES_PER_MS = 0.08;
const UNPROVEN_READS = 5_000;
const MIN_UNPROVEN_WRITES = 128;
/** How many requests may wait for a store that is not overloaded, when the client is near `maxPendingCalls`. */
const MAX_CROWDED_LENGTH = 4_096;
/** About 25 MB of transactions or of other calls. */
const MAX_BACKLOG = { reads: 4_096, writes: 1_024 };
const MAX_ROOM = 64;
/** Bounds the effect of a pause of PD. */
const MAX_WINDOWS_AHEAD = 4;
const SMALL_WINDOW = 16;
const SMALL_WINDOW_ROOM = 2_048;
const PROVEN_PER_RESPONSE = 3;
/** The limits rise only while the requests in flight would finish within this fraction of the timeout. */
const MAX_DRAIN_RATIO = 1 / 5;
const MIN_SAMPLED_REQUESTS = 16;
const MAX_SAMPLED_LATENCY_MS = 75;
const SAMPLING_INTERVAL = 16;
const PEAK_MARGIN = 1.75;
const PEAK_DECAY = 0.98;
const MIN_PARKING_MS = 100;
const CALM_MS = 500;
/** Fewer requests in flight cannot overload a store. */
const MIN_BRAKING_REQUESTS = 8;
/** A shorter timeout does not show that the store has stopped responding. */
const SILENCE_MS = 1_000;
