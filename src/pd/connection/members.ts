// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import type { GetMembersResponse } from "../../../gen/pdpb_pb.ts";
import { systemClock, type Timer } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Canceler } from "../../async/sync/canceler.ts";
import { SingleFlight } from "../../async/sync/single_flight.ts";
import { type ErrorKind, TikvError, TimeoutError } from "../../errors.ts";
import { type MemberUrl, memberUrl, schemeError } from "./address.ts";
import type { LastResponse, PdChannel, PdConnectionConfig } from "./channel.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { RpcError } from "../../rpc/grpc_status.ts";
import type { Settings } from "../../config/settings.ts";
import { isUnimplemented, waitBeforeRetry } from "../errors.ts";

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

export interface SeedResult {
  readonly address: string;
  readonly clusterId?: bigint | undefined;
  readonly membership?: Membership | undefined;
  readonly error?: unknown;
}

/**
 * Tracks the PD members and leader. After {@linkcode Members.start}, it refreshes them every minute and
 * whenever an error indicates a possible leader change.
 */
export class Members {
  readonly #channel: PdChannel;
  readonly #options: PdConnectionConfig;
  readonly #singleFlight = new SingleFlight<"members", Membership>();
  readonly #listeners = new Set<(leader: MemberUrl) => void>();
  #current: Membership | undefined;
  #timer: Timer | undefined;
  readonly #closing = new Canceler();

  constructor(channel: PdChannel, options: PdConnectionConfig) {
    this.#channel = channel;
    this.#options = options;
  }

  get current(): Membership {
    if (this.#current === undefined) {
      throw new TikvError("misuse", "Cannot use PD: member discovery has not run");
    }
    return this.#current;
  }

