// SPDX-License-Identifier: Apache-2.0
// Region request retry. `RegionSender` sends the first attempt to the cached leader; `RegionCall` takes over
// if that fails or a replica must be selected. A request ends in a response, an error or `STALE`, on which
// the caller regroups its keys by region and resends. The operation's deadline and backoff budget bound all
// retries.
//
// After a failed attempt, the request retries the `same` replica, tries the `next-replica` (see
// `SelectorState`), must `relocate` (returns `STALE`), or fails:
// - A region error selects a row of `REGION_ERRORS`, which gives the cache update, backoff and next step.
// - A send error triggers a liveness probe and a backoff, unless it is fatal (`classifySendError()`). An
//   unreachable store's epoch is incremented, so that every region skips it. A transactional read that timed
//   out tries another replica immediately.
// - When no replica is left, `STALE` is returned, and the region is reloaded unless a read merely timed out.
// - If the region was replaced while an attempt waited for admission, it is not sent, and `STALE` is returned.
// - Requests that find the same region without a leader share one probe; see `outages.ts`.
//
// Invariants:
// - Only transactional reads may be served by a follower. Every resend sets `is_retry_request`.
// - Retries never spin. A backoff separates consecutive attempts on one replica, follows
//   `MAX_IMMEDIATE_RETRIES` attempts without one, and precedes `STALE` unless the cache already has new
//   regions.
//
// A write is undetermined when it may have been applied but no response confirms it. Reads never are. The
// state is kept on the `Operation`, so it survives `STALE`. It is set as:
// - `in-flight` (may still be applied later), if an attempt that may have reached the store gets no response
//   (timeout, lost connection, abort), or TiKV returns UndeterminedResult, which also ends the request. An
//   `RpcError` with `isMaybeExecuted` false does not set it.
// - `lost-proposal` (already applied or dropped), on StaleCommand or RegionNotFound, which TiKV also returns
//   for writes that it had proposed to Raft. Other region errors mean that this attempt was not applied.
//
// An idempotent write is then retried. A non-idempotent one, such as RawCompareAndSwap, throws
// `UndeterminedError` instead, except after an early RegionNotFound (see `onUndeterminedProposal()`).
//
// This layer clears the state in one place, `clearUndeterminedOnResponse()`: a later attempt gets a response without a
// region error. A region error or an error string on the retry does not describe the earlier attempt, so it
// does not clear it, and a response that the earlier attempt may have caused (`maySeeOwnWrite`) throws. A key
// error does clear the state, although an `in-flight` attempt may still be applied, so prewrite marks the
// operation undetermined again unless the error proves that the earlier attempt cannot commit. If the
// operation fails with the state set, `Operation.fail()` converts the error to an `UndeterminedError`.

import type { Error as RegionError } from "../../gen/errorpb_pb.ts";
import type { BackoffName, BackoffOptions } from "../async/operation/backoff.ts";
import type { Operation } from "../async/operation/operation.ts";
import { ifRevealed } from "../bytes/redact.ts";
import { type ErrorContext, TikvError, UndeterminedError } from "../errors.ts";
import { RpcError } from "../rpc/grpc_status.ts";
import { clearUndeterminedOnResponse, onUndeterminedProposal } from "./failure/undetermined.ts";
import { applyEffect, compareEpochs } from "./failure/effects.ts";
import { type Region, unavailableReason } from "./cache/region.ts";
import { isStale } from "./cache/store.ts";
import { RegionReplacedError } from "./failure/replaced.ts";
import { regionErrorOf } from "./failure/response_error.ts";
import {
  classify,
  errorFieldName,
  REGION_ERRORS,
  type RegionErrorContext,
  type RegionErrorName,
} from "./failure/region_error.ts";
import { type Outage, type Outages, PROBE_INTERVAL_MS } from "./outages.ts";
import { ReplicaSelector, type ReplicaTarget } from "./replica/selector.ts";
import type { RegionRequest, SenderOptions } from "./request.ts";
import { STALE, type Stale } from "./stale.ts";
import { sendAttempt } from "./traced_attempt.ts";
import { classifySendError, isCancelledByPeer } from "./failure/send_error.ts";

