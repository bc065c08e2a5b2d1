// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import { type KeyspaceMeta, KeyspaceState } from "../../../gen/keyspacepb_pb.ts";
import { TikvError } from "../../errors.ts";
import { isPdText, isUnimplemented, PdError } from "../errors.ts";
import type { PdCall, PdLink } from "../connection/link.ts";

/** The state of a keyspace. It advances one state at a time, and can return from `"disabled"` to `"enabled"`. */
export type PdKeyspaceState = "enabled" | "disabled" | "archived" | "tombstone";

/** Keyspace metadata from PD. */
export interface PdKeyspace {
  /** The last three bytes of the prefix of its keys. */
  readonly id: number;
  /** Unique in the cluster. */
  readonly name: string;
  /** Whether it can be used. */
  readonly state: PdKeyspaceState;
  /** Seconds since 1970. */
  readonly createdAtSeconds: number;
  /** Seconds since 1970. */
  readonly stateChangedAtSeconds: number;
  /** Its configuration. */
  readonly config: ReadonlyMap<string, string>;
  /** Whether it uses keyspace-level GC instead of cluster-wide GC. */
  readonly hasOwnGc: boolean;
}

/** The keyspaces of a cluster, one call each. */
export class KeyspaceCalls {
  readonly #link: PdLink;
  #hasLoadById = true;

  constructor(link: PdLink) {
    this.#link = link;
  }

  /** A keyspace by its name, in whatever state; undefined when there is none. */
  byName(name: string, call: PdCall): Promise<PdKeyspace | undefined> {
    return keyspaceByName(this.#link, name, call);
  }

  /** A keyspace by its id, in whatever state; undefined when there is none. */
  async byId(id: number, call: PdCall): Promise<PdKeyspace | undefined> {
    if (this.#hasLoadById) {
      const keyspace = { case: "id", value: id } as const;
      const request = { header: this.#link.header, keyspace };
      try {
        return await orUndefined(() => this.#link.call(compact.Keyspace_LoadKeyspaceByID, request, call));
      } catch (error) {
        // PD 8.1 cannot do this, but it can list keyspaces from an id on.
        if (!isUnimplemented(error)) throw error;
        this.#hasLoadById = false;
      }
    }
    const [first] = await this.page(id, 1, call);
    return first?.id === id ? first : undefined;
  }

  /** A keyspace that can be used; every other one is a `keyspace-not-found` error. */
  enabled(name: string, call: PdCall): Promise<PdKeyspace> {
    return enabledKeyspace(this.#link, name, call);
  }

  /** Up to `limit` keyspaces with ids from `startId`, in order. */
  async page(startId: number, limit: number, call: PdCall): Promise<PdKeyspace[]> {
    const startKeyspace = { case: "startId", value: startId } as const;
    const request = { header: this.#link.header, startKeyspace, limit };
    const reply = await this.#link.call(compact.Keyspace_GetAllKeyspaces, request, call);
    return reply.keyspaces.map(readKeyspace);
  }

  /** Moves a keyspace to another state. */
  async update(id: number, state: PdKeyspaceState, call: PdCall): Promise<PdKeyspace> {
    const request = {
      header: this.#link.header,
      keyspace: { case: "id", value: id } as const,
      state: STATES.indexOf(state) as KeyspaceState,
    };
    const updated = await orUndefined(() =>
      this.#link.call(compact.Keyspace_UpdateKeyspaceState, request, { ...call, isWrite: true })
    );
    if (updated !== undefined) return updated;
    throw new TikvError("keyspace-not-found", `Keyspace ${id} does not exist`);
  }
}

/** The lookup of `connect()`, apart from the class so that a bundle can omit its other calls. */
export async function enabledKeyspace(link: PdLink, name: string, call: PdCall): Promise<PdKeyspace> {
  const keyspace = await keyspaceByName(link, name, call);
  if (keyspace?.state === "enabled") return keyspace;
  const seen = keyspace === undefined
    ? "it does not exist"
    : `its state is "${keyspace.state}", expected "enabled"`;
  throw new TikvError("keyspace-not-found", `Cannot use keyspace "${name}": ${seen}`);
}

function keyspaceByName(link: PdLink, name: string, call: PdCall): Promise<PdKeyspace | undefined> {
  return orUndefined(() => link.call(compact.Keyspace_LoadKeyspace, { header: link.header, name }, call));
}

async function orUndefined(
  load: () => Promise<{ readonly keyspace?: KeyspaceMeta | undefined }>,
): Promise<PdKeyspace | undefined> {
  try {
    const { keyspace } = await load();
    return keyspace === undefined ? undefined : readKeyspace(keyspace);
  } catch (error) {
    const isUnknown = error instanceof PdError && error.code === "ENTRY_NOT_FOUND";
    if (isUnknown || isPdText(error, "keyspace-not-found")) return undefined;
    throw error;
  }
}

function readKeyspace(meta: KeyspaceMeta): PdKeyspace {
  // Trap 37: the identities of API version 3 are not numbers.
  if (meta.keyspace.case === "keyspaceIdentity") {
    throw new TikvError(
      "unsupported",
      `Cannot use keyspace "${meta.name}": it has an identity of API version 3`,
    );
  }
  return {
    // A PD that predates identities leaves out an id of 0, the one of "DEFAULT".
    id: meta.keyspace.value ?? 0,
    name: meta.name,
    state: STATES[meta.state] ?? "tombstone",
    createdAtSeconds: Number(meta.createdAt),
    stateChangedAtSeconds: Number(meta.stateChangedAt),
    config: new Map(Object.entries(meta.config)),
    hasOwnGc: hasOwnGc(meta.config),
  };
}

/** KS-014: the older of the two entries counts only where the newer one is absent. */
function hasOwnGc({ gc_management_type: type, safe_point_version: old }: Record<string, string>): boolean {
  return type === undefined ? old === "v2" : type === "keyspace_level";
}

/** In the order of `keyspacepb.KeyspaceState`. */
const STATES: readonly PdKeyspaceState[] = ["enabled", "disabled", "archived", "tombstone"];
