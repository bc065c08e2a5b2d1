// SPDX-License-Identifier: Apache-2.0
// What PD has not learned yet from the stores. Each step takes `pdLagMs`:
//
// 1. The first store bootstraps the cluster, and PD creates the default keyspace.
// 2. PD creates the pre-allocated keyspaces (`bootstrapCluster` in PD's `server/server.go`), and the stores
//    send their first heartbeats.
// 3. A new keyspace is split off and enabled (`CreateKeyspace` in `pkg/keyspace/keyspace.go`).
//
// After any split, the new regions are unknown to PD for as long. Only keyspace lookups reflect this.

import { KeyspaceState } from "../../../gen/keyspacepb_pb.ts";
import type { Clock } from "../../async/time/clock.ts";
import type { Keyspace } from "./keyspaces.ts";
import { unixSeconds } from "./oracle.ts";
import type { RegionMap } from "./regions.ts";

export class PdLag {
  readonly #clock: Clock;
  readonly #lagMs: number;
  readonly #startedAt: number;
  readonly #heartbeatNanos: bigint;
  /** When each keyspace appears, by ID. */
  readonly #keyspacesAt = new Map<number, number>();
  /** When each region that a split created sends its first heartbeat, by ID. */
  readonly #regionsAt = new Map<bigint, number>();

  constructor(clock: Clock, lagMs: number, regions: RegionMap) {
    this.#clock = clock;
    this.#lagMs = lagMs;
    this.#startedAt = clock.now();
    this.#heartbeatNanos = (unixSeconds(clock) + 1n) * 1_000_000_000n;
    if (lagMs === 0) return;
    regions.watchers.add((change) => {
      if (change.kind !== "split") return;
      // The rightmost region keeps the ID, and reports the split.
      for (const { id } of change.newRegions.slice(0, -1)) this.#regionsAt.set(id, this.#nextStepAt + lagMs);
    });
  }

  get isBootstrapped(): boolean {
    return this.#hasPassed(this.#startedAt + this.#lagMs);
  }

  /** The Unix time of the stores' first heartbeat, or 0 before it. */
  get firstHeartbeatNanos(): bigint {
    return this.#hasPassed(this.#startedAt + 2 * this.#lagMs) ? this.#heartbeatNanos : 0n;
  }

  /** Records the creation of a keyspace. */
  addKeyspace(id: number): void {
    this.#keyspacesAt.set(id, this.#nextStepAt);
  }

  /** Returns a keyspace as PD has it now: absent, still disabled, or unchanged. */
  view(keyspace: Keyspace | undefined): Keyspace | undefined {
    if (keyspace === undefined || !this.isBootstrapped) return undefined;
    const createdAt = this.#keyspacesAt.get(keyspace.id);
    if (createdAt === undefined || this.#hasPassed(createdAt + this.#lagMs)) return keyspace;
    return this.#hasPassed(createdAt) ? { ...keyspace, state: KeyspaceState.DISABLED } : undefined;
  }

  knowsRegion(id: bigint): boolean {
    return this.#hasPassed(this.#regionsAt.get(id) ?? -Infinity);
  }

  /** Now, or the stores' first heartbeat if that is later. */
  get #nextStepAt(): number {
    return Math.max(this.#clock.now(), this.#startedAt + 2 * this.#lagMs);
  }

  #hasPassed(time: number): boolean {
    return this.#lagMs === 0 || this.#clock.now() >= time;
  }
}