/** The result of an attempt: a response, which may carry a region error, or a send error. */
export type AttemptOutcome<O> = { readonly response: O } | { readonly error: unknown };

export interface RegionCallArgs<I, O> {
  readonly region: Region;
  readonly request: RegionRequest<I, O>;
  readonly operation: Operation;
}

/** How to proceed after a failed attempt. */
interface RetryDecision {
  /** The reason reported in events. */
  readonly reason: string;
  readonly next: "same" | "next-replica" | "relocate";
  readonly cause: unknown;
  /** A backoff was already taken, so the same replica may be retried immediately. */
  readonly backedOff: boolean;
  /** The cache already has the new regions, so the lookup needs no backoff. */
  readonly hasRegions: boolean;
  /** The request has waited during a shared outage, so the lookup needs only a minimal backoff. */
  readonly hasWaited?: boolean;
}

/** The retry loop of one request to one region. */
export class RegionCall<I, O> {
  readonly #options: SenderOptions;
  readonly #args: RegionCallArgs<I, O>;
  readonly #selector: ReplicaSelector;
  readonly #outages: Outages;
  #outage: Outage | undefined;
  // Set after RegionNotFound from a follower: the leader is still tried, although the region is invalidated.
  #allowsInvalidRegion = false;
  #immediateRetries = 0;
  #attempts = 0;

