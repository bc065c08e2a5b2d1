// SPDX-License-Identifier: Apache-2.0

import type {
  DescMessage,
  DescMethodBiDiStreaming,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import { CircuitBreaker, type CircuitBreakerSettings } from "../../async/sync/circuit_breaker.ts";
import type { Environment, Timer } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import type { Idleness } from "../../async/time/idle_detector.ts";
import { Operation } from "../../async/operation/operation.ts";
import type { Schema } from "../../config/schema.ts";
import { TikvError } from "../../errors.ts";
import type { CallOptions } from "../../types.ts";
import type { Observer } from "../../observe/events.ts";
import type { HttpRequest, Metadata } from "../../rpc/transport.ts";
import { CallScope } from "./call_scope.ts";
import { EarlyReplies } from "../early_replies.ts";
import { Members, type Membership } from "./members.ts";
import type { MemberUrl, PdAddresses } from "./address.ts";
import { nameOfHttp, PdChannel, type PdChannelOptions } from "./channel.ts";
import { actionOf, isOverload, isPdText, isUnreachable, mayHaveHappened } from "../errors.ts";
import { waitBeforeRetry } from "../pd_wait.ts";
import { withRequiredVersion } from "./rpc_versions.ts";

/** Options of a new {@linkcode PdLink}. */
export interface PdLinkOptions extends PdChannelOptions {
  readonly endpoints: PdAddresses;
  readonly idleness?: Idleness | undefined;
  readonly isTls: boolean;
  /** Time for one request to one member. */
  readonly pdTimeoutMs: number;
  /** When no questions about regions are asked; absent: they always are. */
  readonly circuitBreaker?: CircuitBreakerSettings | undefined;
  /** Lets members that do not lead answer questions about regions. */
  readonly allowFollowers: boolean;
  /** Sends calls through another member while the leader cannot be reached. */
  readonly allowForwarding: boolean;
  /** Gets timestamps through any member. */
  readonly timestampsThroughFollowers: boolean;
  /** How long the first caller waits for others; 0 batches those of one event loop turn. */
  readonly tsoBatchWaitMs: number;
  /** Maximum TSO requests in flight. */
  readonly parallelTimestampRequests: number;
}

/** Options of one call to PD, with all its attempts. */
export interface PdCall {
  readonly deadline: Deadline;
  /** Which attempts and waits these count for; a call without one is its own operation. */
  readonly operation?: Operation | undefined;
  /** The answer may be lost after PD did what was asked: the error then says so. */
  readonly isWrite?: boolean | undefined;
  /** Asks the leader of PD only: followers may be behind. */
  readonly leaderOnly?: boolean | undefined;
  /** Time for one attempt when it is not the usual one. */
  readonly attemptTimeoutMs?: number | undefined;
  /** Asked before each attempt. */
  readonly breaker?: CircuitBreaker | undefined;
  /** Rejects with the error of the first attempt. */
  readonly isOnce?: boolean | undefined;
}

/** Runs one public call: checks its options with `schema`, and gives its deadline and its errors their context. */
export type PdRun = <T, O extends CallOptions, S extends CallOptions = CallOptions>(
  name: string,
  options: O,
  work: (call: PdOperationCall, checked: S) => Promise<T>,
  schema?: Schema<O, S>,
) => Promise<T>;

/** A call that a public one makes. */
export interface PdOperationCall extends PdCall {
  readonly operation: Operation;
}

/** One kind of request, as it is sent to one member. */
interface PdRequest<T> {
  /** What errors call it. */
  readonly name: string;
  /** Of a call that is no step of another one. */
  readonly operation: string;
  readonly send: (route: PdRoute, deadline: Deadline) => Promise<T>;
}

interface Attempts {
  readonly allowFollower?: boolean;
  /** Whether a request is under way that may be executed. */
  readonly attempt: { isOpen: boolean };
}

/** Which member is called, and what it is told to do with the call. */
export interface PdRoute {
  readonly address: string;
  /** Who was taken for the leader. */
  readonly leader: string;
  readonly metadata?: Metadata | undefined;
  readonly isFollower: boolean;
  /** The member was chosen at random, for `timestampsThroughFollowers`. */
  readonly isRandom?: boolean | undefined;
}

/** The fields of each request's header. */
export interface PdHeader {
  readonly clusterId: bigint;
  readonly callerId: string;
}

/** Returns the request header for a cluster. */
export function headerOf(clusterId: bigint): PdHeader {
  return { clusterId, callerId: CALLER_ID };
}

/**
 * Calls whoever leads PD, through leader changes and lost connections, until the deadline. All
 * calls are repeatable: PD's writes set a value, they do not add to one.
 */
export class PdLink {
  readonly channel: PdChannel;
  readonly members: Members;
  readonly scope: CallScope = new CallScope();
  readonly early: EarlyReplies;
  readonly environment: Environment;
  readonly observe: Observer;
  /** Replaced by `Pd.updateOptions()`, so read it for each request. */
  options: PdLinkOptions;
  /** For questions about regions. */
  readonly regionBreaker: CircuitBreaker | undefined;
  /** Until when followers are passed over, by address. */
  readonly #avoided = new Map<string, number>();
  #turn = 0;
  /** The next look at a leader that could not be reached; calls are forwarded until it answers. */
  #probe: Timer | undefined;

  constructor(options: PdLinkOptions) {
    this.options = options;
    this.environment = options.environment;
    this.observe = options.observe;
    this.channel = new PdChannel(options);
    this.early = new EarlyReplies(this.channel, this.scope);
    this.members = new Members({
      channel: this.channel,
      environment: options.environment,
      observe: options.observe,
      seeds: options.endpoints.addresses,
      isTls: options.isTls,
      attemptTimeoutMs: options.pdTimeoutMs,
    });
    this.members.onLeader(() => this.#stopProbe());
    const { circuitBreaker: breaker } = options;
    if (breaker !== undefined) {
      const message = `PD is overloaded: region lookups are suspended for ${breaker.coolDownMs} ms`;
      const onOpen = () => this.observe({ type: "warning", message });
      this.regionBreaker = new CircuitBreaker(this.environment.clock, breaker, onOpen);
    }
  }

  /** The header that a request carries. */
  get header(): PdHeader {
    return headerOf(this.members.current.clusterId);
  }

  /** Calls a method of PD. Rejects when the deadline passes or trying again cannot help. */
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
        return this.early.take(method, address)?.then((reply) => reply ?? send()) ?? send();
      },
    }, call);
  }

  /**
   * Asks these members and nobody else, one after the other until one answers, whether it leads or not. Rejects
   * with the error of the last one.
   */
  callMembers<I extends DescMessage, O extends DescMessage>(
    addresses: readonly string[],
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    { deadline: whole, operation }: PdCall,
  ): Promise<MessageShape<O>> {
    const what = `call ${method.name} of PD`;
    return this.scope.run(whole, what, async (deadline) => {
      let last: unknown;
      for (const address of addresses) {
        if (operation !== undefined) operation.attempts++;
        const attempt = deadline.within(this.options.pdTimeoutMs);
        try {
          return await this.channel.unary(address, method, request, {
            deadline: attempt,
            metadata: ALLOWS_FOLLOWER,
          });
        } catch (error) {
          if (deadline.isAborted) throw error;
          if (deadline.isExpired()) throw deadline.timeoutError(what, error);
          last = error;
        }
      }
      throw last;
    });
  }

  /** Sends one message over a stream and takes the first answer. It rejects as {@linkcode PdLink.call} does. */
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

  /** Sends a plain HTTP request, for what PD has no method for. It rejects as {@linkcode PdLink.call} does. */
  http(request: HttpRequest, call: PdCall): Promise<unknown> {
    // A member that does not lead passes it on by itself.
    const send = ({ address }: PdRoute, deadline: Deadline) =>
      this.channel.http(address, request, { deadline, metadata: { "x-caller-id": CALLER_ID } });
    return this.#call({ name: nameOfHttp(request), operation: "pd.http", send }, call);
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
      );
    } catch (error) {
      // The scope does not wait for the attempt to hear that it was ended.
      if (attempt.isOpen && call.isWrite === true && call.operation !== undefined) {
        call.operation.markUndetermined("open");
      }
      throw error;
    }
  }

  /** Asks the members who is in PD, and who leads it. */
  askMembers({ deadline, operation: whole }: PdCall): Promise<Membership> {
    return this.scope.run(deadline, "load the PD members", async (deadline) => {
      const operation = whole?.fork({ deadline }) ?? this.operation("pd.members", deadline);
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
    return this.#probe !== undefined;
  }

  /** Where a call to the leader goes: to it, or through a follower while it cannot be reached. */
  leaderRoute(): PdRoute {
    const { leader } = this.members.current;
    if (this.isForwarding) {
      const follower = this.#follower();
      if (follower !== undefined) return forwardedRoute(follower, leader);
    }
    return { address: leader.address, leader: leader.address, isFollower: false };
  }

  /**
   * Where timestamps come from. PD-038: of all members one by chance, which the stream then stays with. That
   * spreads the clients, and its member can join more of their requests than if each took another one each time.
   */
  timestampRoute(): PdRoute {
    if (!this.options.timestampsThroughFollowers || this.isForwarding) return this.leaderRoute();
    const { leader } = this.members.current;
    const followers = this.#usableFollowers();
    const chosen = followers[Math.floor(this.environment.random.next() * (followers.length + 1))];
    return {
      ...chosen === undefined ? this.leaderRoute() : forwardedRoute(chosen.address, leader),
      isRandom: true,
    };
  }

  /** Notes that an attempt on this route failed, so that the next one takes another if there is one. */
  noteFailure(route: PdRoute, error: unknown): void {
    if (route.isFollower) {
      // It knows better who leads; that does not make it a bad one.
      if (isPdText(error, "leader-changed")) return;
      this.#avoided.set(route.address, this.environment.clock.now() + AVOID_FOLLOWER_MS);
    } else if (this.options.allowForwarding && isUnreachable(error)) {
      this.#probeLeader(route.address);
    }
  }

  /** Ends every call and the refresh of members. */
  close(): void {
    this.#stopProbe();
    this.scope.close();
    this.members.close();
  }

  async #run<T>(request: PdRequest<T>, call: PdCall & Attempts): Promise<T> {
    const { deadline, operation: whole } = call;
    const operation = whole?.fork({ deadline }) ?? this.operation(request.operation, deadline);
    try {
      return await this.#attempts(request, { ...call, operation });
    } finally {
      whole?.join(operation);
    }
  }

  async #attempts<T>(request: PdRequest<T>, call: PdOperationCall & Attempts): Promise<T> {
    const { deadline, operation } = call;
    const what = `call ${request.name} of PD`;
    let mayAskFollower = call.allowFollower === true && call.leaderOnly !== true &&
      this.options.allowFollowers;
    let quickRetries = 0;
    for (;;) {
      const tellBreaker = call.breaker?.enter();
      if (call.breaker !== undefined && tellBreaker === undefined) {
        const error = new TikvError("server-busy", `Cannot ${what}: the circuit breaker is open`);
        if (call.isOnce === true) throw error;
        await waitBeforeRetry(operation, error);
        continue;
      }
      const route = (mayAskFollower ? this.#followerRoute() : undefined) ?? this.leaderRoute();
      operation.attempts++;
      call.attempt.isOpen = true;
      let error: unknown;
      const sentAt = deadline.clock.now();
      try {
        const attempt = deadline.within(call.attemptTimeoutMs ?? this.options.pdTimeoutMs);
        const answer = await request.send(route, attempt);
        tellBreaker?.("served");
        return answer;
      } catch (failure) {
        error = failure;
        tellBreaker?.(deadline.isAborted ? "left" : isOverload(error) ? "overloaded" : "served");
      } finally {
        operation.times?.addRequest({
          method: request.name,
          address: route.address,
          durationMs: deadline.clock.now() - sentAt,
          isError: error !== undefined,
        });
      }
      if (deadline.isAborted) throw deadline.signal?.reason;
      call.attempt.isOpen = false;
      if (call.isWrite === true && mayHaveHappened(error)) operation.markUndetermined("open");
      this.noteFailure(route, error);
      if (deadline.isExpired()) throw deadline.timeoutError(what, error);
      if (call.isOnce === true) throw error;
      if (route.isFollower && mayAskFollower) {
        // PD-012: whatever a follower cannot answer, the leader is asked once, without a wait.
        mayAskFollower = false;
        continue;
      }
      const action = actionOf(error);
      if (action === "fail") throw withRequiredVersion(error, request.name, this.members.current);
      if (action === "follow" && await this.#hasAnswer(deadline, route.leader)) {
        const isNewLeader = this.members.current.leader.address !== route.leader;
        // A first failure says little; a leader that only just took over may not serve at once.
        if (quickRetries++ < (isNewLeader ? 3 : 1)) continue;
      }
      await waitBeforeRetry(operation, error);
    }
  }

  /** Tells whether PD could say who leads it. */
  async #hasAnswer(deadline: Deadline, suspect: string): Promise<boolean> {
    try {
      await this.members.refresh(deadline, suspect);
      return true;
    } catch (error) {
      if (deadline.isAborted) throw error;
      // The wait that follows is for this as well.
      return false;
    }
  }

  /** An operation of this client. */
  operation(name: string, deadline: Deadline): Operation {
    return new Operation(name, { deadline, environment: this.environment, observer: this.observe });
  }

  #followerRoute(): PdRoute | undefined {
    const address = this.#follower();
    if (address === undefined) return undefined;
    const leader = this.members.current.leader.address;
    return { address, leader, metadata: ALLOWS_FOLLOWER, isFollower: true };
  }

  /** Looks once a second whether the leader can be reached again. */
  #probeLeader(address: string): void {
    if (this.#probe !== undefined || this.scope.isClosed) return;
    const { clock } = this.environment;
    this.#probe = clock.timer(PROBE_MS, () => {
      const deadline = Deadline.after(clock, PROBE_MS);
      this.scope.run(
        deadline,
        "find the PD leader",
        (inner) => this.channel.unary(address, compact.PD_GetMembers, {}, { deadline: inner }),
      ).then(
        () => this.#stopProbe(),
        () => {
          // Not yet.
          this.#probe = undefined;
          if (this.members.current.leader.address === address) this.#probeLeader(address);
        },
      );
    }, { background: true });
  }

  #stopProbe(): void {
    this.#probe?.cancel();
    this.#probe = undefined;
  }

  /** The next follower in turn that did not fail lately. */
  #follower(): string | undefined {
    const usable = this.#usableFollowers();
    return usable.length === 0 ? undefined : usable[this.#turn++ % usable.length]?.address;
  }

  #usableFollowers(): readonly MemberUrl[] {
    const now = this.environment.clock.now();
    return this.members.current.followers.filter(({ address }) =>
      (this.#avoided.get(address) ?? -Infinity) <= now
    );
  }
}

function forwardedRoute(follower: string, leader: MemberUrl): PdRoute {
  const metadata = { "pd-forwarded-host": leader.url };
  return { address: follower, leader: leader.address, metadata, isFollower: true };
}

const CALLER_ID = "tikv-client-js";
/** A member that does not lead answers only those who say that they know. */
const ALLOWS_FOLLOWER = { "pd-allow-follower-handle": "" };
/** As PD's own client: a follower that lacks a region is left alone for ten seconds. */
const AVOID_FOLLOWER_MS = 10_000;
/** How often a leader that cannot be reached is looked for, as PD's own client does. */
const PROBE_MS = 1_000;
