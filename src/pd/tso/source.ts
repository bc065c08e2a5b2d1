// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/time/deadline.ts";
import { runDetached } from "../../async/context.ts";
import { DEFAULT_KEYSPACE_ID, NULL_KEYSPACE_ID } from "../../codec/keyspace.ts";
import { TikvError } from "../../errors.ts";
import { hasPdMessage } from "../errors.ts";
import type { PdConnection, PdRoute } from "../connection/connection.ts";
import type { ServiceModeCache } from "../microservices/service_mode.ts";
import * as compact from "../../../gen/compact.ts";
import { firstMatching } from "../connection/members.ts";
import { serverAddress } from "../connection/address.ts";

export interface TsoRoute extends PdRoute {
  /** Request header fields for the TSO microservice; absent for PD. */
  readonly service?: { readonly keyspaceId: number; readonly groupId: number } | undefined;
}

/**
 * Routes a keyspace's TSO requests to PD or to the primary of its keyspace group, and follows switches
 * between the two modes at runtime.
 */
export class TsoSource {
  readonly #conn: PdConnection;
  readonly #mode: ServiceModeCache;
  readonly #keyspaceId: number;
  readonly #groupFinder: TsoGroupFinder;
  #group: TsoGroupWithPrimary | undefined;
  #isDiscovering = false;
  /** The primary whose last request failed. */
  #failedPrimary: string | undefined;
  /**
   * Until this time requests are proxied by PD, because the TSO microservice is unreachable from this client.
   */
  #proxyUntil = -Infinity;

  constructor(conn: PdConnection, mode: ServiceModeCache, keyspaceId: number) {
    this.#conn = conn;
    this.#mode = mode;
    this.#keyspaceId = keyspaceId;
    this.#groupFinder = new TsoGroupFinder(conn, keyspaceId);
  }

