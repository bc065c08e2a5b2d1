// SPDX-License-Identifier: Apache-2.0

import type {
  DescMessage,
  DescMethodBiDiStreaming,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import { CircuitBreaker } from "../../async/sync/circuit_breaker.ts";
import type { Environment, Timer } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { runDetached } from "../../async/context.ts";
import { UnresponsivePeriod } from "../../rpc/unresponsive_period.ts";
import { Operation } from "../../async/operation/operation.ts";
import type { Schema } from "../../config/schema.ts";
import { TikvError } from "../../errors.ts";
import type { CallOptions } from "../../types.ts";
import type { Observer } from "../../observe/events.ts";
import type { HttpRequest, Metadata } from "../../rpc/transport.ts";
import { CallScope } from "./call_scope.ts";
import { httpMethodLabel, PdChannel, type PdConnectionConfig, PrefetchedResponses } from "./channel.ts";
import { Members, type Membership } from "./members.ts";
import type { MemberUrl } from "./address.ts";
import {
  actionOf,
  hasPdMessage,
  isOverload,
  isUnreachable,
  mayHaveApplied,
  waitBeforeRetry,
} from "../errors.ts";
import { withRequiredVersion } from "./rpc_versions.ts";

/** Options for one PD call, across all its attempts. */
export interface PdCall {
  readonly deadline: Deadline;
  /** The operation to charge attempts and backoffs to. If absent, the call creates one. */
  readonly operation?: Operation | undefined;
  /** Whether the call is a write. A lost response then makes the operation undetermined. */
  readonly isWrite?: boolean | undefined;
  /** Bypasses followers, which may be stale. */
  readonly leaderOnly?: boolean | undefined;
  /** Overrides `pdTimeoutMs`. */
  readonly attemptTimeoutMs?: number | undefined;
  /** A circuit breaker, checked before each attempt. */
  readonly breaker?: CircuitBreaker | undefined;
  /** Disables retries. */
  readonly isSingleAttempt?: boolean | undefined;
}

/**
 * Runs one public call: validates its options with `schema`, sets the deadline and adds context to errors.
 */
export type PdOperationRunner = <T, O extends CallOptions, S extends CallOptions = CallOptions>(
  name: string,
  options: O,
  work: (call: PdOperationCall, checked: S) => Promise<T>,
  schema?: Schema<O, S>,
) => Promise<T>;

export interface PdOperationCall extends PdCall {
  readonly operation: Operation;
}

/** A request that can be sent to any member. */
interface PdRequest<T> {
  /** The method name, for errors. */
  readonly name: string;
  /** The operation name, if the call has no parent operation. */
  readonly operation: string;
  readonly send: (route: PdRoute, deadline: Deadline) => Promise<T>;
}

interface AttemptState {
  readonly allowFollower?: boolean;
  /** Whether a request is in flight and may be executed. */
  readonly attempt: { isOpen: boolean };
}

/** The target member of a request, and its routing metadata. */
export interface PdRoute {
  readonly address: string;
  /** The address of the presumed leader. */
  readonly leader: string;
  readonly metadata?: Metadata | undefined;
  readonly isFollower: boolean;
  /** Whether the member was chosen at random, for `tsoFollowerProxy`. */
  readonly isRandom?: boolean | undefined;
}

/** The fields of `pdpb.RequestHeader`. */
export interface PdHeader {
  readonly clusterId: bigint;
  readonly callerId: string;
}

export function requestHeader(clusterId: bigint): PdHeader {
  return { clusterId, callerId: CALLER_ID };
}

/**
 * Calls the PD leader, retrying across leader changes and lost connections until the deadline. Every call is
 * safe to retry, because PD's writes set absolute values.
 */
export class PdConnection {
  readonly channel: PdChannel;
  readonly members: Members;
  readonly scope: CallScope = new CallScope();
  readonly prefetched: PrefetchedResponses;
  readonly environment: Environment;
  readonly observe: Observer;
  /** Replaced by `Pd.updateOptions()`, so read it for each request. */
  options: PdConnectionConfig;
  /** Guards region lookups. */
  readonly regionBreaker: CircuitBreaker | undefined;
  /** The time until which each failed follower is skipped, by address. */
  readonly #skipUntil = new Map<string, number>();
  readonly #unresponsive = new UnresponsivePeriod();
  #nextFollower = 0;
  /** The timer of the next probe of an unreachable leader. Calls are forwarded while it is set. */
  #probeTimer: Timer | undefined;

  constructor(options: PdConnectionConfig) {
    this.options = options;
    this.environment = options.environment;
    this.observe = options.observe;
    this.channel = new PdChannel(options);
    this.prefetched = new PrefetchedResponses(this.channel, this.scope);
    this.members = new Members(this.channel, options);
    this.members.onLeader(() => this.#stopProbe());
    const { pdCircuitBreaker: breaker } = options;
    if (breaker !== undefined) {
      const message = `PD is overloaded: region lookups are suspended for ${breaker.coolDownMs} ms`;
      const onOpen = () => this.observe({ type: "warning", message });
      this.regionBreaker = new CircuitBreaker(this.environment.clock, breaker, onOpen);
    }
  }

  get header(): PdHeader {
    return requestHeader(this.members.current.clusterId);
  }

  /** Makes a unary call with retries. Rejects at the deadline or on a permanent error. */
  call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    call: PdCall & { readonly allowFollower?: boolean },
  ): Promise<MessageShape<O>> {
    return this.#call({
      name: method.name,
      operation: `pd.${method.localName}`,
      send: ({ address, metadata }, deadline) => {
        const send = () => this.channel.unary(address, method, request, { deadline, metadata });
        return this.prefetched.take(method, address)?.then((response) => response ?? send()) ?? send();
      },
    }, call);
  }

  /** Tries the given members in order, leader or not, until one responds. Rejects with the last error. */
  callMembers<I extends DescMessage, O extends DescMessage>(
    addresses: readonly string[],
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    { deadline: parent, operation }: PdCall,
  ): Promise<MessageShape<O>> {
    const description = `call ${method.name} of PD`;
    return this.scope.run(parent, description, async (deadline) => {
      let lastError: unknown;
      for (const address of addresses) {
        if (operation !== undefined) operation.attempts++;
        const attempt = deadline.within(this.options.pdTimeoutMs);
        try {
          return await this.channel.unary(address, method, request, {
            deadline: attempt,
            metadata: FOLLOWER_HANDLE_HEADER,
          });
        } catch (error) {
          if (deadline.isAborted) throw error;
          if (deadline.isExpired()) throw deadline.timeoutError(description, error);
          lastError = error;
        }
      }
      throw lastError;
    });
  }

  /** Sends one message on a stream and returns the first response. Retries like {@linkcode PdConnection.call}. */
  exchange<I extends DescMessage, O extends DescMessage>(
    method: DescMethodBiDiStreaming<I, O>,
    request: MessageInitShape<I>,
    call: PdCall & { readonly allowFollower?: boolean },
  ): Promise<MessageShape<O>> {
    return this.#call({
      name: method.name,
      operation: `pd.${method.localName}`,
      send: ({ address, metadata }, deadline) =>
        this.channel.exchange(address, method, request, { deadline, metadata }),
    }, call);
  }

  /** Sends an HTTP request. Retries like {@linkcode PdConnection.call}. */
  http(request: HttpRequest, call: PdCall): Promise<unknown> {
    // Followers proxy HTTP requests to the leader without a forwarding header.
    const send = ({ address }: PdRoute, deadline: Deadline) =>
      this.channel.http(address, request, { deadline, metadata: { "x-caller-id": CALLER_ID } });
    return this.#call({ name: httpMethodLabel(request), operation: "pd.http", send }, call);
  }

  async #call<T>(
    request: PdRequest<T>,
    call: PdCall & { readonly allowFollower?: boolean },
  ): Promise<T> {
    const attempt = { isOpen: false };
    try {
      return await this.scope.run(
        call.deadline,
        `call ${request.name} of PD`,
        (deadline) => this.#run(request, { ...call, deadline, attempt }),
        () => attempt.isOpen && call.isWrite === true,
      );
    } catch (error) {
      // The scope rejects on timeout or abort without waiting for the attempt in flight.
      if (attempt.isOpen && call.isWrite === true && call.operation !== undefined) {
        call.operation.markUndetermined("in-flight");
      }
      throw error;
    }
  }

  /** Refreshes the membership, with retries. */
  loadMembers({ deadline, operation: parent }: PdCall): Promise<Membership> {
    return this.scope.run(deadline, "load the PD members", async (deadline) => {
      const operation = parent?.fork({ deadline }) ?? this.operation("pd.members", deadline);
      for (;;) {
        operation.attempts++;
        try {
          return await this.members.refresh(deadline);
        } catch (error) {
          if (deadline.isExpired() || actionOf(error) === "fail") throw error;
          await waitBeforeRetry(operation, error);
        }
      }
    });
  }

  /** Whether calls go through a follower because the leader cannot be reached. */
  get isForwarding(): boolean {
    return this.#probeTimer !== undefined;
  }

  /** Returns the route to the leader: direct, or through a follower while the leader is unreachable. */
  leaderRoute(): PdRoute {
    const { leader } = this.members.current;
    if (this.isForwarding) {
      const follower = this.#pickFollower();
      if (follower !== undefined) return forwardedRoute(follower, leader);
    }
    return { address: leader.address, leader: leader.address, isFollower: false };
  }

  /**
   * Returns the route of a TSO stream. With follower proxying it picks one random member for the lifetime of
   * the stream. This spreads clients across members, and yields larger batches than picking a member per
   * request.
   */
  timestampRoute(): PdRoute {
    if (!this.options.tsoFollowerProxy || this.isForwarding) return this.leaderRoute();
    const { leader } = this.members.current;
    const followers = this.#usableFollowers();
    const follower = followers[Math.floor(this.environment.random.next() * (followers.length + 1))];
    return {
      ...follower === undefined ? this.leaderRoute() : forwardedRoute(follower.address, leader),
      isRandom: true,
    };
  }

  /** Records a failed attempt, so that the next one can take another route. */
  recordFailure(route: PdRoute, error: unknown): void {
    if (route.isFollower) {
      // The follower is healthy; the client's view of the leader is stale.
      if (hasPdMessage(error, "leader-changed")) return;
      this.#skipUntil.set(route.address, this.environment.clock.now() + FOLLOWER_COOLDOWN_MS);
    } else if (this.options.allowForwarding && isUnreachable(error)) {
      this.#probeLeader(route.address);
    }
  }

  /** Cancels all calls and the membership refresh. */
  close(): void {
    this.#stopProbe();
    this.scope.close();
    this.members.close();
  }

  async #run<T>(request: PdRequest<T>, call: PdCall & AttemptState): Promise<T> {
    const { deadline, operation: parent } = call;
    const operation = parent?.fork({ deadline }) ?? this.operation(request.operation, deadline);
    try {
      return await this.#retryLoop(request, { ...call, operation });
    } finally {
      parent?.join(operation);
    }
  }

  async #retryLoop<T>(request: PdRequest<T>, call: PdOperationCall & AttemptState): Promise<T> {
    const { deadline, operation } = call;
    const description = `call ${request.name} of PD`;
    let mayUseFollower = call.allowFollower === true && call.leaderOnly !== true &&
      this.options.allowFollowers;
    let immediateRetries = 0;
    for (;;) {
      const reportToBreaker = call.breaker?.enter();
      if (call.breaker !== undefined && reportToBreaker === undefined) {
        const error = new TikvError("server-busy", `Cannot ${description}: the circuit breaker is open`);
        if (call.isSingleAttempt === true) throw error;
        await waitBeforeRetry(operation, error);
        continue;
      }
      const route = (mayUseFollower ? this.#followerRoute() : undefined) ?? this.leaderRoute();
      operation.attempts++;
      call.attempt.isOpen = true;
      let error: unknown;
      const sentAt = deadline.clock.now();
      try {
        const attempt = deadline.within(call.attemptTimeoutMs ?? this.options.pdTimeoutMs);
        const response = await request.send(route, attempt);
        reportToBreaker?.("served");
        if (!route.isFollower) this.#unresponsive.end(sentAt);
        return response;
      } catch (failure) {
        error = failure;
        reportToBreaker?.(deadline.isAborted ? "canceled" : isOverload(error) ? "overloaded" : "served");
      } finally {
        operation.times?.addRequest({
          method: request.name,
          address: route.address,
          durationMs: deadline.clock.now() - sentAt,
          isError: error !== undefined,
        });
      }
      if (deadline.isExpired()) this.#onAbandoned(route, sentAt);
      if (deadline.isAborted) throw deadline.signal?.reason;
      call.attempt.isOpen = false;
      if (call.isWrite === true && mayHaveApplied(error)) operation.markUndetermined("in-flight");
      this.recordFailure(route, error);
      if (deadline.isExpired()) throw deadline.timeoutError(description, error);
      if (call.isSingleAttempt === true) throw error;
      if (route.isFollower && mayUseFollower) {
        // After any follower error, retry on the leader without backoff.
        mayUseFollower = false;
        continue;
      }
      const action = actionOf(error);
      if (action === "fail") throw withRequiredVersion(error, request.name, this.members.current);
      if (action === "follow" && await this.#refreshMembers(deadline, route.leader)) {
        const isNewLeader = this.members.current.leader.address !== route.leader;
        // Retry without backoff once, or three times after a leader change: a new leader may not be ready
        // yet.
        if (immediateRetries++ < (isNewLeader ? 3 : 1)) continue;
      }
      await waitBeforeRetry(operation, error);
    }
  }

  /** Looks for a new leader on behalf of calls that have together waited as long as an attempt would. */
  #onAbandoned({ leader, isFollower }: PdRoute, sentAt: number): void {
    if (isFollower || this.members.current.followers.length === 0) return;
    const now = this.environment.clock.now();
    if (this.#unresponsive.extend(sentAt, now) < this.options.pdTimeoutMs) return;
    this.#unresponsive.end(now);
    runDetached(() => void this.members.refreshInBackground(leader));
  }

  /** Refreshes the membership, and returns whether that succeeded. */
  async #refreshMembers(deadline: Deadline, failedAddress: string): Promise<boolean> {
    try {
      await this.members.refresh(deadline, failedAddress);
      return true;
    } catch (error) {
      if (deadline.isAborted) throw error;
      // Ignore the error: the caller backs off and retries.
      return false;
    }
  }

  operation(name: string, deadline: Deadline): Operation {
    return new Operation(name, { deadline, environment: this.environment, observer: this.observe });
  }

  #followerRoute(): PdRoute | undefined {
    const address = this.#pickFollower();
    if (address === undefined) return undefined;
    const leader = this.members.current.leader.address;
    return { address, leader, metadata: FOLLOWER_HANDLE_HEADER, isFollower: true };
  }

  /** Probes an unreachable leader once a second until it responds. */
  #probeLeader(address: string): void {
    if (this.#probeTimer !== undefined || this.scope.isClosed) return;
    const { clock } = this.environment;
    this.#probeTimer = clock.timer(PROBE_INTERVAL_MS, () => {
      const deadline = Deadline.after(clock, PROBE_INTERVAL_MS);
      this.scope.run(
        deadline,
        "find the PD leader",
        (inner) => this.channel.unary(address, compact.PD_GetMembers, {}, { deadline: inner }),
      ).then(
        () => this.#stopProbe(),
        () => {
          // Still unreachable.
          this.#probeTimer = undefined;
          if (this.members.current.leader.address === address) this.#probeLeader(address);
        },
      );
    }, { background: true });
  }

  #stopProbe(): void {
    this.#probeTimer?.cancel();
    this.#probeTimer = undefined;
  }

  /** Picks a follower round-robin, skipping those that failed recently. */
  #pickFollower(): string | undefined {
    const followers = this.#usableFollowers();
    return followers.length === 0 ? undefined : followers[this.#nextFollower++ % followers.length]?.address;
  }

  #usableFollowers(): readonly MemberUrl[] {
    const now = this.environment.clock.now();
    return this.members.current.followers.filter(({ address }) =>
      (this.#skipUntil.get(address) ?? -Infinity) <= now
    );
  }
}

function forwardedRoute(follower: string, leader: MemberUrl): PdRoute {
  const metadata = { "pd-forwarded-host": leader.url };
  return { address: follower, leader: leader.address, metadata, isFollower: true };
}

const CALLER_ID = "tikv-client-js";
/** A follower serves only requests that carry this header. */
const FOLLOWER_HANDLE_HEADER = { "pd-allow-follower-handle": "" };
/** As in PD's Go client, a follower that failed a region lookup is skipped for ten seconds. */
const FOLLOWER_COOLDOWN_MS = 10_000;
/** The probe interval for an unreachable leader, as in PD's Go client. */
const PROBE_INTERVAL_MS = 1_000;
