// SPDX-License-Identifier: Apache-2.0
// The statistics of store heartbeats to PD.

import type { MessageInitShape } from "@bufbuild/protobuf";
import type { StoreStatsSchema } from "../../../gen/pdpb_pb.ts";
import type { Clock } from "../../async/time/clock.ts";
import type { FlowKind } from "./flows.ts";
import { unixSeconds } from "./oracle.ts";
import type { RegionMap } from "./regions.ts";

/** The store state that a heartbeat reports. */
interface HeartbeatSource {
  readonly id: bigint;
  readonly isRunning: boolean;
  readonly slowScore: number;
  readonly estimatedWaitMs: number;
  readonly isFull: boolean;
}

/** Call counts by RPC and store name. */
interface Counts {
  get(method: string, node: string): number;
}

/** The total key and value bytes since the store started. */
type ByteTotals = Readonly<Record<FlowKind, bigint>>;

/** The fields of `pdpb.QueryStats`. */
type QueryKind =
  | "Get"
  | "Scan"
  | "Coprocessor"
  | "Put"
  | "Delete"
  | "DeleteRange"
  | "Prewrite"
  | "AcquirePessimisticLock"
  | "Commit"
  | "Rollback";

type QueryCounts = Record<QueryKind, bigint>;

interface HeartbeatRecord {
  readonly atSeconds: bigint;
  /** Cumulative counts since the store started. */
  readonly totals: QueryCounts;
  readonly bytes: ByteTotals;
  readonly stats: MessageInitShape<typeof StoreStatsSchema>;
}

export class StoreHeartbeats {
  readonly #clock: Clock;
  readonly #counts: Counts;
  readonly #regions: RegionMap;
  readonly #startSeconds: bigint;
  readonly #lastHeartbeats = new Map<bigint, HeartbeatRecord>();
  readonly #bytes = new Map<bigint, ByteTotals>();

  constructor({ clock, counts, regions }: {
    readonly clock: Clock;
    readonly counts: Counts;
    readonly regions: RegionMap;
  }) {
    this.#clock = clock;
    this.#counts = counts;
    this.#regions = regions;
    this.#startSeconds = unixSeconds(this.#clock);
  }

  record(storeId: bigint, flow: { readonly kind: FlowKind; readonly bytes: number } | undefined): void {
    if (flow === undefined) return;
    const totalBytes = this.#bytes.get(storeId) ?? ZERO_BYTES;
    this.#bytes.set(storeId, { ...totalBytes, [flow.kind]: totalBytes[flow.kind] + BigInt(flow.bytes) });
  }

  /** The latest heartbeat of a store. A stopped store sends no new ones. */
  latestStats(store: HeartbeatSource): HeartbeatRecord["stats"] | undefined {
    const lastHeartbeat = this.#lastHeartbeats.get(store.id);
    const now = unixSeconds(this.#clock);
    if (
      !store.isRunning || (lastHeartbeat !== undefined && now - lastHeartbeat.atSeconds < HEARTBEAT_SECONDS)
    ) {
      return lastHeartbeat?.stats;
    }
    const totals = mapQueries((methods) =>
      methods.reduce((sum, method) => sum + BigInt(this.#counts.get(method, `store-${store.id}`)), 0n)
    );
    const bytes = this.#bytes.get(store.id) ?? ZERO_BYTES;
    const { read, write } = lastHeartbeat?.bytes ?? ZERO_BYTES;
    const stats = {
      storeId: store.id,
      capacity: CAPACITY,
      available: store.isFull ? 0n : CAPACITY / 10n * 9n,
      bytesRead: bytes.read - read,
      bytesWritten: bytes.write - write,
      regionCount: this.#regions.regionsOnStore(store.id).length,
      interval: { startTimestamp: lastHeartbeat?.atSeconds ?? this.#startSeconds, endTimestamp: now },
      // The delta is negative if a test has reset the call counts.
      queryStats: mapQueries((_, kind) => {
        const delta = totals[kind] - (lastHeartbeat?.totals[kind] ?? 0n);
        return delta < 0n ? totals[kind] : delta;
      }),
      slowScore: BigInt(store.slowScore),
      isBusy: store.estimatedWaitMs > 0,
    };
    this.#lastHeartbeats.set(store.id, { atSeconds: now, totals, bytes, stats });
    return stats;
  }
}

function mapQueries(countOf: (methods: readonly string[], kind: keyof QueryCounts) => bigint): QueryCounts {
  return Object.fromEntries(
    Object.entries(METHODS).map(([kind, methods]) => [kind, countOf(methods, kind as keyof QueryCounts)]),
  ) as QueryCounts;
}

/** A fifth of TiKV's interval, so that monitoring a playground shows changes sooner. */
const HEARTBEAT_SECONDS = 2n;

const ZERO_BYTES: ByteTotals = { read: 0n, write: 0n };
/** Matches the capacity in PD's HTTP API. */
const CAPACITY = 100n * 2n ** 30n;

/** The RPCs counted under each query kind. */
const METHODS: Readonly<Record<QueryKind, readonly string[]>> = {
  Get: ["KvGet", "KvBatchGet", "RawGet", "RawBatchGet"],
  Scan: ["KvScan", "RawScan", "RawBatchScan"],
  Coprocessor: ["Coprocessor"],
  Put: ["RawPut", "RawBatchPut"],
  Delete: ["RawDelete", "RawBatchDelete"],
  DeleteRange: ["RawDeleteRange", "KvDeleteRange"],
  Prewrite: ["KvPrewrite"],
  AcquirePessimisticLock: ["KvPessimisticLock"],
  Commit: ["KvCommit"],
  Rollback: ["KvBatchRollback", "KVPessimisticRollback"],
};
