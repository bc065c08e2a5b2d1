// SPDX-License-Identifier: Apache-2.0
// Builds the `kvrpcpb.Context` of an attempt, and caches its encoding for each peer.

import { RequestOrigin } from "../../gen/kvrpcpb_pb.ts";
import { concatBytes } from "../bytes/concat.ts";
import type { RequestTraceFields } from "../observe/request_trace.ts";
import { type ContextFields, encodeFields, encodeRegionContext } from "../rpc/commands/context.ts";
import type { PeerContext, ReadType, Region, RegionPeer } from "./cache/region.ts";
import type { RegionRequest, SenderOptions } from "./request.ts";

// Prefixes `request_source` with the read type. TiKV uses the prefix as a metric label, and the original
// source to apply limits.
export function buildContextFields<I, O>(
  request: RegionRequest<I, O>,
  role: "leader" | "follower",
  kind: ReadType,
): ContextFields | undefined {
  const { penalty, command, options: { context } } = request;
  const baseFields = command.origin === "tidb"
    ? { requestOrigin: RequestOrigin.RequestOriginTiDB, ...context }
    : context;
  const fields = penalty === undefined ? baseFields : { ...baseFields, resourceGroupPenalty: penalty };
  const source = fields?.requestSource;
  if (source === undefined || source === "") return fields;
  const readType = kind === "stale" ? `stale_${role}` : role;
  if (!request.isRetry) request.firstReadType = readType;
  const sourcePrefix = request.isRetry ? `retry_${request.firstReadType ?? readType}_${role}` : readType;
  return { ...fields, requestSource: `${sourcePrefix}_${source}` };
}

export function withTrace(
  fields: ContextFields | undefined,
  trace: RequestTraceFields | undefined,
): ContextFields | undefined {
  return trace === undefined ? fields : { ...fields, ...trace };
}

interface ContextInput {
  readonly region: Region;
  readonly peer: RegionPeer;
  readonly fields: ContextFields | undefined;
  readonly maxExecutionMs: number;
  readonly isRetry: boolean;
  readonly kind: ReadType;
  readonly busyThresholdMs: number;
  readonly isCacheable: boolean;
}

export function encodeContext(options: SenderOptions, input: ContextInput): Uint8Array {
  const { region, peer, fields, maxExecutionMs, isRetry, kind, busyThresholdMs, isCacheable } = input;
  const bucketsVersion = region.buckets?.version;
  const cached = cachedContextOf(region, peer);
  const fixed = cached?.fixed ?? encodeRegionContext({
    regionId: region.id,
    confVer: region.confVer,
    version: region.version,
    peer: { ...peer, id: region.peerIdAt(region.indexOfPeer(peer)) },
    clusterId: options.clusterId,
    ...options.api.context,
  });
  const variableFields = encodeFields({
    ...fields,
    maxExecutionDurationMs: Number.isFinite(maxExecutionMs) ? Math.ceil(maxExecutionMs) : 0,
    isRetryRequest: isRetry,
    bucketsVersion,
    replicaRead: kind === "replica",
    staleRead: kind === "stale",
    busyThresholdMs,
  });
  const encoded = concatBytes(fixed, variableFields);
  if (cached === undefined || (isCacheable && maxExecutionMs === options.settings.attemptTimeoutMs)) {
    const firstAttempt = isCacheable ? encoded : fixed;
    const context: PeerContext = {
      store: peer.store,
      fixed,
      firstAttempt,
      kind,
      maxExecutionMs: isCacheable ? maxExecutionMs : -1,
      bucketsVersion,
    };
    options.regions.keepContext(region, context);
  }
  return encoded;
}

export function cachedContextOf({ recent }: Region, { store }: RegionPeer): PeerContext | undefined {
  if (recent === undefined) return undefined;
  for (const context of recent.contexts) if (context.store === store) return context;
  return undefined;
}
