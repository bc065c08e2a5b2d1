// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import type { GetMembersResponse } from "../../../gen/pdpb_pb.ts";
import type { Environment, Timer } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { firstGood } from "../../async/first_good.ts";
import { SingleFlight } from "../../async/sync/single_flight.ts";
import { TikvError } from "../../errors.ts";
import type { Observer } from "../../observe/events.ts";
import { type MemberUrl, memberUrl, schemeError } from "./address.ts";
import type { PdChannel } from "./channel.ts";

/** A member of PD. */
export interface PdMember {
  /** The member ID, which is never reused. */
  readonly id: bigint;
  /** The configured name, such as `"pd-1"`. */
  readonly name: string;
  /** The advertised client URLs. */
  readonly clientUrls: readonly string[];
  /** The advertised peer URLs. */
  readonly peerUrls: readonly string[];
  /** Whether this member is the PD leader. */
  readonly isLeader: boolean;
  /** The PD version, such as `"v8.5.0"`; empty if not reported. */
  readonly version: string;
}

/** The PD membership, as reported by one member. */
export interface Membership {
  readonly clusterId: bigint;
  readonly members: readonly PdMember[];
  readonly leader: MemberUrl;
  readonly followers: readonly MemberUrl[];
}

export interface MembersOptions {
  readonly channel: PdChannel;
  readonly environment: Environment;
  readonly observe: Observer;
  readonly seeds: readonly string[];
  readonly isTls: boolean;
  /** Timeout of one `GetMembers` request. */
  readonly attemptTimeoutMs: number;
}

/** The response or error of one seed. */
export interface SeedResult {
  readonly address: string;
  readonly clusterId?: bigint | undefined;
  readonly membership?: Membership | undefined;
  readonly error?: unknown;
}

/**
 * Tracks the PD members and leader. After {@linkcode Members.start}, it refreshes them every minute and
 * whenever a call suggests a leader change.
 */
export class Members {
  readonly #options: MembersOptions;
  readonly #flights = new SingleFlight<"members", Membership>();
  readonly #listeners = new Set<(leader: MemberUrl) => void>();
  #current: Membership | undefined;
  #timer: Timer | undefined;
  readonly #closing = new AbortController();

  constructor(options: MembersOptions) {
    this.#options = options;
  }

  get current(): Membership {
    if (this.#current === undefined) {
      throw new TikvError("misuse", "Cannot use PD: member discovery has not run");
    }
    return this.#current;
  }

