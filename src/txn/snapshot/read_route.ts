// SPDX-License-Identifier: Apache-2.0

import { describeType } from "../../bytes/utf8.ts";
import { checkLabels } from "../../config/checks.ts";
import * as schema from "../../config/schema.ts";
import type { ReadRoute } from "../../region/replica/selector.ts";

/**
 * Which replicas serve reads. All return the same data.
 *
 * - `"leader"`: the leader.
 * - `"follower"`: any other replica, falling back to the leader.
 * - `"any"`: any replica. `"mixed"`, client-go's name, is a deprecated alias.
 * - `"prefer-leader"`: the leader, unless its store is slow.
 * - `"learner"`: non-voting replicas, if any.
 * - `"closest"`: replicas whose stores match all the client's `labels`, the leader first.
 */
export type ReplicaRead = "leader" | "follower" | "any" | "mixed" | "prefer-leader" | "learner" | "closest";

/** Follower read options. */
export interface ReplicaReadOptions {
  /**
   * The preferred replicas; the others are fallbacks. A follower first sends a ReadIndex request to the
   * leader, which costs a round trip. A function chooses per request from its key count (for a scan, the
   * maximum).
   *
   * @default {"leader"} stale reads default to `"closest"`, or to `"any"` if there are no labels
   */
  readonly replicaRead?: ReplicaRead | ((keys: number) => ReplicaRead) | undefined;
  /**
   * Among the replicas allowed by `replicaRead`, prefers stores that have all these labels.
   *
   * @default the client's `labels` if `replicaRead` is `"closest"`
   */
  readonly matchLabels?: Readonly<Record<string, string>> | undefined;
  /** Among the replicas allowed by `replicaRead`, prefers these store IDs. */
  readonly matchStores?: readonly bigint[] | undefined;
  /**
   * Maximum queue time on a store. A busier store rejects the read and another replica is tried; if all are
   * busy, the read waits.
   *
   * @default {0} no limit
   */
  readonly busyThresholdMs?: number | undefined;
}

/** The properties of a read request that affect replica selection. */
export interface RoutedRequest {
  /** The maximum number of keys returned. */
  readonly keys: number;
  /** Whether the read has encountered a lock. */
  readonly isLockRetry: boolean;
}

/** The replica selection policy of a snapshot or transaction. */
export interface ReplicaPolicy {
  /** Stale read: replicas serve reads without a ReadIndex request. */
  readonly isStale: boolean;
  /** The labels of preferred stores. */
  readonly labels: ReadonlyMap<string, string>;
  /** Returns undefined for a plain leader read. */
  readonly select: (request: RoutedRequest) => ReadRoute | undefined;
}

export type CheckedReplicaOptions = schema.Checked<
  ReplicaReadOptions,
  { matchLabels: ReadonlyMap<string, string>; matchStores: ReadonlySet<bigint> }
>;

export const REPLICA_READ_FIELDS: schema.Fields<ReplicaReadOptions, CheckedReplicaOptions> = {
  replicaRead: schema.asGiven((_, value) => typeof value === "function" || checkReplicaRead(value)),
  matchLabels: schema.custom(checkLabels).default(new Map()),
  matchStores: schema.custom(checkStores).default(new Set()).orNull(),
  // The protobuf field has 32 bits.
  busyThresholdMs: schema.integer(0, 0xffff_ffff).default(0).orNull(),
};

/** Combines the options with the client's labels. Returns undefined if all reads go to the leader. */
export function createReplicaPolicy(
  options: CheckedReplicaOptions,
  { isStale, labels }: { readonly isStale: boolean; readonly labels: ReadonlyMap<string, string> },
): ReplicaPolicy | undefined {
  const matchLabels = options.matchLabels;
  const preferredLabels = matchLabels.size === 0 ? labels : new Map([...labels, ...matchLabels]);
  const commonFields = { storeIds: options.matchStores, busyThresholdMs: options.busyThresholdMs };
  const { replicaRead = !isStale ? "leader" : preferredLabels.size > 0 ? "closest" : "mixed" } = options;
  const toRoute = (replicas: ReplicaRead): ReadRoute | undefined => {
    const mode = checkReplicaRead(replicas);
    if (mode === "closest" && preferredLabels.size === 0) {
      throw new TypeError('Cannot use "closest": expected the client to have "labels", or "matchLabels"');
    }
    if (mode === "leader" && commonFields.busyThresholdMs === 0) return undefined;
    return mode === "closest" ? { ...commonFields, mode: "mixed", isStale, labels: preferredLabels } : {
      ...commonFields,
      mode: mode === "any" ? "mixed" : mode,
      isStale: isStale && mode !== "leader",
      labels: matchLabels,
    };
  };
  if (typeof replicaRead === "function") {
    return {
      isStale,
      labels: preferredLabels,
      select: (request) => routeAfterLock(toRoute(replicaRead(request.keys)), request),
    };
  }
  const route = toRoute(replicaRead);
  if (route !== undefined) {
    return {
      isStale: route.isStale,
      labels: route.labels,
      select: (request) => routeAfterLock(route, request),
    };
  }
  if (matchLabels.size + commonFields.storeIds.size === 0) return undefined;
  throw new TypeError('Cannot use "matchLabels" or "matchStores" with "leader": expected "replicaRead"');
}

// A stale read that encountered a lock is retried on the leader: a follower may not have applied the
// ResolveLock yet.
function routeAfterLock(route: ReadRoute | undefined, { isLockRetry }: RoutedRequest): ReadRoute | undefined {
  return isLockRetry && route?.isStale === true ? undefined : route;
}

function checkReplicaRead(value: unknown): ReplicaRead {
  if (typeof value !== "string") {
    throw new TypeError(
      `Cannot use ${describeType(value)} as "replicaRead": expected a string or a function`,
    );
  }
  const mode = REPLICA_READ_MODES.find((name) => name === value);
  if (mode !== undefined) return mode;
  const expected = REPLICA_READ_MODES.map((name) => `"${name}"`).join(", ");
  throw new RangeError(`Cannot use "${value}" as "replicaRead": expected one of ${expected}`);
}

function checkStores(name: string, ids: readonly bigint[]): ReadonlySet<bigint> {
  if (!Array.isArray(ids)) {
    throw new TypeError(`Cannot use ${describeType(ids)} as "${name}": expected an array`);
  }
  for (const id of ids) {
    if (typeof id !== "bigint") {
      throw new TypeError(`Cannot use ${describeType(id)} in "${name}": expected bigints`);
    }
  }
  return new Set(ids);
}

const REPLICA_READ_MODES = [
  "leader",
  "follower",
  "any",
  "mixed",
  "prefer-leader",
  "learner",
  "closest",
] as const satisfies readonly ReplicaRead[];
