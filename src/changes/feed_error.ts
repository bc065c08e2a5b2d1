// SPDX-License-Identifier: Apache-2.0
// Classifies the errors of a region subscription.

import type { Error as FeedError } from "../../gen/cdcpb_pb.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { SnapshotTooOldError, TikvError } from "../errors.ts";
import { CHANGE_FEEDS } from "../rpc/capabilities.ts";
import { GRPC } from "../rpc/grpc_status.ts";
import { describeRequirement } from "../rpc/server_version.ts";
import type { WireStatus } from "../rpc/transport.ts";
import type { Timestamp } from "../types.ts";

export type FeedFailure =
  /** NotLeader, with the new leader if the store reports it. */
  | {
    readonly kind: "not-leader";
    readonly cause: string;
    readonly leader: { readonly id: bigint; readonly storeId: bigint } | undefined;
  }
  /** The cached region is stale and must be reloaded. */
  | { readonly kind: "stale-region"; readonly cause: string }
  /** The client ended the subscription because it made no progress. */
  | { readonly kind: "timeout"; readonly cause: string }
  /** A transient failure: retry after a backoff. */
  | { readonly kind: "busy"; readonly cause: string; readonly waitMs: number }
  | { readonly kind: "fatal"; readonly error: TikvError };

/** Classifies a `cdcpb.Error`. */
export function classifyFeedError(error: FeedError): FeedFailure {
  if (error.notLeader !== undefined) {
    return { kind: "not-leader", cause: "NotLeader", leader: error.notLeader.leader };
  }
  if (error.clusterIdMismatch !== undefined) {
    const { current, request } = error.clusterIdMismatch;
    const message =
      `Cluster ID mismatch in the change feed: the store belongs to cluster ${current}, expected ${request}`;
    return { kind: "fatal", error: new TikvError("cluster-mismatch", message) };
  }
  if (error.compatibility !== undefined) {
    const { requiredVersion } = error.compatibility;
    const message =
      `The store has no change feed for this data mode: it requires version "${requiredVersion}"`;
    return { kind: "fatal", error: new TikvError("unsupported", message) };
  }
  // TiKV also reports internal errors as RegionNotFound.
  if (error.regionNotFound !== undefined) return { kind: "stale-region", cause: "RegionNotFound" };
  if (error.epochNotMatch !== undefined) return { kind: "stale-region", cause: "EpochNotMatch" };
  if (error.serverIsBusy !== undefined) {
    const { reason, backoffMs } = error.serverIsBusy;
    return { kind: "busy", cause: `ServerIsBusy (${reason})`, waitMs: Number(backoffMs) };
  }
  const cause = error.congested === undefined
    ? "the store rejected the subscription"
    : "the store's CDC memory quota is exhausted";
  return { kind: "busy", cause, waitMs: 0 };
}

export function classifyStatus({ code, message }: WireStatus, address: string): FeedFailure {
  if (code !== GRPC.UNIMPLEMENTED) {
    return {
      kind: "stale-region",
      cause: `the stream to ${address} ended with gRPC status ${code} (${message})`,
    };
  }
  const detail = `The store at ${address} does not implement EventFeedV2 ("${message}")`;
  return {
    kind: "fatal",
    error: new TikvError("unsupported", `${detail}: ${describeRequirement(CHANGE_FEEDS)}`),
  };
}

/** Creates the error for a reader whose position is older than the GC safe point. */
export function historyLostError(
  ts: Timestamp,
  { safePoint, cause }: { readonly safePoint: Timestamp; readonly cause?: unknown },
): SnapshotTooOldError {
  const detail = `garbage collection has passed it and is at ${safePoint}`;
  const message = `Cannot read changes since ${ts}: ${detail}, so some of them may be gone`;
  return new SnapshotTooOldError(message, { ts, safePoint, ...(cause === undefined ? {} : { cause }) });
}

/**
 * Whether a subscription can crash this TiKV version: a prewrite over a stale entry of the lock tracker fails an
 * assertion in `push_lock` (tikv/tikv#18498).
 */
export function hasCdcCrashBug(version: string): boolean {
  return /^v?(8\.5\.[0-3]|9\.0\.0-beta\.1)(?!\d)/.test(version);
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Keys that start with `r`, which TiKV's CDC treats as raw data in every API version (`sink_put`). */
export const RAW_KEYS: KeyRange = { start: Uint8Array.of(0x72), end: Uint8Array.of(0x73) };

/** A store sent a commit at or below a timestamp that the feed had already resolved. */
export class OutOfOrderError extends TikvError<"protocol"> {
  readonly commitTs: bigint;

  constructor({ regionId, commitTs, resolvedTs }: Record<"regionId" | "commitTs" | "resolvedTs", bigint>) {
    const message = `Out-of-order change: region ${regionId} sent a commit at ${commitTs} after resolving ` +
      `${resolvedTs}. The last cursor would skip it: restart from a new snapshot`;
    super("protocol", message, { context: { regionId } });
    this.commitTs = commitTs;
  }
}
