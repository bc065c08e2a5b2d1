// SPDX-License-Identifier: Apache-2.0
// The statistics of store heartbeats to PD.

import type { MessageInitShape } from "@bufbuild/protobuf";
import type { StoreStatsSchema } from "../../../gen/pdpb_pb.ts";
import type { Clock } from "../../async/time/clock.ts";
import type { FlowKind } from "./flows.ts";
import { unixSeconds } from "./oracle.ts";
import type { RegionMap } from "./regions.ts";

/** The store state that a heartbeat reports. */
interface Reporter {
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
type Bytes = Readonly<Record<FlowKind, bigint>>;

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

type Queries = Record<QueryKind, bigint>;

interface HeartbeatRecord {
  readonly atSeconds: bigint;
  /** Since the start of the store. */
  readonly totals: Queries;
  readonly bytes: Bytes;
  readonly stats: MessageInitShape<typeof StoreStatsSchema>;
}

export class StoreHeartbeats {
  readonly #clock: Clock;
  readonly #counts: Counts;
  readonly #regions: RegionMap;
  readonly #startSeconds: bigint;
  readonly #last = new Map<bigint, HeartbeatRecord>();
  readonly #bytes = new Map<bigint, Bytes>();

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
    const before = this.#bytes.get(storeId) ?? NOTHING;
    this.#bytes.set(storeId, { ...before, [flow.kind]: before[flow.kind] + BigInt(flow.bytes) });
  }

  /** The latest heartbeat of a store. A stopped store sends no new ones. */
  of(store: Reporter): HeartbeatRecord["stats"] | undefined {
    const last = this.#last.get(store.id);
    const now = unixSeconds(this.#clock);
    if (!store.isRunning || (last !== undefined && now - last.atSeconds < HEARTBEAT_SECONDS)) {
      return last?.stats;
    }
    const totals = mapQueries((methods) =>
      methods.reduce((sum, method) => sum + BigInt(this.#counts.get(method, `store-${store.id}`)), 0n)
    );
    const bytes = this.#bytes.get(store.id) ?? NOTHING;
    const { read, write } = last?.bytes ?? NOTHING;
    const stats = {
      storeId: store.id,
      capacity: CAPACITY,
      available: store.isFull ? 0n : CAPACITY / 10n * 9n,
      bytesRead: bytes.read - read,
      bytesWritten: bytes.write - write,
      regionCount: this.#regions.on(store.id).length,
      interval: { startTimestamp: last?.atSeconds ?? this.#startSeconds, endTimestamp: now },
      // The delta is negative if a test has reset the call counts.
      queryStats: mapQueries((_, kind) => {
        const more = totals[kind] - (last?.totals[kind] ?? 0n);
        return more < 0n ? totals[kind] : more;
      }),
      slowScore: BigInt(store.slowScore),
      isBusy: store.estimatedWaitMs > 0,
    };
    this.#last.set(store.id, { atSeconds: now, totals, bytes, stats });
    return stats;
  }
}

function mapQueries(countOf: (methods: readonly string[], kind: keyof Queries) => bigint): Queries {
  return Object.fromEntries(
    Object.entries(METHODS).map(([kind, methods]) => [kind, countOf(methods, kind as keyof Queries)]),
  ) as Queries;
}

/** A fifth of TiKV's interval, so that monitoring a playground shows changes sooner. */
const HEARTBEAT_SECONDS = 2n;

const NOTHING: Bytes = { read: 0n, write: 0n };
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
