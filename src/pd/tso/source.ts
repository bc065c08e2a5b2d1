// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/time/deadline.ts";
import { outside } from "../../async/context.ts";
import { DEFAULT_KEYSPACE_ID, NULL_KEYSPACE_ID } from "../../codec/keyspace.ts";
import { TikvError } from "../../errors.ts";
import { isPdText } from "../errors.ts";
import type { PdLink, PdRoute } from "../connection/link.ts";
import type { ServiceMode } from "../microservices/service_mode.ts";
import { type ServedGroup, TsoGroupFinder } from "../services/tso_group.ts";

/** Whom requests for timestamps go to. */
export interface TsoRoute extends PdRoute {
  /** What servers of the timestamp service want to know; PD itself does not. */
  readonly service?: { readonly keyspaceId: number; readonly groupId: number } | undefined;
}

/**
 * Who hands out the timestamps of a keyspace: PD, or the primary of a group of servers that do nothing else. Each
 * can take the place of the other while the client runs.
 */
export class TsoSource {
  readonly #link: PdLink;
  readonly #mode: ServiceMode;
  readonly #keyspaceId: number;
  readonly #finder: TsoGroupFinder;
  #group: ServedGroup | undefined;
  #isLooking = false;
  /** The primary that did not serve the last time, although it was one. */
  #suspect: string | undefined;
  /** Until when PD passes requests on, because no server of the service can be reached from here. */
  #throughPdUntil = -Infinity;

  constructor(link: PdLink, mode: ServiceMode, keyspaceId: number) {
    this.#link = link;
    this.#mode = mode;
    this.#keyspaceId = keyspaceId;
    this.#finder = new TsoGroupFinder(link, keyspaceId);
  }

