// SPDX-License-Identifier: Apache-2.0
// The region error table: the only place that maps an `errorpb.Error` to a cache update, backoff and retry.

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { BackoffName } from "../../async/operation/backoff.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import type { InvalidReason } from "../cache/region.ts";

/** Region errors, subdivided where the same error needs different handling. */
export type RegionErrorName =
  | "undeterminedWrite"
  | "undeterminedRead"
  | "notLeaderHinted"
  | "notLeaderHintUnreachable"
  | "notLeaderHintUnknown"
  | "notLeader"
  | "diskFull"
  | "recoveryInProgress"
  | "isWitness"
  | "flashbackOnReplica"
  | "flashbackInProgress"
  | "flashbackNotPrepared"
  | "regionNotFoundOnReplica"
  | "regionNotFound"
  | "keyNotInRegion"
  | "epochNotMatchEmpty"
  | "epochNotMatchBehind"
  | "epochNotMatch"
  | "bucketVersionNotMatch"
  | "serverIsBusyDeadline"
  | "serverIsBusyForRead"
  | "serverIsBusyEstimated"
  | "serverIsBusy"
  | "staleCommand"
  | "storeNotMatch"
  | "raftEntryTooLarge"
  | "maxTimestampNotSynced"
  | "regionNotInitialized"
  | "readIndexNotReady"
  | "proposalInMergingMode"
  | "dataIsNotReady"
  | "deadlineExceeded"
  | "mismatchPeerId"
  | "invalidMaxTsUpdate"
  | "timestampMissing"
  | "unknown";

/** The request state that classification needs in addition to the error. */
export interface RegionErrorContext {
  readonly isWrite: boolean;
  /** A transactional read, which may fall back to a follower after a timeout. */
  readonly hasReadTimeout: boolean;
  /** The request went to a replica other than the cached leader. */
  readonly isFollower: boolean;
  /** The request set `busy_threshold_ms`. */
  readonly hasBusyThreshold: boolean;
  /** No attempt has gone to the leader yet. */
  readonly isLeaderUntried: boolean;
  /** The state of the leader hint in NotLeader. */
  readonly hint: "none" | "usable" | "unreachable" | "unknown";
  /** How the regions in EpochNotMatch compare with the cached one. */
  readonly epochs: "none" | "behind" | "newer";
}

/** An update to the caches or the selector, other than invalidating the region. */
export type RegionErrorEffect =
  | "none"
  /** Skips the replica for the rest of this request. */
  | "flag-not-leader"
  /** Like `flag-not-leader`, and switches to the hinted leader. */
  | "switch-leader"
  /** Tries the leader although the region is invalidated. */
  | "leader-once"
  /** Stops replica reads for this request. */
  | "leader-mode"
  /** Caches the regions in the error. */
  | "adopt-regions"
  | "adopt-buckets"
  /** Records the store's estimated wait. */
  | "record-load"
  /** Like `record-load`, and also makes this request prefer other replicas. */
  | "flag-busy"
  /**
   * Marks the store slow. On the second occurrence, flags the leader as possibly partitioned from its Raft
   * group.
   */
  | "count-busy"
  /** Looks for another leader on the second occurrence, and fails the request after a few more. */
  | "count-flashback"
  /** Closes the connections to the address and reloads the store from PD. */
  | "forget-address"
  /** The replica's safe timestamp is too old for the stale read; a retry on it must use ReadIndex. */
  | "flag-behind"
  /** Skips the replica, which timed out. A follower may serve the read. */
  | "flag-deadline"
  | "warn";

