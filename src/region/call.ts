// SPDX-License-Identifier: Apache-2.0

import type { Error as RegionError } from "../../gen/errorpb_pb.ts";
import type { BackoffName } from "../async/operation/backoff.ts";
import type { Operation } from "../async/operation/operation.ts";
import { ifRevealed } from "../bytes/redact.ts";
import { type ErrorContext, TikvError, UndeterminedError } from "../errors.ts";
import { RpcError } from "../rpc/grpc_status.ts";
import { doubtProposal, settleByAnswer } from "./failure/doubt.ts";
import { epochsOf } from "./failure/epoch.ts";
import { type Region, whyUnusable } from "./cache/region.ts";
import { applyEffect } from "./failure/effects.ts";
import { regionErrorOf } from "./failure/reply_error.ts";
import {
  classify,
  fieldOf,
  REGION_ERRORS,
  type RegionErrorFacts,
  type RegionErrorName,
} from "./failure/region_error.ts";
import { ReplicaSelector, type Target } from "./replica/selector.ts";
import type { RegionRequest, SenderOptions } from "./request.ts";
import { STALE, type Stale } from "./stale.ts";
import { actionOfFailure, isCancelledByPeer } from "./failure/transport.ts";
import { sendAttempt } from "./traced_attempt.ts";

/** The result of an attempt: a response, which may carry a region error, or a send error. */
export type Outcome<O> = { readonly reply: O } | { readonly error: unknown };

export interface CallParts<I, O> {
  readonly region: Region;
  readonly request: RegionRequest<I, O>;
  readonly operation: Operation;
}

/** How to proceed after a failed attempt. */
interface Verdict {
  /** The reason reported in events. */
  readonly reason: string;
  readonly next: "same" | "next-replica" | "relocate";
  readonly cause: unknown;
  /** A backoff was already taken, so the same replica may be retried immediately. */
  readonly hasWaited: boolean;
  /** The cache already has the new regions, so the lookup needs no backoff. */
  readonly isSettled: boolean;
}

/** The retry loop of one request to one region. See the overview at the top of this file. */
export class RegionCall<I, O> {
  readonly #options: SenderOptions;
  readonly #parts: CallParts<I, O>;
  readonly #selector: ReplicaSelector;
  // Set after RegionNotFound from a follower: the leader is still tried, although the region is invalidated.
  #mayUseInvalid = false;
  #hastyAttempts = 0;
  #attempts = 0;