  /**
   * Queries all seeds in parallel. After the first response that includes a leader, the other seeds get a
   * short grace period.
   */
  async querySeeds(deadline: Deadline): Promise<SeedResult[]> {
    const { endpoints: { addresses: seeds }, pdTimeoutMs, environment: { clock } } = this.#options;
    const results = new Map<string, SeedResult>();
    const cancel = new Canceler();
    let graceTimer: Timer | undefined;
    // Extend the deadline slightly, so that attempts can report their own timeout errors. The extended
    // deadline still bounds a custom transport that ignores timeouts.
    const graceDeadline = new Deadline(
      clock,
      deadline.at + ERROR_GRACE_MS,
      deadline.token,
      deadline.startedAt,
    );
    try {
      await graceDeadline.race(
        new Promise<void>((resolve) => {
          const attempt = deadline.within(pdTimeoutMs).withSignal(cancel.signal);
          for (const address of seeds) {
            this.#querySeed(address, attempt).then((result) => {
              results.set(address, result);
              if (results.size === seeds.length) resolve();
              else if (result.membership !== undefined) graceTimer ??= clock.timer(SEED_GRACE_MS, resolve);
            });
          }
        }),
        "load the PD members",
      );
    } catch (error) {
      // On timeout, return the partial results, whose errors explain the timeout. An abort propagates.
      if (deadline.isAborted) throw error;
    } finally {
      graceTimer?.cancel();
      if (results.size < seeds.length) cancel.abort();
    }
    return seeds.map((address) =>
      results.get(address) ?? { address, error: new TikvError("timeout", "the request timed out") }
    );
  }

  /** Applies the discovered membership and starts the periodic refresh. */
  start(membership: Membership): void {
    this.#apply(membership);
    this.#schedule();
  }

  /**
   * Queries all members in parallel and uses the first response. A response that still reports
   * `failedAddress` as the leader is used only as a last resort.
   */
  async refresh(deadline: Deadline, failedAddress?: string): Promise<Membership> {
    return await this.#singleFlight.run("members", {
      deadline,
      action: "load the PD members",
      run: (signal) => this.#queryAll(signal, failedAddress),
    });
  }

  /** Like `refresh()`, but a failure is only a warning, because calls also refresh the membership on demand. */
  async refreshInBackground(failedAddress?: string): Promise<void> {
    const { environment: { clock }, observe } = this.#options;
    const deadline = Deadline.after(clock, REFRESH_TIMEOUT_MS + ERROR_GRACE_MS, this.#closing.signal);
    try {
      await this.refresh(deadline, failedAddress);
    } catch (cause) {
      if (this.#closing.aborted) return;
      observe({ type: "warning", message: "Failed to refresh the PD member list", cause });
    }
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
      const response = await this.#getMembers(address, deadline);
      clusterId = response.header?.clusterId;
      return { address, clusterId, membership: this.#toMembership(response, address) };
    } catch (error) {
      return { address, clusterId, error };
    }
  }

  async #queryAll(signal: AbortSignal, failedAddress: string | undefined): Promise<Membership> {
    const { endpoints: { addresses: seeds }, environment: { clock } } = this.#options;
    const { leader, followers } = this.current;
    const addresses = new Set([leader, ...followers].map(({ address }) => address).concat(seeds));
    const controller = new AbortController();
    const deadline = Deadline.after(clock, REFRESH_TIMEOUT_MS, signal).withSignal(controller.signal);
    try {
      const responses = Array.from(addresses, (address) => this.#queryMember(address, deadline));
      const membership = await firstMatching(responses, ({ leader }) => leader.address !== failedAddress);
      if (!this.#closing.aborted) this.#apply(membership);
      return membership;
    } finally {
      controller.abort();
    }
  }

  async #queryMember(address: string, deadline: Deadline): Promise<Membership> {
    const response = this.#toMembership(await this.#getMembers(address, deadline), address);
    const { clusterId } = this.current;
    if (response.clusterId === clusterId) return response;
    throw new TikvError(
      "cluster-mismatch",
      `Cannot use PD at ${address}: it belongs to cluster ${response.clusterId}, expected ${clusterId}`,
    );
  }

  #getMembers(address: string, deadline: Deadline): Promise<GetMembersResponse> {
    // The record is validated by its bytes, so any clock will do.
    const last = this.#options.transport.metadataCache?.get<LastResponse>(address, systemClock);
    return this.#channel.unary(address, compact.PD_GetMembers, {}, { deadline, last });
  }

  #toMembership(response: GetMembersResponse, address: string): Membership {
    const { isTls } = this.#options;
    const clusterId = response.header?.clusterId ?? 0n;
    const { leader } = response;
    const url = leader === undefined ? undefined : memberUrl(leader, isTls);
    if (leader !== undefined && url === undefined && leader.clientUrls.length > 0) {
      throw schemeError(leader, isTls);
    }
    if (clusterId === 0n || leader === undefined || url === undefined) {
      // Happens while PD elects its first leader.
      const detail = clusterId === 0n ? "it has no cluster id yet" : "it has no leader yet";
      throw new TikvError("connection", `Cannot use PD at ${address}: ${detail}`);
    }
    const followers = response.members
      .filter(({ memberId }) => memberId !== leader.memberId)
      .map((member) => memberUrl(member, isTls))
      .filter((follower) => follower !== undefined);
    const members = response.members.map((member) => ({
      id: member.memberId,
      name: member.name,
      clientUrls: [...member.clientUrls],
      peerUrls: [...member.peerUrls],
      isLeader: member.memberId === leader.memberId,
      version: member.binaryVersion,
    }));
    return { clusterId, members, leader: url, followers };
  }

  #apply(membership: Membership): void {
    const previousLeader = this.#current?.leader.address;
    this.#current = membership;
    const { leader } = membership;
    if (leader.address === previousLeader) return;
    this.#options.observe({ type: "pd-leader", address: leader.address });
    for (const listener of [...this.#listeners]) listener(leader);
  }

  #schedule(): void {
    this.#timer = this.#options.environment.clock.timer(REFRESH_INTERVAL_MS, () => {
      this.refreshInBackground().then(() => {
        if (!this.#closing.aborted) this.#schedule();
      });
    }, { background: true });
  }
}

/**
 * Resolves to the first result that satisfies `predicate`, or else to the first result. If all promises
 * reject, rejects with the last error.
 */
export function firstMatching<T>(
  promises: readonly Promise<T>[],
  predicate: (result: T) => boolean,
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    let fallback: { readonly result: T } | undefined;
    let lastError: unknown;
    let pendingCount = promises.length;
    for (const promise of promises) {
      promise.then((result) => {
        if (predicate(result)) resolve(result);
        else fallback ??= { result };
      }, (error) => {
        lastError = error;
      }).then(() => {
        if (--pendingCount > 0) return;
        if (fallback === undefined) reject(lastError);
        else resolve(fallback.result);
      });
    }
  });
}