  /**
   * Whether it is known whom to ask. PD passes on requests as if they were for the first group, so a client that has
   * rested asks whether PD still does it itself before it takes a timestamp for another one.
   */
  get isKnown(): boolean {
    if (this.#isCommon) return true;
    const { current, ageMs } = this.#mode;
    return current?.isSeparate === true ? this.#group !== undefined : ageMs < 2 * KEYSPACE_LOOK_MS;
  }

  /** Looks now and then whether what is known still holds, which nobody waits for. */
  keepFresh(): void {
    this.#mode.keepFresh(this.#isCommon ? LOOK_MS : KEYSPACE_LOOK_MS);
    const isThroughPd = this.#link.environment.clock.now() < this.#throughPdUntil;
    if (this.#mode.current?.isSeparate === true && this.#group === undefined && !isThroughPd) this.#look();
  }

  /** Whom to ask now. */
  route(): TsoRoute {
    const group = this.#usableGroup();
    if (group === undefined) return this.#link.timestampRoute();
    const { id: groupId, primary } = group;
    const service = { keyspaceId: this.#keyspaceId, groupId };
    return { address: primary, leader: primary, isFollower: false, service };
  }

  /** Tells whether others than the one of this route are to be asked by now. */
  isOutdated({ service, address, isFollower, isRandom = false }: TsoRoute): boolean {
    const group = this.#usableGroup();
    if (group !== undefined) return service?.groupId !== group.id || address !== group.primary;
    const { isForwarding, options: { timestampsThroughFollowers } } = this.#link;
    return service !== undefined || (!isForwarding && (timestampsThroughFollowers ? !isRandom : isFollower));
  }

  /** Notes an answer of the service, which tells the group that the keyspace is in by now. */
  noteAnswer(groupId: number): void {
    this.#suspect = undefined;
    if (this.#group !== undefined && groupId !== this.#group.id) this.#look();
  }

  /** Notes that an attempt on this route failed. */
  noteFailure(route: TsoRoute, error: unknown): void {
    if (route.service === undefined) this.#link.noteFailure(route, error);
    // The next connection goes to whoever has the name then.
    else if (isPdText(error, "wrong-server")) this.#link.options.transport.closeAddress(route.address);
    // To find that out a second time takes too long.
    else if (TikvError.is(error) && error.kind === "timeout") this.#suspect = route.address;
  }

  /** Finds out who is to be asked after a failure, and tells whether that is someone else. */
  async refresh(deadline: Deadline, failed: TsoRoute | undefined): Promise<boolean> {
    if (failed?.service !== undefined) return await this.#findAnother(deadline, failed.address);
    if (failed !== undefined) await this.#link.members.refresh(deadline, failed.leader);
    // Whoever passes on what PD does not do itself finds the new primary without help.
    if (!this.#isCommon) {
      const { isSeparate } = await this.#mode.refresh(deadline);
      if (isSeparate) await this.#find(deadline);
    }
    return failed === undefined || this.#link.members.current.leader.address !== failed.leader;
  }

  /** The servers to ask; undefined: PD. */
  #usableGroup(): ServedGroup | undefined {
    return this.#mode.current?.isSeparate === true ? this.#group : undefined;
  }

  async #findAnother(deadline: Deadline, suspect: string): Promise<boolean> {
    // PD may do it itself again. What it says also has the servers that came since.
    const mode = this.#mode.refresh(deadline);
    const find = this.#find(deadline, suspect).then(({ primary }) =>
      primary !== suspect || this.#isOutOfReach(primary)
    );
    // Of no interest once PD has said that there are no such servers.
    find.catch(() => {});
    try {
      return await Promise.race([find, mode.then(({ isSeparate }) => isSeparate ? find : true, () => find)]);
    } catch (error) {
      if (this.#goThroughPd()) return true;
      throw error;
    }
  }

  /** A primary that fails twice in a row, and is one still, may be out of reach for this client alone. */
  #isOutOfReach(primary: string): boolean {
    if (this.#suspect === primary) return this.#goThroughPd();
    this.#suspect = primary;
    return false;
  }

  /** Lets PD pass requests on for a while, if it can for this keyspace. Then the group is looked for anew. */
  #goThroughPd(): boolean {
    if (!this.#isCommon) return false;
    this.#throughPdUntil = this.#link.environment.clock.now() + THROUGH_PD_MS;
    this.#group = undefined;
    return true;
  }

  async #find(deadline: Deadline, suspect?: string): Promise<ServedGroup> {
    const servers = [...this.#group?.members ?? [], ...this.#mode.current?.tsoAddresses ?? []];
    const group = await this.#finder.find([...new Set(servers)], { deadline, suspect });
    // Others name a primary also when it is out of reach from here.
    const isInDoubt = suspect === undefined && group.primary === this.#suspect;
    if (isInDoubt) await this.#finder.find([group.primary], { deadline, suspect });
    return this.#group = group;
  }

  /** Looks for the group in the background. */
  #look(): void {
    const { scope, environment: { clock }, options } = this.#link;
    if (this.#isLooking || scope.isClosed) return;
    this.#isLooking = true;
    const deadline = Deadline.after(clock, options.pdTimeoutMs);
    outside(() => scope.run(deadline, "find the TSO primary", (inner) => this.#find(inner)))
      .catch(() => this.#goThroughPd())
      .finally(() => this.#isLooking = false);
  }

  /**
   * Keyspaces that nobody has given to another group are in the first one, which is also the one whose timestamps PD
   * passes on (`forwardTSORequest` in `server/forward.go` at a186e0cc).
   */
  get #isCommon(): boolean {
    return this.#keyspaceId === NULL_KEYSPACE_ID || this.#keyspaceId === DEFAULT_KEYSPACE_ID;
  }
}

/** As PD's own client asks for its members. */
const LOOK_MS = 60_000;
/** As PD's own client asks for this (`serviceModeUpdateInterval` in `servicediscovery/service_discovery.go`). */
const KEYSPACE_LOOK_MS = 3_000;
const THROUGH_PD_MS = 10_000;