  /**
   * Whether the route is known. PD proxies every TSO request to the default keyspace group, so other
   * keyspaces may use PD only after a recent check that it is not in microservice mode.
   */
  get isRouteKnown(): boolean {
    if (this.#isDefaultGroup()) return true;
    const { current, ageMs } = this.#mode;
    return current?.isMicroservice === true ? this.#group !== undefined : ageMs < 2 * KEYSPACE_REFRESH_MS;
  }

  /** Refreshes the service mode and the group in the background, if they are stale. */
  refreshIfStale(): void {
    this.#mode.refreshIfStale(this.#isDefaultGroup() ? REFRESH_MS : KEYSPACE_REFRESH_MS);
    const isProxied = this.#conn.environment.clock.now() < this.#proxyUntil;
    if (this.#mode.current?.isMicroservice === true && this.#group === undefined && !isProxied) {
      this.#discover();
    }
  }

  route(): TsoRoute {
    const group = this.#usableGroup();
    if (group === undefined) return this.#conn.timestampRoute();
    const { id: groupId, primary } = group;
    const service = { keyspaceId: this.#keyspaceId, groupId };
    return { address: primary, leader: primary, isFollower: false, service };
  }

  /** Whether new requests should take a different route. */
  isOutdated({ service, address, isFollower, isRandom = false }: TsoRoute): boolean {
    const group = this.#usableGroup();
    if (group !== undefined) return service?.groupId !== group.id || address !== group.primary;
    const { isForwarding, options: { tsoFollowerProxy } } = this.#conn;
    return service !== undefined || (!isForwarding && (tsoFollowerProxy ? !isRandom : isFollower));
  }

  /**
   * Handles a response from the microservice. Rediscovers the group if the keyspace has moved to another one.
   */
  onResponse(groupId: number): void {
    this.#failedPrimary = undefined;
    if (this.#group !== undefined && groupId !== this.#group.id) this.#discover();
  }

  recordFailure(route: TsoRoute, error: unknown): void {
    if (route.service === undefined) this.#conn.recordFailure(route, error);
    // Reconnect, so that the address is resolved again.
    else if (hasPdMessage(error, "wrong-server")) this.#conn.options.transport.closeAddress(route.address);
    // Mark the primary as failed now, so that `refresh()` can fall back to the PD proxy after one timeout
    // instead of two.
    else if (TikvError.is(error) && error.kind === "timeout") this.#failedPrimary = route.address;
  }

  /** Refreshes the route after a failure, and returns whether it changed. */
  async refresh(deadline: Deadline, failedRoute: TsoRoute | undefined): Promise<boolean> {
    if (failedRoute?.service !== undefined) {
      return await this.#rediscoverPrimary(deadline, failedRoute.address);
    }
    if (failedRoute !== undefined) await this.#conn.members.refresh(deadline, failedRoute.leader);
    // For the default group, PD finds the new primary when it proxies the request.
    if (!this.#isDefaultGroup()) {
      const { isMicroservice } = await this.#mode.refresh(deadline);
      if (isMicroservice) await this.#find(deadline);
    }
    return failedRoute === undefined || this.#conn.members.current.leader.address !== failedRoute.leader;
  }

  /** The keyspace group that serves TSO requests; undefined if they go to PD. */
  #usableGroup(): TsoGroupWithPrimary | undefined {
    return this.#mode.current?.isMicroservice === true ? this.#group : undefined;
  }

  async #rediscoverPrimary(deadline: Deadline, failedAddress: string): Promise<boolean> {
    // PD may have left microservice mode. Its response also lists any new TSO servers.
    const mode = this.#mode.refresh(deadline);
    const discovery = this.#find(deadline, failedAddress).then(({ primary }) =>
      primary !== failedAddress || this.#onPrimaryFailure(primary)
    );
    // Avoid an unhandled rejection: the result is unused if PD has left microservice mode.
    discovery.catch(() => {});
    try {
      return await Promise.race([
        discovery,
        mode.then(({ isMicroservice }) => isMicroservice ? discovery : true, () => discovery),
      ]);
    } catch (error) {
      if (this.#proxyThroughPd()) return true;
      throw error;
    }
  }

  /**
   * Records a failure of the primary, and returns whether the route changed. A server that fails twice in a
   * row but remains primary may be unreachable only from this client, so PD then proxies the requests.
   */
  #onPrimaryFailure(primary: string): boolean {
    if (this.#failedPrimary === primary) return this.#proxyThroughPd();
    this.#failedPrimary = primary;
    return false;
  }

  /**
   * Routes through PD for `PD_PROXY_DURATION_MS`, if PD can proxy this keyspace. The group is then discovered
   * again.
   */
  #proxyThroughPd(): boolean {
    if (!this.#isDefaultGroup()) return false;
    this.#proxyUntil = this.#conn.environment.clock.now() + PD_PROXY_DURATION_MS;
    this.#group = undefined;
    return true;
  }

  async #find(deadline: Deadline, failedAddress?: string): Promise<TsoGroupWithPrimary> {
    const servers = [...this.#group?.members ?? [], ...this.#mode.current?.tsoAddresses ?? []];
    const group = await this.#groupFinder.discover([...new Set(servers)], { deadline, failedAddress });
    // Other servers report the primary even if this client cannot reach it. So if it failed before, query it
    // directly to check that it is reachable.
    const hasPrimaryFailed = failedAddress === undefined && group.primary === this.#failedPrimary;
    if (hasPrimaryFailed) await this.#groupFinder.discover([group.primary], { deadline, failedAddress });
    return this.#group = group;
  }

  /** Discovers the group in the background. */
  #discover(): void {
    const { scope, environment: { clock }, options } = this.#conn;
    if (this.#isDiscovering || scope.isClosed) return;
    this.#isDiscovering = true;
    const deadline = Deadline.after(clock, options.pdTimeoutMs);
    runDetached(() => scope.run(deadline, "find the TSO primary", (inner) => this.#find(inner)))
      .catch(() => this.#proxyThroughPd())
      .finally(() => this.#isDiscovering = false);
  }

  /**
   * Whether this is the null or DEFAULT keyspace. Both are always in the default keyspace group, the only
   * group that PD proxies (`forwardTSORequest` in `server/forward.go` at a186e0cc).
   */
  #isDefaultGroup(): boolean {
    return this.#keyspaceId === NULL_KEYSPACE_ID || this.#keyspaceId === DEFAULT_KEYSPACE_ID;
  }
}

/** A keyspace group of the TSO microservice. Only its primary allocates timestamps. */
export interface TsoGroup {
  readonly id: number;
  /** Undefined if the queried server is not a member of the group. */
  readonly primary: string | undefined;
  readonly members: readonly string[];
  /** Increases with each change to the groups; 0 before PD 8.5. */
  readonly revision: bigint;
}

export type TsoGroupWithPrimary = TsoGroup & { readonly primary: string };

/** Finds a keyspace's group with `FindGroupByKeyspaceID`. */
export class TsoGroupFinder {
  readonly #conn: PdConnection;
  readonly #keyspaceId: number;
  #revision = 0n;

  constructor(conn: PdConnection, keyspaceId: number) {
    this.#conn = conn;
    this.#keyspaceId = keyspaceId;
  }

  /**
   * Queries all servers in parallel. A response that still reports `failedAddress` as the primary is used
   * only as a last resort. Rejects if no server reports a primary.
   */
  async discover(
    addresses: readonly string[],
    { deadline, failedAddress }: { readonly deadline: Deadline; readonly failedAddress: string | undefined },
  ): Promise<TsoGroupWithPrimary> {
    const hasUsablePrimary = ({ primary }: TsoGroup): boolean =>
      primary !== undefined && primary !== failedAddress;
    const queryAll = (subset: readonly string[]): Promise<TsoGroup> =>
      firstMatching(subset.map((address) => this.#query(address, deadline)), hasUsablePrimary);
    if (addresses.length === 0) throw noPrimaryError(this.#keyspaceId, "PD lists no TSO server");
    let group = await queryAll(addresses);
    const unqueriedMembers = group.members.filter((member) => !addresses.includes(member));
    if (group.primary === undefined && unqueriedMembers.length > 0) group = await queryAll(unqueriedMembers);
    const { primary } = group;
    if (primary === undefined) throw noPrimaryError(this.#keyspaceId, `group ${group.id} has no primary`);
    this.#revision = group.revision;
    return { ...group, primary };
  }

  async #query(address: string, deadline: Deadline): Promise<TsoGroup> {
    const { channel, header: { clusterId }, options: { isTls } } = this.#conn;
    const keyspace = { case: "keyspaceId", value: this.#keyspaceId } as const;
    const modRevision = this.#revision;
    const response = await channel.unary(address, compact.TSO_FindGroupByKeyspaceID, {
      header: { clusterId, keyspace, calleeId: address },
      keyspace,
      modRevision,
    }, { deadline });
    const { keyspaceGroup: group, modRevision: revision } = response;
    if (group === undefined || revision < modRevision) {
      throw noPrimaryError(this.#keyspaceId, `${address} is behind`);
    }
    const addressesOf = (subset: typeof group.members): string[] =>
      subset.flatMap((member) => serverAddress(member.address, isTls) ?? []);
    const [primary] = addressesOf(group.members.filter(({ isPrimary }) => isPrimary));
    return { id: group.id, primary, members: addressesOf(group.members), revision };
  }
}

function noPrimaryError(keyspaceId: number, detail: string): TikvError {
  return new TikvError("connection", `No TSO primary found for keyspace ${keyspaceId}: ${detail}`);
}

/** The member refresh interval of PD's Go client. */
const REFRESH_MS = 60_000;
/** As in PD's Go client (`serviceModeUpdateInterval` in `servicediscovery/service_discovery.go`). */
const KEYSPACE_REFRESH_MS = 3_000;
const PD_PROXY_DURATION_MS = 10_000;