  constructor(options: SenderOptions, args: RegionCallArgs<I, O>, outages: Outages) {
    const { settings, stores, admission } = options;
    const { clock, random } = settings.environment;
    this.#options = options;
    this.#args = args;
    this.#outages = outages;
    const isRead = args.request.command.mayReadReplica === true;
    this.#selector = new ReplicaSelector(args.region, {
      random,
      hasReadTimeout: isRead,
      allowForwarding: settings.allowForwarding === true,
      route: isRead ? args.request.options.route : undefined,
      isSlow: (store) => stores.isSlow(store),
      hasRoom: isRead && admission !== undefined ? (store) => admission.hasRoom(store.address) : undefined,
      now: () => clock.now(),
    });
  }

  /** Continues after the fast path's first attempt on the leader. */
  async resume(leaderIndex: number, outcome: AttemptOutcome<O>): Promise<O | Stale> {
    this.#attempts = 1;
    const target = this.#selector.adopt(leaderIndex);
    const response = this.#accept(target, outcome);
    if (response !== undefined) return response.value;
    try {
      return await this.#retryLoop(target, await this.#onFailure(target, outcome));
    } finally {
      this.#leaveOutage();
    }
  }

  /** Starts with the replica that the selector picks. */
  async run(): Promise<O | Stale> {
    try {
      return await this.#retryLoop(undefined, undefined);
    } finally {
      this.#leaveOutage();
    }
  }

  async #retryLoop(
    lastTarget: ReplicaTarget | undefined,
    decision: RetryDecision | undefined,
  ): Promise<O | Stale> {
    const { region, operation } = this.#args;
    for (;;) {
      // A concurrent request may have invalidated the region.
      if (decision?.next === "relocate" || (!region.isValid && !this.#allowsInvalidRegion)) {
        return await this.#returnStale(decision);
      }
      this.#options.stores.monitor.onNeeded(region.leader.store);
      const target = decision?.next === "same" && lastTarget !== undefined
        ? this.#selector.retry(lastTarget)
        : this.#selector.next();
      if (target === undefined) return await this.#returnStale(decision);
      if (!target.replica.peer.store.hasAddress) {
        this.#options.regions.invalidate(region, "store-not-found");
        return await this.#returnStale(decision);
      }
      await this.#backOffBefore(target, lastTarget, decision);
      const outcome = await this.#sendAttempt(target);
      const response = this.#accept(target, outcome);
      if (response !== undefined) return response.value;
      lastTarget = target;
      decision = await this.#onFailure(target, outcome);
      operation.deadline.throwIfExpired(`send ${this.#args.request.command.name}`);
    }
  }

  // Waits for the replica's pending backoff. Also backs off before retrying the same replica, or after too
  // many immediate retries. Otherwise circular leader hints or frequent leader changes would cause a busy
  // loop until the deadline.
  async #backOffBefore(
    target: ReplicaTarget,
    lastTarget: ReplicaTarget | undefined,
    decision: RetryDecision | undefined,
  ): Promise<void> {
    const { replica } = target;
    const { pending } = replica;
    this.#immediateRetries = decision?.backedOff === true ? 0 : this.#immediateRetries + 1;
    if (pending !== undefined) {
      replica.pending = undefined;
      await this.#backOff(pending.backoff, pending.cause);
    } else if (
      decision?.backedOff === false &&
      (lastTarget?.replica === replica || this.#immediateRetries > MAX_IMMEDIATE_RETRIES)
    ) {
      await this.#backOff("regionScheduling", decision.cause);
    }
  }

  async #sendAttempt(target: ReplicaTarget): Promise<AttemptOutcome<O>> {
    const { region, request, operation } = this.#args;
    this.#attempts++;
    // Throws synchronously if nothing was sent, so that only send errors are caught below.
    const response = sendAttempt(this.#options, {
      region,
      peer: target.replica.peer,
      request,
      operation,
      kind: target.kind,
      busyThresholdMs: target.busyThresholdMs,
      proxy: target.proxy?.peer,
    });
    try {
      return { response: await response };
    } catch (error) {
      return { error };
    } finally {
      if (request.options.route?.mode === "prefer-leader") {
        this.#options.stores.recordRead(target.replica.peer.store, this.#elapsedSinceSendMs());
      }
    }
  }

  #elapsedSinceSendMs(): number {
    return this.#options.settings.environment.clock.now() - this.#args.request.sentAt;
  }

  // Returns the response with decoded keys, or undefined after a send error or region error.
  #accept(target: ReplicaTarget, outcome: AttemptOutcome<O>): { readonly value: O } | undefined {
    const { region, request, operation } = this.#args;
    if ("error" in outcome) return undefined;
    (target.proxy ?? target.replica).peer.store.unresponsive.end(request.sentAt);
    if (regionErrorOf(outcome.response, request.command) !== undefined) return undefined;
    if (target.proxy !== undefined) region.proxyIndex = target.proxy.index;
    // The request had no replica read flag and succeeded, so this replica must be the leader.
    if (target.state === "probe" || target.state === "suspect") {
      this.#options.regions.updateLeader(region, target.replica.index);
    }
    if (operation.isUndetermined) clearUndeterminedOnResponse(request.command, outcome.response, operation);
    const { route, onServed } = request.options;
    const isStaleRead = route?.isStale === true;
    const isLeader = target.replica === this.#selector.leader;
    if (isLeader) target.replica.peer.store.stalledAt = undefined;
    // A follower's response says nothing about the leader, unless this request was waiting for one.
    if (isLeader || this.#outage !== undefined) this.#outages.end(region.id);
    const prefersLeader = route?.mode === "prefer-leader";
    if (this.#attempts > 1 || isStaleRead || prefersLeader) {
      const { name: method } = request.command;
      const attempts = this.#attempts;
      this.#options.settings.observe({
        type: "region-answer",
        method,
        regionId: region.id,
        address: target.replica.peer.store.address,
        attempts,
        isStaleRead,
        isLeader,
        prefersLeader,
      });
    }
    if (route !== undefined && onServed !== undefined) {
      onServed({ isLeader, isStale: route.isStale, isFirst: this.#attempts === 1 });
    }
    return { value: this.#options.api.decodeResponse(request.command, outcome.response) };
  }

  async #onFailure(target: ReplicaTarget, outcome: AttemptOutcome<O>): Promise<RetryDecision> {
    if ("error" in outcome && outcome.error instanceof RegionReplacedError) {
      return {
        reason: "replaced",
        next: "relocate",
        cause: outcome.error,
        backedOff: false,
        hasRegions: true,
      };
    }
    const durationMs = this.#elapsedSinceSendMs();
    target.replica.attemptedMs += durationMs;
    this.#args.operation.addFailure({
      method: this.#args.request.command.name,
      address: target.replica.peer.store.address,
      storeId: target.replica.peer.storeId,
      regionId: this.#args.region.id,
      durationMs,
      isError: "error" in outcome,
    });
    if ("error" in outcome) return await this.#onSendError(target, outcome.error);
    const { command } = this.#args.request;
    const error = regionErrorOf(this.#options.api.decodeResponse(command, outcome.response), command);
    if (error === undefined) {
      throw new TikvError("protocol", "Invalid response: its region error is missing");
    }
    return await this.#onRegionError(target, error);
  }

  async #onSendError(target: ReplicaTarget, error: unknown): Promise<RetryDecision> {
    const { request, operation } = this.#args;
    const { command } = request;
    const { deadline } = operation;
    const isResponseLost = command.isWrite && (deadline.isAbortReason(error) || isMaybeExecuted(error));
    if (isResponseLost) operation.markUndetermined("in-flight");
    const isTimeout = TikvError.is(error) && error.kind === "timeout";
    if (isTimeout || deadline.isAbortReason(error)) this.#onNoResponse(target);
    if (deadline.isAborted) throw deadline.signal?.reason;
    if (isResponseLost && !command.isIdempotent) {
      throw new UndeterminedError(`Outcome of ${command.name} is undetermined: the response was lost`, {
        cause: error,
        context: this.#context(target),
      });
    }
    if (TikvError.is(error) && error.kind === "overloaded") throw error;
    if (deadline.isExpired()) throw deadline.timeoutError(`send ${command.name}`, error);
    if (TikvError.is(error) && error.kind === "cluster-mismatch") {
      return await this.#onClusterMismatch(target, error);
    }
    if (classifySendError(error) === "fatal") throw error;
    this.#reserveRoundTrip(target);
    if (isCancelledByPeer(error) && error.connection !== undefined) {
      this.#options.client.closeAddress(error.connection.address, error.connection.version);
    }
    if (isTimeout && command.mayReadReplica === true) {
      target.replica.isTimedOut = true;
      this.#emitRetry("deadlineExceeded", target);
      return {
        reason: "deadlineExceeded",
        next: "next-replica",
        cause: error,
        backedOff: false,
        hasRegions: false,
      };
    }
    // A leader that times out twice may be partitioned from its Raft group.
    if (isTimeout) this.#selector.suspect(target.replica);
    await this.#probe(target);
    const defersBackoff = this.#selector.readsReplicas;
    if (!defersBackoff && (target.proxy ?? target.replica).peer.store.liveness !== "reachable") {
      return await this.#onLeaderless(target, { reason: "tikvRPC", backoff: "tikvRPC", cause: error });
    }
    if (defersBackoff) {
      target.replica.pending = { backoff: "tikvRPC", cause: error };
      this.#emitRetry("tikvRPC", target);
    } else {
      // The store has passed its health check, so a timeout does not mean that it is unreachable.
      await this.#backOff("tikvRPC", error, { target, exhausted: isTimeout ? "timeout" : undefined });
    }
    return {
      reason: "tikvRPC",
      next: "next-replica",
      cause: error,
      backedOff: !defersBackoff,
      hasRegions: false,
    };
  }

  /** Handles a cluster ID mismatch: relocates if PD has a new address for the store, and throws otherwise. */
  async #onClusterMismatch(target: ReplicaTarget, cause: unknown): Promise<RetryDecision> {
    const { regions, stores, client } = this.#options;
    const { region, operation } = this.#args;
    const { store } = (target.proxy ?? target.replica).peer;
    const { address } = store;
    if (!(await stores.hasMoved(store, operation.deadline))) throw cause;
    client.closeAddress(address);
    regions.invalidate(region, "store-not-found");
    this.#emitRetry("storeNotMatch", target);
    return { reason: "storeNotMatch", next: "relocate", cause, backedOff: false, hasRegions: false };
  }

  /** Makes the backoffs leave time for the response to a retry. */
  #reserveRoundTrip({ proxy, replica }: ReplicaTarget): void {
    const { backoffs, deadline } = this.#args.operation;
    const roundTripMs = this.#options.roundTripMs((proxy ?? replica).peer.store.address);
    // A call that fails at once on a distant store may still have time for a nearer one.
    backoffs.roundTripMs = Math.min(roundTripMs, deadline.elapsedMs());
  }

  async #probe(target: ReplicaTarget): Promise<void> {
    const { store } = (target.proxy ?? target.replica).peer;
    const keepsEpoch = this.#keepsEpoch(target);
    await this.#options.stores.monitor.onSendFailure(store, this.#args.operation.deadline, { keepsEpoch });
  }

  #onNoResponse(target: ReplicaTarget): void {
    const { region, request: { sentAt } } = this.#args;
    // Without another replica, avoiding the store would only delay its recovery.
    if (region.peers.length === 1) return;
    const { store } = (target.proxy ?? target.replica).peer;
    this.#options.stores.monitor.onNoResponse(store, sentAt, { keepsEpoch: this.#keepsEpoch(target) });
    this.#onUnserved(target);
  }

  #onUnserved({ replica }: ReplicaTarget): void {
    const { stores, loader } = this.#options;
    const { region } = this.#args;
    // A region that already skips the store has nothing to learn from PD.
    if (
      region.peers.length === 1 || !region.isValid || replica !== this.#selector.leader ||
      isStale(replica.peer)
    ) return;
    const { store } = replica.peer;
    stores.monitor.onUnserved(store, async (signal) => {
      // A failure is reported in the `region-load` event.
      const storeId = await loader.leaderStoreId(region.start, signal).catch(() => undefined);
      return storeId !== undefined && storeId !== store.id;
    });
  }

  /** With forwarding, an unreachable leader remains the target, so its peers must not become stale. */
  #keepsEpoch({ proxy }: ReplicaTarget): boolean {
    return this.#options.settings.allowForwarding === true && proxy === undefined;
  }

  async #onRegionError(target: ReplicaTarget, error: RegionError): Promise<RetryDecision> {
    const { region, operation } = this.#args;
    const name = classify(error, this.#buildErrorContext(target, error));
    const rule = REGION_ERRORS[name];
    this.#emitRegionError(target, errorFieldName(error, name));
    const cause = this.#toError(name, target, error);
    if (rule.kind === "server-busy" || rule.kind === "timeout") this.#onUnserved(target);
    if (rule.invalidates !== undefined) this.#options.regions.invalidate(region, rule.invalidates);
    if (rule.effect === "leader-once") this.#allowsInvalidRegion = true;
    const { replica, proxy } = target;
    this.#reserveRoundTrip(target);
    await applyEffect(rule.effect, this.#options, {
      region,
      operation,
      error,
      replica,
      proxy,
      selector: this.#selector,
    });
    const { command } = this.#args.request;
    const { commitRisk } = rule;
    if (commitRisk !== undefined && command.isWrite) {
      const elapsedMs = this.#elapsedSinceSendMs();
      const context = this.#context(target);
      onUndeterminedProposal({ command, commitRisk, elapsedMs, cause, context }, operation);
    }
    if (rule.next === "fatal") {
      if (rule.kind === "undetermined") operation.markUndetermined("in-flight");
      throw cause;
    }
    if ((name === "notLeader" || name === "notLeaderHintUnreachable") && !this.#selector.readsReplicas) {
      return await this.#onLeaderless(target, { reason: name, backoff: rule.backoff, cause });
    }
    // A replica read tries another replica instead of waiting out a transient error on this one.
    const switchesReplica = rule.next === "same" && this.#selector.readsReplicas;
    let backedOff = false;
    if (rule.backoff !== undefined) {
      if ((rule.defers === true || switchesReplica) && this.#selector.hasAlternative()) {
        replica.pending = { backoff: rule.backoff, cause };
      } else {
        await this.#backOff(rule.backoff, cause, { target });
        backedOff = true;
      }
    }
    if (!backedOff) this.#emitRetry(name, target);
    const next = switchesReplica ? "next-replica" : rule.next;
    // Skip the backoff only if the lookup can return a different region.
    const hasRegions = rule.hasRegions === true && !region.isValid &&
      !this.#options.regions.noteStaleEpoch(region);
    return { reason: name, next, cause, backedOff, hasRegions };
  }

  /** Backs off after an attempt that found no leader, and then probes further or waits for the prober. */
  async #onLeaderless(
    target: ReplicaTarget,
    { reason, backoff, cause }: {
      readonly reason: string;
      readonly backoff: BackoffName | undefined;
      readonly cause: unknown;
    },
  ): Promise<RetryDecision> {
    const { region, operation } = this.#args;
    const outage = this.#joinOutage();
    // A prober with waiters spaces its attempts evenly, which finds the leader sooner at the same request rate.
    const isPaced = outage.tryProbe(this) && outage.members > 1;
    if (isPaced) {
      await this.#backOff(backoff ?? "regionScheduling", cause, { target, maxMs: outage.probeIntervalMs });
    } else if (backoff !== undefined) await this.#backOff(backoff, cause, { target });
    else this.#emitRetry(reason, target);
    const backedOff = isPaced || backoff !== undefined;
    if (outage.tryProbe(this)) {
      return { reason, next: "next-replica", cause, backedOff, hasRegions: false, hasWaited: isPaced };
    }
    await outage.wait(operation, { regionId: region.id, cause });
    // Start again, because what this request has learned about the replicas is outdated.
    return { reason, next: "relocate", cause, backedOff: true, hasRegions: false, hasWaited: true };
  }

  #joinOutage(): Outage {
    if (this.#outage?.isOver === true) this.#leaveOutage();
    return this.#outage ??= this.#outages.join(this.#args.region.id);
  }

  #leaveOutage(): void {
    if (this.#outage === undefined) return;
    this.#outage.release(this);
    this.#outages.leave(this.#args.region.id, this.#outage);
    this.#outage = undefined;
  }

  #buildErrorContext(target: ReplicaTarget, error: RegionError): RegionErrorContext {
    const { region, request } = this.#args;
    return {
      isWrite: request.command.isWrite,
      hasReadTimeout: request.command.mayReadReplica === true,
      isFollower: target.replica !== this.#selector.leader,
      hasBusyThreshold: target.busyThresholdMs > 0,
      isLeaderUntried: this.#selector.leader.attempts === 0,
      hint: this.#classifyLeaderHint(error),
      epochs: compareEpochs(region, error),
    };
  }

  #classifyLeaderHint(error: RegionError): RegionErrorContext["hint"] {
    const leader = error.notLeader?.leader;
    if (leader === undefined || leader.id === 0n) return "none";
    const { region } = this.#args;
    const peer = region.peerAt(region.indexOfPeer(leader));
    if (peer === undefined) return "unknown";
    return peer.store.liveness === "reachable" ? "usable" : "unreachable";
  }

  async #returnStale(decision: RetryDecision | undefined): Promise<Stale> {
    const { region } = this.#args;
    const { regions, stores, settings } = this.#options;
    const cause = decision?.cause ??
      new TikvError("region-unavailable", unavailableReason(region), {
        context: { regionId: region.id },
      });
    if (decision?.next !== "relocate") {
      const reason = this.#selector.state === "exhausted" ? "exhausted" : "invalid";
      this.#options.settings.observe({ type: "no-replica", regionId: region.id, reason });
    }
    let hasWaited = decision?.hasWaited === true;
    if (decision?.next !== "relocate" && this.#selector.state === "exhausted") {
      const pending = this.#selector.maxPending();
      if (pending !== undefined) await this.#backOff(pending.backoff, pending.cause);
      if (await this.#waitForLeader(cause)) hasWaited = true;
      else if (settings.allowForwarding === true && region.leader.store.liveness !== "reachable") {
        stores.invalidate(region.leader.store);
        region.reload = "on-access";
      } else if (!this.#selector.hasTimedOut) {
        regions.invalidate(region, this.#invalidReason());
      }
    }
    const isShared = (this.#outage?.members ?? 0) > 1;
    const maxMs = hasWaited ? 1 : isShared ? PROBE_INTERVAL_MS : undefined;
    if (decision?.hasRegions !== true) {
      // A read that has only timed out has found no fault with the region.
      const isSlow = decision?.reason === "deadlineExceeded" && region.leader.store.liveness === "reachable";
      await this.#backOff("regionMiss", cause, { maxMs, exhausted: isSlow ? "timeout" : undefined });
    }
    return STALE;
  }

  /**
   * Called when no replica is left. Waits if another request probes the region, or PD is watched for it.
   * Returns false if this request must reload the region itself.
   */
  async #waitForLeader(cause: unknown): Promise<boolean> {
    const { region, operation } = this.#args;
    const isStoreDown = region.leader.store.liveness !== "reachable";
    if (!isStoreDown && !this.#selector.leader.isNotLeader) return false;
    const outage = this.#joinOutage();
    if (!outage.tryProbe(this)) await outage.wait(operation, { regionId: region.id, cause });
    else if (isStoreDown && this.#outages.size > 1 && this.#options.settings.allowForwarding !== true) {
      await this.#outages.watch(outage, { region, operation, cause });
    } else return false;
    return true;
  }

  #invalidReason(): "no-leader" | "other" {
    return this.#selector.leader.isNotLeader ? "no-leader" : "other";
  }

  async #backOff(
    name: BackoffName,
    cause: unknown,
    { target, ...options }: Pick<BackoffOptions, "maxMs" | "exhausted"> & {
      readonly target?: ReplicaTarget;
    } = {},
  ): Promise<void> {
    const { region, operation } = this.#args;
    await operation.backoffs.wait(name, cause, {
      regionId: region.id,
      storeId: target?.replica.peer.storeId,
      ...options,
    });
  }

  #emitRegionError({ replica, proxy }: ReplicaTarget, reason: string): void {
    const { store } = (proxy ?? replica).peer;
    this.#options.settings.observe({
      type: "region-error",
      reason,
      regionId: this.#args.region.id,
      storeId: store.id,
      address: store.address,
    });
  }

  // Emits the `retry` event for a retry without backoff. `backoffs.wait()` emits it for the others.
  #emitRetry(reason: string, target: ReplicaTarget): void {
    const { region, operation } = this.#args;
    this.#options.settings.observe({
      type: "retry",
      operation: operation.name,
      reason,
      attempt: operation.attempts,
      waitMs: 0,
      regionId: region.id,
      storeId: target.replica.peer.storeId,
    });
  }

  #toError(name: RegionErrorName, target: ReplicaTarget, error: RegionError): TikvError {
    const { request, region } = this.#args;
    const { kind } = REGION_ERRORS[name];
    // Both the message and the fields may contain user keys.
    const cause = containsKeys(error) ? ifRevealed(error, this.#options.settings.revealKeys) : error;
    const detail = error.message === "" || cause === undefined ? name : `${name}: ${error.message}`;
    const message = `Region error (${request.command.name} in region ${region.id}): ${detail}`;
    const options = { context: this.#context(target), cause };
    return kind === "undetermined"
      ? new UndeterminedError(message, options)
      : new TikvError(kind, message, options);
  }

  #context({ replica }: ReplicaTarget): ErrorContext {
    const { region, request } = this.#args;
    const { storeId, store } = replica.peer;
    return { method: request.command.name, regionId: region.id, storeId, address: store.address };
  }
}

function containsKeys({ keyNotInRegion, epochNotMatch, bucketVersionNotMatch }: RegionError): boolean {
  return keyNotInRegion !== undefined || bucketVersionNotMatch !== undefined ||
    (epochNotMatch !== undefined && epochNotMatch.currentRegions.length > 0);
}

// Returns false only if the request certainly did not reach the store.
function isMaybeExecuted(error: unknown): boolean {
  if (error instanceof RpcError) return error.isMaybeExecuted;
  return !TikvError.is(error) || error.kind === "timeout" || error.kind === "connection";
}

/** Retries allowed without a backoff: enough to follow a leader transfer, with some margin. */
const MAX_IMMEDIATE_RETRIES = 5;
