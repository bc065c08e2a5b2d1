// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { firstGood } from "../../async/first_good.ts";
import { TikvError } from "../../errors.ts";
import { serverAddress } from "../connection/address.ts";
import type { PdLink } from "../connection/link.ts";

/** A keyspace group of the TSO microservice. Only its primary allocates timestamps. */
export interface TsoGroup {
  readonly id: number;
  /** Undefined if the queried server is not a member of the group. */
  readonly primary: string | undefined;
  readonly members: readonly string[];
  /** Increases with each change to the groups; 0 before PD 8.5. */
  readonly revision: bigint;
}

/** A group with a known primary. */
export type ServedGroup = TsoGroup & { readonly primary: string };

/** Finds a keyspace's group with `FindGroupByKeyspaceID`. */
export class TsoGroupFinder {
  readonly #link: PdLink;
  readonly #keyspaceId: number;
  #revision = 0n;

  constructor(link: PdLink, keyspaceId: number) {
    this.#link = link;
    this.#keyspaceId = keyspaceId;
  }

  /**
   * Queries all servers in parallel. A response that still names `suspect`, the primary that just failed, is
   * used only as a last resort. Rejects if no server reports a primary.
   */
  async find(
    addresses: readonly string[],
    { deadline, suspect }: { readonly deadline: Deadline; readonly suspect: string | undefined },
  ): Promise<ServedGroup> {
    const isGood = ({ primary }: TsoGroup): boolean => primary !== undefined && primary !== suspect;
    const queryAll = (some: readonly string[]): Promise<TsoGroup> =>
      firstGood(some.map((address) => this.#query(address, deadline)), isGood);
    if (addresses.length === 0) throw noPrimary(this.#keyspaceId, "PD lists no TSO server");
    let group = await queryAll(addresses);
    const others = group.members.filter((member) => !addresses.includes(member));
    if (group.primary === undefined && others.length > 0) group = await queryAll(others);
    const { primary } = group;
    if (primary === undefined) throw noPrimary(this.#keyspaceId, `group ${group.id} has no primary`);
    this.#revision = group.revision;
    return { ...group, primary };
  }

  async #query(address: string, deadline: Deadline): Promise<TsoGroup> {
    const { channel, header: { clusterId }, options: { isTls } } = this.#link;
    const keyspace = { case: "keyspaceId", value: this.#keyspaceId } as const;
    const modRevision = this.#revision;
    const reply = await channel.unary(address, compact.TSO_FindGroupByKeyspaceID, {
      header: { clusterId, keyspace, calleeId: address },
      keyspace,
      modRevision,
    }, { deadline });
    const { keyspaceGroup: group, modRevision: revision } = reply;
    if (group === undefined || revision < modRevision) {
      throw noPrimary(this.#keyspaceId, `${address} is behind`);
    }
    const addressesOf = (some: typeof group.members): string[] =>
      some.flatMap((member) => serverAddress(member.address, isTls) ?? []);
    const [primary] = addressesOf(group.members.filter(({ isPrimary }) => isPrimary));
    return { id: group.id, primary, members: addressesOf(group.members), revision };
  }
}

function noPrimary(keyspaceId: number, detail: string): TikvError {
  return new TikvError("connection", `No TSO primary found for keyspace ${keyspaceId}: ${detail}`);
}