  /**
   * Queries all seeds in parallel. After the first complete response, the others get a short grace period.
   */
  async querySeeds(deadline: Deadline): Promise<SeedResult[]> {
    const { seeds, attemptTimeoutMs, environment: { clock } } = this.#options;
    const results = new Map<string, SeedResult>();
    const cancel = new AbortController();
    let grace: Timer | undefined;
    // Attempts time out with a specific error, but a custom transport may ignore the deadline.
    const last = new Deadline(clock, deadline.at + ERROR_GRACE_MS, deadline.signal, deadline.startedAt);
    try {
      await last.race(
        new Promise<void>((resolve) => {
          const attempt = deadline.within(attemptTimeoutMs).withSignal(cancel.signal);
          for (const address of seeds) {
            this.#querySeed(address, attempt).then((result) => {
              results.set(address, result);
              if (results.size === seeds.length) resolve();
              else if (result.membership !== undefined) grace ??= clock.timer(SEED_GRACE_MS, resolve);
            });
          }
        }),
        "load the PD members",
      );
    } catch (error) {
      // On timeout, return the results so far, which explain it. An abort propagates.
      if (deadline.isAborted) throw error;
    } finally {
      grace?.cancel();
      if (results.size < seeds.length) cancel.abort();
    }
    return seeds.map((address) =>
      results.get(address) ?? { address, error: new TikvError("timeout", "the request timed out") }
    );
  }

  /** Adopts the discovered membership and starts the periodic refresh. */
  start(membership: Membership): void {
    this.#apply(membership);
    this.#schedule();
  }

  /**
   * Queries all members in parallel and adopts the first response. A response that still names `suspect`, the
   * member that just failed, as leader is used only as a last resort.
   */
  async refresh(deadline: Deadline, suspect?: string): Promise<Membership> {
    return await this.#flights.run("members", {
      deadline,
      what: "load the PD members",
      run: (signal) => this.#queryAll(signal, suspect),
    });
  }

  /** Registers a listener for leader changes. Returns a function that removes it. */
  onLeader(listener: (leader: MemberUrl) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  close(): void {
    this.#closing.abort();
    this.#timer?.cancel();
    this.#listeners.clear();
  }

  async #querySeed(address: string, deadline: Deadline): Promise<SeedResult> {
    let clusterId: bigint | undefined;
    try {
      const reply = await this.#getMembers(address, deadline);
      clusterId = reply.header?.clusterId;
      return { address, clusterId, membership: this.#membershipOf(reply, address) };
    } catch (error) {
      return { address, clusterId, error };
    }
  }

  async #queryAll(signal: AbortSignal, suspect: string | undefined): Promise<Membership> {
    const { seeds, environment: { clock } } = this.#options;
    const { leader, followers } = this.current;
    const addresses = new Set([leader, ...followers].map(({ address }) => address).concat(seeds));
    const rest = new AbortController();
    const deadline = Deadline.after(clock, REFRESH_TIMEOUT_MS, signal).withSignal(rest.signal);
    try {
      const responses = Array.from(addresses, (address) => this.#queryMember(address, deadline));
      const membership = await firstGood(responses, ({ leader }) => leader.address !== suspect);
      if (!this.#closing.signal.aborted) this.#apply(membership);
      return membership;
    } finally {
      rest.abort();
    }
  }

  async #queryMember(address: string, deadline: Deadline): Promise<Membership> {
    const response = this.#membershipOf(await this.#getMembers(address, deadline), address);
    const { clusterId } = this.current;
    if (response.clusterId === clusterId) return response;
    throw new TikvError(
      "cluster-mismatch",
      `Cannot use PD at ${address}: it belongs to cluster ${response.clusterId}, expected ${clusterId}`,
    );
  }

  #getMembers(address: string, deadline: Deadline): Promise<GetMembersResponse> {
    return this.#options.channel.unary(address, compact.PD_GetMembers, {}, { deadline });
  }

  #membershipOf(reply: GetMembersResponse, address: string): Membership {
    const { isTls } = this.#options;
    const clusterId = reply.header?.clusterId ?? 0n;
    const { leader } = reply;
    const url = leader === undefined ? undefined : memberUrl(leader, isTls);
    if (leader !== undefined && url === undefined && leader.clientUrls.length > 0) {
      throw schemeError(leader, isTls);
    }
    if (clusterId === 0n || leader === undefined || url === undefined) {
      // Happens while PD elects its first leader.
      const detail = clusterId === 0n ? "it has no cluster id yet" : "it has no leader yet";
      throw new TikvError("connection", `Cannot use PD at ${address}: ${detail}`);
    }
    const followers = reply.members
      .filter(({ memberId }) => memberId !== leader.memberId)
      .map((member) => memberUrl(member, isTls))
      .filter((follower) => follower !== undefined);
    const members = reply.members.map((member) => ({
      id: member.memberId,
      name: member.name,
      clientUrls: member.clientUrls,
      peerUrls: member.peerUrls,
      isLeader: member.memberId === leader.memberId,
      version: member.binaryVersion,
    }));
    return { clusterId, members, leader: url, followers };
  }

  #apply(membership: Membership): void {
    const before = this.#current?.leader.address;
    this.#current = membership;
    const { leader } = membership;
    if (leader.address === before) return;
    this.#options.observe({ type: "pd-leader", address: leader.address });
    for (const listener of [...this.#listeners]) listener(leader);
  }

  #schedule(): void {
    const { clock } = this.#options.environment;
    this.#timer = clock.timer(REFRESH_INTERVAL_MS, () => {
      const deadline = Deadline.after(clock, REFRESH_TIMEOUT_MS, this.#closing.signal);
      this.refresh(deadline).catch((cause) => {
        // Only warn: calls refresh the membership on demand.
        if (!this.#closing.signal.aborted) {
          this.#options.observe({ type: "warning", message: "Failed to refresh the PD member list", cause });
        }
      }).then(() => {
        if (!this.#closing.signal.aborted) this.#schedule();
      });
    }, { background: true });
  }
}

// The interval and timeout of PD's Go client (`servicediscovery/service_discovery.go` at a186e0cc).
const REFRESH_INTERVAL_MS = 60_000;
const REFRESH_TIMEOUT_MS = 1_000;
/** Time after the deadline for attempts to report their errors. */
const ERROR_GRACE_MS = 50;
/** How long after the first response to wait for the other seeds, to compare cluster IDs. */
const SEED_GRACE_MS = 500;