/**
 * Queries the seeds until one reports the PD leader. All seeds that respond must belong to one cluster.
 *
 * Retries until the deadline while the cluster is starting. Fails immediately on permanent errors (TLS, a
 * server that is not PD), and if no server is listening, unless `waitForPd` is set.
 */
export async function discover(
  members: Members,
  operation: Operation,
  { expectClusterId, waitForPd }: Settings,
): Promise<Membership> {
  for (;;) {
    operation.attempts++;
    const results = await members.querySeeds(operation.deadline);
    assertOneCluster(results, expectClusterId);
    const membership = results.find((result) => result.membership !== undefined)?.membership;
    if (membership !== undefined) return membership;
    const error = discoveryError(results, operation);
    const isFatal = results.every((result) =>
      isPermanent(result.error) || (!waitForPd && isNotListening(result.error))
    );
    if (isFatal) throw error;
    try {
      await waitBeforeRetry(operation, error);
    } catch (reason) {
      // The connection error is more informative than the backoff timeout.
      throw operation.deadline.isAborted ? reason : error;
    }
  }
}

function assertOneCluster(results: readonly SeedResult[], expected: bigint | undefined): void {
  const identifiedSeeds = results.filter(({ clusterId }) => clusterId !== undefined && clusterId !== 0n);
  const ids = new Set(identifiedSeeds.map(({ clusterId }) => clusterId));
  const list = identifiedSeeds.map(({ address, clusterId }) => `${address} belongs to ${clusterId}`).join(
    ", ",
  );
  if (ids.size > 1) {
    throw new TikvError(
      "cluster-mismatch",
      `Cannot connect to PD: the addresses name several clusters: ${list}`,
    );
  }
  if (expected !== undefined && ids.size > 0 && !ids.has(expected)) {
    throw new TikvError(
      "cluster-mismatch",
      `Cannot connect to PD: expected cluster ${expected}, but ${list}`,
    );
  }
}

function isPermanent(error: unknown): boolean {
  return TikvError.is(error) && PERMANENT_KINDS.has(error.kind);
}

function isNotListening(error: unknown): boolean {
  return error instanceof RpcError && error.isAbsent;
}

function discoveryError(results: readonly SeedResult[], operation: Operation): TikvError {
  const reasons = results.map(({ address, error }) => {
    const text = error instanceof Error ? error.message : String(error);
    const hint = isUnimplemented(error) ? " (it does not serve PD; is it the address of a store?)" : "";
    return `"${address}": ${text}${hint}`;
  });
  const message = `Cannot connect to PD: ${reasons.join("; ")}`;
  const cause = results.find(({ error }) => error !== undefined)?.error;
  const kinds = new Set(results.map(({ error }) => TikvError.is(error) ? error.kind : "connection"));
  const [kind = "connection"] = kinds;
  if (kinds.size === 1 && PERMANENT_KINDS.has(kind)) return new TikvError(kind, message, { cause });
  // Treat less than 1 ms remaining as a timeout: the last request's timer may fire a fraction of a
  // millisecond early.
  if (operation.deadline.remainingMs() >= 1) return new TikvError("connection", message, { cause });
  return new TimeoutError(message, { cause, context: { waits: operation.backoffs.waits() } });
}

/** Error kinds that a retry to the same address cannot fix. */
const PERMANENT_KINDS: ReadonlySet<ErrorKind> = new Set<ErrorKind>([
  "tls",
  "unsupported",
  "protocol",
  "cluster-mismatch",
]);

// The interval and timeout of PD's Go client (`servicediscovery/service_discovery.go` at a186e0cc).
const REFRESH_INTERVAL_MS = 60_000;
const REFRESH_TIMEOUT_MS = 1_000;
/** Time after the deadline for attempts to report their errors. */
const ERROR_GRACE_MS = 50;
/** How long after the first response to wait for the other seeds, to compare cluster IDs. */
const SEED_GRACE_MS = 500;