export interface RegionErrorRule {
  readonly is: (error: RegionError, context: RegionErrorContext) => boolean;
  readonly effect: RegionErrorEffect;
  /** Invalidates the cached region with this reason. */
  readonly invalidates?: InvalidReason;
  /** The backoff before the next attempt. */
  readonly backoff?: BackoffName;
  /** Defers the backoff until this replica is retried, so that another can be tried immediately. */
  readonly defers?: true;
  /**
   * `same` retries this replica, `next-replica` consults the selector, `relocate` looks up the region again,
   * and `fatal` fails the request.
   */
  readonly next: "same" | "next-replica" | "relocate" | "fatal";
  /**
   * TiKV also returns this error for writes that it has proposed to Raft, which may have been committed
   * (`find_proposal` and `ready_to_destroy` in raftstore's `peer.rs`; `apply.rs`). By then the write is
   * either applied or dropped, but the client cannot tell which. `late` means that the write can have been
   * committed only if the error arrives after an election timeout; usually it was never proposed.
   */
  readonly commitRisk?: "always" | "late";
  /** The error carries the current regions, so the lookup needs no backoff. */
  readonly hasRegions?: true;
  /** The error kind if the request fails with this error. */
  readonly kind: ErrorKind;
}

/** Returns the name of the `errorpb.Error` field that is set, or `name` if there is only a message. */
export function errorFieldName(error: RegionError, name: RegionErrorName): string {
  for (const [field, value] of Object.entries(error)) {
    if (typeof value === "object" && value !== null && !field.startsWith("$")) return field;
  }
  return name;
}

/** Returns whether the error was caused by this flashback region error. */
export function isRegionError(
  error: unknown,
  reason: "FlashbackInProgress" | "FlashbackNotPrepared",
): boolean {
  if (!TikvError.is(error) || typeof error.cause !== "object" || error.cause === null) return false;
  return (error.cause as Partial<RegionError>)[reason] !== undefined;
}

/** Returns the flashback's start timestamp if the error was caused by FlashbackInProgress. */
export function flashbackStartOf(error: unknown): bigint | undefined {
  if (!TikvError.is(error)) return undefined;
  return (error.cause as Partial<RegionError> | undefined)?.FlashbackInProgress?.flashbackStartTs;
}

/** Returns the first row of `REGION_ERRORS` that matches. */
export function classify(error: RegionError, context: RegionErrorContext): RegionErrorName {
  for (const name of RULE_NAMES) if (REGION_ERRORS[name].is(error, context)) return name;
  return "unknown";
}

/**
 * The rules, in matching order. They follow client-go's `onRegionError` (`internal/locate/region_request.go`
 * at b75f6efa), except where noted.
 */