  constructor(options: SenderOptions, parts: CallParts<I, O>) {
    const { settings, stores } = options;
    const { clock, random } = settings.environment;
    this.#options = options;
    this.#parts = parts;
    const isRead = parts.request.command.mayReadReplica === true;
    this.#selector = new ReplicaSelector(parts.region, {
      random,
      isTimedRead: isRead,
      allowForwarding: settings.allowForwarding === true,
      route: isRead ? parts.request.options.route : undefined,
      isSlow: (store) => stores.isSlow(store),
      now: () => clock.now(),
    });
  }

  /** Continues after the fast path's first attempt on the leader. */
  async runAfter(outcome: Outcome<O>): Promise<O | Stale> {
    this.#attempts = 1;
    const target = this.#selector.adopt();
    const reply = this.#answerOf(target, outcome);
    if (reply !== undefined) return reply.value;
    return await this.#goOn(target, await this.#judge(target, outcome));
  }

  /** Starts with the replica that the selector picks. */
  async run(): Promise<O | Stale> {
    return await this.#goOn(undefined, undefined);
  }

  async #goOn(last: Target | undefined, verdict: Verdict | undefined): Promise<O | Stale> {
    const { region, operation } = this.#parts;
    for (;;) {
      // A concurrent request may have invalidated the region.
      if (verdict?.next === "relocate" || (!region.isValid && !this.#mayUseInvalid)) {
        return await this.#giveUp(verdict);
      }
      const target = verdict?.next === "same" && last !== undefined
        ? this.#selector.again(last)
        : this.#selector.next();
      if (target === undefined) return await this.#giveUp(verdict);
      if (!target.replica.peer.store.hasAddress) {
        this.#options.regions.invalidate(region, "store-not-found");
        return await this.#giveUp(verdict);
      }
      await this.#beforeNext(target, last, verdict);
      const outcome = await this.#try(target);
      const reply = this.#answerOf(target, outcome);
      if (reply !== undefined) return reply.value;
      last = target;
      verdict = await this.#judge(target, outcome);
      operation.deadline.throwIfExpired(`send ${this.#parts.request.command.name}`);
    }
  }

  // Takes the replica's pending backoff. Also backs off before retrying the same replica or after too many
  // immediate retries: peers with circular leader hints, or a rapidly moving leader, would otherwise cause a
  // busy loop until the deadline.
  async #beforeNext(target: Target, last: Target | undefined, verdict: Verdict | undefined): Promise<void> {
    const { replica } = target;
    const { owed } = replica;
    this.#hastyAttempts = verdict?.hasWaited === true ? 0 : this.#hastyAttempts + 1;
    if (owed !== undefined) {
      replica.owed = undefined;
      await this.#wait(owed.backoff, owed.cause);
    } else if (
      verdict?.hasWaited === false &&
      (last?.replica === replica || this.#hastyAttempts > MAX_HASTY_ATTEMPTS)
    ) {
      await this.#wait("regionScheduling", verdict.cause);
    }
  }

  async #try(target: Target): Promise<Outcome<O>> {
    const { region, request, operation } = this.#parts;
    this.#attempts++;
    // Throws synchronously if nothing was sent, so that only send errors are caught below.
    const answer = sendAttempt(this.#options, {
      region,
      peer: target.replica.peer,
      request,
      operation,
      kind: target.kind,
      busyThresholdMs: target.busyThresholdMs,
      proxy: target.proxy?.peer,
    });
    try {
      return { reply: await answer };
    } catch (error) {
      return { error };
    } finally {
      if (request.options.route?.mode === "prefer-leader") {
        this.#options.stores.recordRead(target.replica.peer.store, this.#sinceSent());
      }
    }
  }

  #sinceSent(): number {
    return this.#options.settings.environment.clock.now() - this.#parts.request.sentAt;
  }

  // Returns the response with decoded keys, or undefined after a send error or region error.
  #answerOf(target: Target, outcome: Outcome<O>): { readonly value: O } | undefined {
    const { region, request, operation } = this.#parts;
    if ("error" in outcome || regionErrorOf(outcome.reply, request.command) !== undefined) return undefined;
    if (target.proxy !== undefined) region.proxyIndex = target.proxy.index;
    // Only the leader can serve a request without a replica read flag.
    if (target.state === "probe" || target.state === "suspect") {
      this.#options.regions.updateLeader(region, target.replica.index);
    }
    if (operation.isUndetermined) settleByAnswer(request.command, outcome.reply, operation);
    const { route, onAnswer } = request.options;
    const isStaleRead = route?.isStale === true;
    const isLeader = target.replica === this.#selector.leader;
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
    if (route !== undefined && onAnswer !== undefined) {
      onAnswer({ isLeader, isStale: route.isStale, isFirst: this.#attempts === 1 });
    }
    return { value: this.#options.api.decodeReply(request.command, outcome.reply) };
  }

  async #judge(target: Target, outcome: Outcome<O>): Promise<Verdict> {
    const durationMs = this.#sinceSent();
    target.replica.attemptedMs += durationMs;
    this.#parts.operation.noteFailure({
      method: this.#parts.request.command.name,
      address: target.replica.peer.store.address,
      storeId: target.replica.peer.storeId,
      regionId: this.#parts.region.id,
      durationMs,
      isError: "error" in outcome,
    });
    if ("error" in outcome) return await this.#judgeFailure(target, outcome.error);
    const { command } = this.#parts.request;
    const error = regionErrorOf(this.#options.api.decodeReply(command, outcome.reply), command);
    if (error === undefined) {
      throw new TikvError("protocol", "Invalid response: its region error is missing");
    }
    return await this.#judgeRegionError(target, error);
  }

  async #judgeFailure(target: Target, error: unknown): Promise<Verdict> {
    const { request, operation } = this.#parts;
    const { command } = request;
    const { deadline } = operation;
    const isLost = command.isWrite && (deadline.isAbortReason(error) || isMaybeExecuted(error));
    if (isLost) operation.markUndetermined("open");
    // After an abort or an expired deadline, neither retry nor probe the store.
    if (deadline.isAborted) throw deadline.signal?.reason;
    if (isLost && !command.isIdempotent) {
      throw new UndeterminedError(`Outcome of ${command.name} is undetermined: the response was lost`, {
        cause: error,
        context: this.#context(target),
      });
    }
    if (deadline.isExpired()) throw deadline.timeoutError(`send ${command.name}`, error);
    if (TikvError.is(error) && error.kind === "cluster-mismatch") return await this.#findStore(target, error);
    if (actionOfFailure(error) === "fatal") throw error;
    if (isCancelledByPeer(error) && error.connection !== undefined) {
      this.#options.client.closeAddress(error.connection.address, error.connection.version);
    }
    const isTimeout = TikvError.is(error) && error.kind === "timeout";
    if (isTimeout && command.mayReadReplica === true) {
      target.replica.isTimedOut = true;
      this.#tell("deadlineExceeded", target);
      return {
        reason: "deadlineExceeded",
        next: "next-replica",
        cause: error,
        hasWaited: false,
        isSettled: false,
      };
    }
    // A leader that times out twice may be partitioned from its Raft group.
    if (isTimeout) this.#selector.onDoubt(target.replica);
    await this.#probe(target);
    const passesOn = this.#selector.readsReplicas;
    if (passesOn) {
      target.replica.owed = { backoff: "tikvRPC", cause: error };
      this.#tell("tikvRPC", target);
    } else await this.#wait("tikvRPC", error, target);
    return { reason: "tikvRPC", next: "next-replica", cause: error, hasWaited: !passesOn, isSettled: false };
  }

  /** Handles a cluster ID mismatch: relocates if PD has a new address for the store, and throws otherwise. */
  async #findStore(target: Target, cause: unknown): Promise<Verdict> {
    const { regions, stores, client } = this.#options;
    const { region, operation } = this.#parts;
    const { store } = (target.proxy ?? target.replica).peer;
    const { address } = store;
    if (!(await stores.hasMoved(store, operation.deadline))) throw cause;
    client.closeAddress(address);
    regions.invalidate(region, "store-not-found");
    this.#tell("storeNotMatch", target);
    return { reason: "storeNotMatch", next: "relocate", cause, hasWaited: false, isSettled: false };
  }

  async #probe({ replica, proxy }: Target): Promise<void> {
    const { stores, settings } = this.#options;
    const { store } = (proxy ?? replica).peer;
    // With forwarding, an unreachable leader remains the target, so its peers must not become stale.
    const keepsEpoch = settings.allowForwarding === true && proxy === undefined;
    await stores.onSendFailure(store, this.#parts.operation.deadline, { keepsEpoch });
  }

  async #judgeRegionError(target: Target, error: RegionError): Promise<Verdict> {
    const { region, operation } = this.#parts;
    const name = classify(error, this.#factsOf(target, error));
    const row = REGION_ERRORS[name];
    this.#tellError(target, fieldOf(error, name));
    const cause = this.#errorOf(name, target, error);
    if (row.invalidates !== undefined) this.#options.regions.invalidate(region, row.invalidates);
    if (row.effect === "leader-once") this.#mayUseInvalid = true;
    const { replica, proxy } = target;
    await applyEffect(row.effect, this.#options, {
      region,
      operation,
      error,
      replica,
      proxy,
      selector: this.#selector,
    });
    const { command } = this.#parts.request;
    const { mayBeCommitted } = row;
    if (mayBeCommitted !== undefined && command.isWrite) {
      const elapsedMs = this.#sinceSent();
      const context = this.#context(target);
      doubtProposal({ command, mayBeCommitted, elapsedMs, cause, context }, operation);
    }
    if (row.next === "fatal") {
      if (row.kind === "undetermined") operation.markUndetermined("open");
      throw cause;
    }
    // A replica read tries another replica instead of waiting out a transient error on this one.
    const isMoved = row.next === "same" && this.#selector.readsReplicas;
    let hasWaited = false;
    if (row.backoff !== undefined) {
      if ((row.isOwed === true || isMoved) && this.#selector.canGoElsewhere()) {
        replica.owed = { backoff: row.backoff, cause };
      } else {
        await this.#wait(row.backoff, cause, target);
        hasWaited = true;
      }
    }
    if (!hasWaited) this.#tell(name, target);
    const next = isMoved ? "next-replica" : row.next;
    // Skip the backoff only if the lookup can return a different region.
    const isSettled = row.isSettled === true && !region.isValid &&
      !this.#options.regions.noteStaleEpoch(region);
    return { reason: name, next, cause, hasWaited, isSettled };
  }

  #factsOf(target: Target, error: RegionError): RegionErrorFacts {
    const { region, request } = this.#parts;
    return {
      isWrite: request.command.isWrite,
      isTimedRead: request.command.mayReadReplica === true,
      isFollower: target.replica !== this.#selector.leader,
      hasBusyThreshold: target.busyThresholdMs > 0,
      isLeaderUntried: this.#selector.leader.attempts === 0,
      hint: this.#hintOf(error),
      epochs: epochsOf(region, error),
    };
  }

  #hintOf(error: RegionError): RegionErrorFacts["hint"] {
    const leader = error.notLeader?.leader;
    if (leader === undefined || leader.id === 0n) return "none";
    const { region } = this.#parts;
    const peer = region.peerAt(region.indexOfPeer(leader));
    if (peer === undefined) return "unknown";
    return peer.store.liveness === "reachable" ? "usable" : "unreachable";
  }

  async #giveUp(verdict: Verdict | undefined): Promise<Stale> {
    const { region } = this.#parts;
    const { regions, stores, settings } = this.#options;
    const cause = verdict?.cause ??
      new TikvError("region-unavailable", whyUnusable(region), {
        context: { regionId: region.id },
      });
    if (verdict?.next !== "relocate") {
      const reason = this.#selector.state === "exhausted" ? "exhausted" : "invalid";
      this.#options.settings.observe({ type: "no-replica", regionId: region.id, reason });
    }
    if (verdict?.next !== "relocate" && this.#selector.state === "exhausted") {
      const owed = this.#selector.largestOwed();
      if (owed !== undefined) await this.#wait(owed.backoff, owed.cause);
      if (settings.allowForwarding === true && region.leader.store.liveness !== "reachable") {
        stores.invalidate(region.leader.store);
        region.reload = "on-access";
      } else if (!this.#selector.hasTimedOut) {
        regions.invalidate(region, this.#reasonOfEnd());
      }
    }
    if (verdict?.isSettled !== true) await this.#wait("regionMiss", cause);
    return STALE;
  }

  #reasonOfEnd(): "no-leader" | "other" {
    return this.#selector.leader.isNotLeader ? "no-leader" : "other";
  }

  async #wait(name: BackoffName, cause: unknown, target?: Target): Promise<void> {
    const { region, operation } = this.#parts;
    await operation.backoffs.wait(name, cause, {
      regionId: region.id,
      storeId: target?.replica.peer.storeId,
    });
  }

  #tellError({ replica, proxy }: Target, reason: string): void {
    const { store } = (proxy ?? replica).peer;
    this.#options.settings.observe({
      type: "region-error",
      reason,
      regionId: this.#parts.region.id,
      storeId: store.id,
      address: store.address,
    });
  }

  // Emits the event for an immediate retry. A backoff emits its own.
  #tell(reason: string, target: Target): void {
    const { region, operation } = this.#parts;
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

  #errorOf(name: RegionErrorName, target: Target, error: RegionError): TikvError {
    const { request, region } = this.#parts;
    const { kind } = REGION_ERRORS[name];
    // Both the message and the fields may contain user keys.
    const cause = namesKeys(error) ? ifRevealed(error, this.#options.settings.revealKeys) : error;
    const seen = error.message === "" || cause === undefined ? name : `${name}: ${error.message}`;
    const message = `Region error (${request.command.name} in region ${region.id}): ${seen}`;
    const options = { context: this.#context(target), cause };
    return kind === "undetermined"
      ? new UndeterminedError(message, options)
      : new TikvError(kind, message, options);
  }

  #context({ replica }: Target): ErrorContext {
    const { region, request } = this.#parts;
    const { storeId, store } = replica.peer;
    return { method: request.command.name, regionId: region.id, storeId, address: store.address };
  }
}

function namesKeys({ keyNotInRegion, epochNotMatch, bucketVersionNotMatch }: RegionError): boolean {
  return keyNotInRegion !== undefined || bucketVersionNotMatch !== undefined ||
    (epochNotMatch !== undefined && epochNotMatch.currentRegions.length > 0);
}

// True unless the request certainly never reached the store.
function isMaybeExecuted(error: unknown): boolean {
  if (error instanceof RpcError) return error.isMaybeExecuted;
  return !TikvError.is(error) || error.kind === "timeout" || error.kind === "connection";
}

/** Enough to follow a leader transfer, with some margin. */
const MAX_HASTY_ATTEMPTS = 5;
