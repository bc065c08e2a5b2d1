// SPDX-License-Identifier: Apache-2.0

import { KeyspaceState } from "../../../gen/keyspacepb_pb.ts";
import type { Clock } from "../../async/time/clock.ts";
import { WatchedMap } from "../watched_map.ts";
import { unixSeconds } from "./oracle.ts";

/** The metadata of a keyspace in PD. */
export interface Keyspace {
  /** The 24-bit ID, which is part of the prefix of every key. */
  readonly id: number;
  /** The name, unique in the cluster. */
  readonly name: string;
  /** Enabled, disabled, archived or tombstone. */
  readonly state: KeyspaceState;
  /** Creation time in Unix seconds. */
  readonly createdAt: bigint;
  /** Time of the last state change in Unix seconds. */
  readonly stateChangedAt: bigint;
  /** The keyspace's config entries. */
  readonly config: Readonly<Record<string, string>>;
}

/** The keyspace that every API V2 cluster has. */
export const DEFAULT_KEYSPACE = "DEFAULT";

/** The largest ID that fits in the 3-byte keyspace prefix. */
export const MAX_KEYSPACE_ID = 0xffffff;

/** The allowed state transitions (`stateTransitionTable` in PD's `pkg/keyspace`). */
const TRANSITIONS: Readonly<Record<KeyspaceState, readonly KeyspaceState[]>> = {
  [KeyspaceState.ENABLED]: [KeyspaceState.ENABLED, KeyspaceState.DISABLED],
  [KeyspaceState.DISABLED]: [KeyspaceState.DISABLED, KeyspaceState.ENABLED, KeyspaceState.ARCHIVED],
  [KeyspaceState.ARCHIVED]: [KeyspaceState.ARCHIVED, KeyspaceState.TOMBSTONE],
  [KeyspaceState.TOMBSTONE]: [KeyspaceState.TOMBSTONE],
};

export class Keyspaces {
  readonly #clock: Clock;
  /** Keyspaces by ID. */
  readonly all: WatchedMap<number, Keyspace> = new WatchedMap();

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#add(0, DEFAULT_KEYSPACE, {});
  }

  /** Creates a keyspace with the given ID, or the next free one. */
  create(
    name: string,
    options: {
      readonly id?: number | undefined;
      readonly config?: Readonly<Record<string, string>> | undefined;
    } = {},
  ): Keyspace {
    if (this.byName(name) !== undefined) throw new RangeError(`Cannot create keyspace "${name}": it exists`);
    const id = options.id ?? Math.max(...this.all.keys()) + 1;
    if (!Number.isInteger(id) || id < 0 || id > MAX_KEYSPACE_ID || this.all.has(id)) {
      throw new RangeError(`Cannot create keyspace "${name}": id ${id} is taken or not a number of 24 bits`);
    }
    return this.#add(id, name, options.config ?? {});
  }

  byName(name: string): Keyspace | undefined {
    for (const keyspace of this.all.values()) if (keyspace.name === name) return keyspace;
    return undefined;
  }

  byId(id: number): Keyspace | undefined {
    return this.all.get(id);
  }

  /** Lists keyspaces in ID order from `startId`. A `limit` of 0 is unlimited. */
  list(startId: number, limit: number): readonly Keyspace[] {
    const keyspaces = [...this.all.values()].filter(({ id }) => id >= startId).sort((a, b) => a.id - b.id);
    return limit > 0 ? keyspaces.slice(0, limit) : keyspaces;
  }

  /** Changes the state of a keyspace; returns undefined if the transition is not allowed. */
  setState(id: number, state: KeyspaceState): Keyspace | undefined {
    const keyspace = this.all.get(id);
    if (keyspace === undefined || id === 0) return undefined;
    if (TRANSITIONS[keyspace.state]?.includes(state) !== true) return undefined;
    if (keyspace.state === state) return keyspace;
    const updatedKeyspace: Keyspace = { ...keyspace, state, stateChangedAt: unixSeconds(this.#clock) };
    this.all.set(id, updatedKeyspace);
    return updatedKeyspace;
  }

  #add(id: number, name: string, config: Readonly<Record<string, string>>): Keyspace {
    const now = unixSeconds(this.#clock);
    const keyspace: Keyspace = {
      id,
      name,
      state: KeyspaceState.ENABLED,
      createdAt: now,
      stateChangedAt: now,
      config,
    };
    this.all.set(id, keyspace);
    return keyspace;
  }
}