export const REGION_ERRORS = {
  undeterminedWrite: {
    is: (e, ctx) => e.undeterminedResult !== undefined && ctx.isWrite,
    effect: "none",
    next: "fatal",
    kind: "undetermined",
  },
  undeterminedRead: {
    is: (e) => e.undeterminedResult !== undefined,
    effect: "none",
    next: "relocate",
    kind: "region-unavailable",
  },
  notLeaderHinted: {
    is: (e, ctx) => e.notLeader !== undefined && ctx.hint === "usable",
    effect: "switch-leader",
    next: "next-replica",
    kind: "region-unavailable",
  },
  // A hibernated Raft group elects a new leader only after a follower receives a request, so try a follower.
  notLeaderHintUnreachable: {
    is: (e, ctx) => e.notLeader !== undefined && ctx.hint === "unreachable",
    effect: "flag-not-leader",
    next: "next-replica",
    kind: "region-unavailable",
  },
  notLeaderHintUnknown: {
    is: (e, ctx) => e.notLeader !== undefined && ctx.hint === "unknown",
    effect: "flag-not-leader",
    invalidates: "store-not-found",
    next: "relocate",
    kind: "region-unavailable",
  },
  notLeader: {
    is: (e) => e.notLeader !== undefined,
    effect: "flag-not-leader",
    backoff: "regionScheduling",
    next: "next-replica",
    kind: "region-unavailable",
  },
  // When its backoff is exhausted, client-go returns the region error to its caller; here the request fails.
  diskFull: {
    is: (e) => e.diskFull !== undefined,
    effect: "none",
    backoff: "tikvDiskFull",
    next: "same",
    kind: "server-busy",
  },
  recoveryInProgress: {
    is: (e) => e.RecoveryInProgress !== undefined,
    effect: "none",
    invalidates: "other",
    backoff: "regionRecoveryInProgress",
    next: "relocate",
    kind: "region-unavailable",
  },
  isWitness: {
    is: (e) => e.isWitness !== undefined,
    effect: "none",
    invalidates: "other",
    backoff: "isWitness",
    next: "relocate",
    kind: "region-unavailable",
  },
  // TiKV checks the flashback state before leadership (`validate_request` in raftstore's `worker/read.rs`). A
  // lagging follower can therefore return FlashbackInProgress after the flashback has finished, even where it
  // would otherwise return NotLeader.
  flashbackOnReplica: {
    is: (e, ctx) => e.FlashbackInProgress !== undefined && ctx.isFollower,
    effect: "leader-mode",
    next: "next-replica",
    kind: "region-unavailable",
  },
  // client-go fails at once; see `flashback.ts`.
  flashbackInProgress: {
    is: (e) => e.FlashbackInProgress !== undefined,
    effect: "count-flashback",
    backoff: "regionRecoveryInProgress",
    next: "next-replica",
    kind: "region-unavailable",
  },
  flashbackNotPrepared: {
    is: (e) => e.FlashbackNotPrepared !== undefined,
    effect: "none",
    next: "fatal",
    kind: "server",
  },
  regionNotFoundOnReplica: {
    is: (e, ctx) => e.regionNotFound !== undefined && ctx.isLeaderUntried,
    effect: "leader-once",
    invalidates: "region-not-found",
    commitRisk: "late",
    next: "next-replica",
    kind: "region-unavailable",
  },
  regionNotFound: {
    is: (e) => e.regionNotFound !== undefined,
    effect: "none",
    invalidates: "region-not-found",
    commitRisk: "late",
    next: "relocate",
    kind: "region-unavailable",
  },
  keyNotInRegion: {
    is: (e) => e.keyNotInRegion !== undefined,
    effect: "warn",
    invalidates: "other",
    next: "relocate",
    kind: "region-unavailable",
  },
  epochNotMatchEmpty: {
    is: (e, ctx) => e.epochNotMatch !== undefined && ctx.epochs === "none",
    effect: "none",
    invalidates: "epoch-not-match",
    next: "relocate",
    kind: "region-unavailable",
  },
  epochNotMatchBehind: {
    is: (e, ctx) => e.epochNotMatch !== undefined && ctx.epochs === "behind",
    effect: "none",
    backoff: "regionMiss",
    next: "same",
    kind: "region-unavailable",
  },
  epochNotMatch: {
    is: (e) => e.epochNotMatch !== undefined,
    effect: "adopt-regions",
    next: "relocate",
    hasRegions: true,
    kind: "region-unavailable",
  },
  bucketVersionNotMatch: {
    is: (e) => e.bucketVersionNotMatch !== undefined,
    effect: "adopt-buckets",
    next: "relocate",
    kind: "region-unavailable",
  },
  serverIsBusyDeadline: {
    is: (e, ctx) =>
      e.serverIsBusy !== undefined && ctx.hasReadTimeout && includes(e.serverIsBusy.reason, MESSAGES.busy),
    effect: "flag-deadline",
    next: "next-replica",
    kind: "server-busy",
  },
  // The read's own busy threshold caused the rejection, so retry without backoff, on another replica or
  // without the threshold. client-go backs off for 2 s.
  serverIsBusyForRead: {
    is: (e, ctx) =>
      e.serverIsBusy !== undefined && e.serverIsBusy.estimatedWaitMs > 0 && ctx.hasBusyThreshold,
    effect: "flag-busy",
    next: "next-replica",
    kind: "server-busy",
  },
  serverIsBusyEstimated: {
    is: (e) => e.serverIsBusy !== undefined && e.serverIsBusy.estimatedWaitMs > 0,
    effect: "record-load",
    backoff: "tikvServerBusy",
    defers: true,
    next: "next-replica",
    kind: "server-busy",
  },
  serverIsBusy: {
    is: (e) => e.serverIsBusy !== undefined,
    effect: "count-busy",
    backoff: "tikvServerBusy",
    defers: true,
    next: "next-replica",
    kind: "server-busy",
  },
  // client-go retries the same leader up to ten times without backoff.
  staleCommand: {
    is: (e) => e.staleCommand !== undefined,
    effect: "none",
    backoff: "staleCommand",
    commitRisk: "always",
    next: "next-replica",
    kind: "region-unavailable",
  },
  storeNotMatch: {
    is: (e) => e.storeNotMatch !== undefined,
    effect: "forget-address",
    invalidates: "store-not-found",
    next: "relocate",
    kind: "region-unavailable",
  },
  raftEntryTooLarge: {
    is: (e) => e.raftEntryTooLarge !== undefined,
    effect: "none",
    next: "fatal",
    kind: "too-large",
  },
  maxTimestampNotSynced: {
    is: (e) => e.maxTimestampNotSynced !== undefined,
    effect: "none",
    backoff: "maxTsNotSynced",
    next: "same",
    kind: "region-unavailable",
  },
  regionNotInitialized: {
    is: (e) => e.regionNotInitialized !== undefined,
    effect: "none",
    backoff: "regionNotInitialized",
    next: "same",
    kind: "region-unavailable",
  },
  readIndexNotReady: {
    is: (e) => e.readIndexNotReady !== undefined,
    effect: "none",
    backoff: "regionScheduling",
    next: "same",
    kind: "region-unavailable",
  },
  proposalInMergingMode: {
    is: (e) => e.proposalInMergingMode !== undefined,
    effect: "none",
    backoff: "regionScheduling",
    next: "same",
    kind: "region-unavailable",
  },
  dataIsNotReady: {
    is: (e) => e.dataIsNotReady !== undefined,
    effect: "flag-behind",
    next: "next-replica",
    kind: "region-unavailable",
  },
  deadlineExceeded: {
    is: (e, ctx) => ctx.hasReadTimeout && includes(e.message, MESSAGES.deadline),
    effect: "flag-deadline",
    next: "next-replica",
    kind: "timeout",
  },
  mismatchPeerId: {
    is: (e) => e.mismatchPeerId !== undefined,
    effect: "none",
    invalidates: "other",
    next: "relocate",
    kind: "region-unavailable",
  },
  invalidMaxTsUpdate: {
    is: (e) => includes(e.message, MESSAGES.maxTs),
    effect: "none",
    next: "fatal",
    kind: "server",
  },
  timestampMissing: {
    is: (e) => includes(e.message, MESSAGES.noTs),
    effect: "none",
    backoff: "pdRPC",
    next: "same",
    kind: "connection",
  },
  unknown: {
    is: () => true,
    effect: "none",
    next: "next-replica",
    kind: "region-unavailable",
  },
} satisfies Record<RegionErrorName, RegionErrorRule> as Readonly<Record<RegionErrorName, RegionErrorRule>>;

/**
 * Messages of errors that have no `errorpb` field; see client-go's `isDeadlineExceeded` and
 * `isInvalidMaxTsUpdate`. Unlike this client, client-go does not retry the `noTs` error.
 */
const MESSAGES = {
  busy: "deadline is exceeded",
  deadline: "Deadline is exceeded",
  maxTs: "invalid max_ts update",
  noTs: "Fail to get ts",
};

function includes(text: string, substring: string): boolean {
  return text.includes(substring);
}

const RULE_NAMES = Object.keys(REGION_ERRORS) as RegionErrorName[];
