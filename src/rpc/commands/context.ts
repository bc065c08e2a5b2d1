// SPDX-License-Identifier: Apache-2.0
// Encodes `kvrpcpb.Context` in two concatenated parts: the fields that are fixed for a peer, which the caller
// caches, and those that vary per attempt.

import { EMPTY } from "../../bytes/concat.ts";
import { ProtoWriter } from "../../bytes/writer.ts";
import {
  LENGTH_DELIMITED,
  VARINT,
  writeBool,
  writeBytes,
  writePacked,
  writeString,
  writeUint32,
  writeUint64,
} from "./wire_fields.ts";

/** The values of `metapb.PeerRole`. */
export type PeerRoleName = "voter" | "learner" | "incoming-voter" | "demoting-voter";

export interface ContextPeer {
  readonly id: bigint;
  readonly storeId: bigint;
  readonly role: PeerRoleName;
  readonly isWitness?: boolean | undefined;
}

/** The context fields shared by all requests to one peer at one region epoch. */
export interface RegionContext {
  readonly regionId: bigint;
  readonly confVer: bigint;
  readonly version: bigint;
  readonly peer: ContextPeer;
  /** `kvrpcpb.APIVersion`: 0 is V1, 1 is V1 with TTL, 2 is V2. */
  readonly apiVersion: number;
  /** 0 is a valid keyspace ID, distinct from absent. */
  readonly keyspaceId?: number | undefined;
  readonly keyspaceName?: string | undefined;
  readonly clusterId?: bigint | undefined;
}

/** An outgoing request, as passed to a tagger. */
export interface TaggedRequest {
  /** Name of the RPC, such as `"KvGet"`. */
  readonly method: string;
  /** The body of the request. Treat it as read-only. */
  readonly request: unknown;
}

/** Returns the resource group tag of a request. */
export type ResourceTagger = (request: TaggedRequest) => Uint8Array | undefined;

export { HIGH_PRIORITY } from "../../async/operation/priority.ts";

/** The context fields that vary per request. An absent field has its default value. */
export interface ContextFields {
  /** `kvrpcpb.CommandPri`: 0 normal, 1 low, 2 high. */
  readonly priority?: number | undefined;
  /** `kvrpcpb.IsolationLevel`. */
  readonly isolationLevel?: number | undefined;
  readonly notFillCache?: boolean | undefined;
  readonly syncLog?: boolean | undefined;
  readonly replicaRead?: boolean | undefined;
  readonly resolvedLocks?: readonly bigint[] | undefined;
  readonly maxExecutionDurationMs?: number | undefined;
  readonly taskId?: bigint | undefined;
  readonly staleRead?: boolean | undefined;
  /** The tag, or a tagger that is called when the request is created; see `RegionSender.request()`. */
  readonly resourceGroupTag?: Uint8Array | ResourceTagger | undefined;
  /** `kvrpcpb.DiskFullOpt`. */
  readonly diskFullOpt?: number | undefined;
  /** Set on every attempt after the first. */
  readonly isRetryRequest?: boolean | undefined;
  readonly committedLocks?: readonly bigint[] | undefined;
  readonly requestSource?: string | undefined;
  readonly txnSource?: bigint | undefined;
  readonly busyThresholdMs?: number | undefined;
  readonly resourceGroup?: string | undefined;
  /** The resource group's priority, sent so that the store need not look it up. */
  readonly resourceGroupPriority?: number | undefined;
  /** The group's consumption on other stores, as an encoded `resource_manager.Consumption`. */
  readonly resourceGroupPenalty?: Uint8Array | undefined;
  /** `kvrpcpb.RequestOrigin`. */
  readonly requestOrigin?: number | undefined;
  readonly bucketsVersion?: bigint | undefined;
  /** Identifies the request's trace in TiKV's logs. */
  readonly traceId?: Uint8Array | undefined;
  /** Selects the trace events that TiKV logs for the request. */
  readonly traceControlFlags?: bigint | undefined;
}

/** Encodes the fixed part, which stays valid until the region's epoch or peer changes. */
export function encodeRegionContext(region: RegionContext): Uint8Array {
  const writer = new ProtoWriter(128);
  writeUint64(writer, 1 << 3 | VARINT, region.regionId);
  const epoch = writer.tag(2, LENGTH_DELIMITED).fork();
  writeUint64(writer, 1 << 3 | VARINT, region.confVer);
  writeUint64(writer, 2 << 3 | VARINT, region.version);
  writer.join(epoch);
  const peer = writer.tag(3, LENGTH_DELIMITED).fork();
  writeUint64(writer, 1 << 3 | VARINT, region.peer.id);
  writeUint64(writer, 2 << 3 | VARINT, region.peer.storeId);
  writeUint32(writer, 3 << 3 | VARINT, PEER_ROLES[region.peer.role]);
  writeBool(writer, 4 << 3 | VARINT, region.peer.isWitness);
  writer.join(peer);
  writeUint32(writer, 21 << 3 | VARINT, region.apiVersion);
  writeString(writer, 31 << 3 | LENGTH_DELIMITED, region.keyspaceName);
  if (region.keyspaceId !== undefined) writer.tag(32, VARINT).varint(region.keyspaceId);
  writeUint64(writer, 35 << 3 | VARINT, region.clusterId);
  return writer.finish();
}

/** Encodes the per-request part, deterministically. */
export function encodeFields(fields: ContextFields): Uint8Array {
  const writer = SCRATCH;
  writer.reset();
  writeUint32(writer, 6 << 3 | VARINT, fields.priority);
  writeUint32(writer, 7 << 3 | VARINT, fields.isolationLevel);
  writeBool(writer, 8 << 3 | VARINT, fields.notFillCache);
  writeBool(writer, 9 << 3 | VARINT, fields.syncLog);
  writeBool(writer, 12 << 3 | VARINT, fields.replicaRead);
  writePacked(writer, 13 << 3 | LENGTH_DELIMITED, fields.resolvedLocks);
  writeUint32(writer, 14 << 3 | VARINT, fields.maxExecutionDurationMs);
  writeUint64(writer, 16 << 3 | VARINT, fields.taskId);
  writeBool(writer, 17 << 3 | VARINT, fields.staleRead);
  const { resourceGroupTag: tag } = fields;
  if (typeof tag !== "function") writeBytes(writer, 18 << 3 | LENGTH_DELIMITED, tag);
  writeUint32(writer, 19 << 3 | VARINT, fields.diskFullOpt);
  writeBool(writer, 20 << 3 | VARINT, fields.isRetryRequest);
  writePacked(writer, 22 << 3 | LENGTH_DELIMITED, fields.committedLocks);
  writeString(writer, 24 << 3 | LENGTH_DELIMITED, fields.requestSource);
  writeUint64(writer, 25 << 3 | VARINT, fields.txnSource);
  writeUint32(writer, 27 << 3 | VARINT, fields.busyThresholdMs);
  writeResourceGroup(writer, fields);
  writeUint32(writer, 29 << 3 | VARINT, fields.requestOrigin);
  writeUint64(writer, 33 << 3 | VARINT, fields.bucketsVersion);
  writeBytes(writer, 36 << 3 | LENGTH_DELIMITED, fields.traceId);
  writeUint64(writer, 37 << 3 | VARINT, fields.traceControlFlags);
  return writer.length === 0 ? EMPTY : writer.finish();
}

function writeResourceGroup(writer: ProtoWriter, fields: ContextFields): void {
  const { resourceGroup: name, resourceGroupPriority, resourceGroupPenalty } = fields;
  if (name === undefined) return;
  const mark = writer.tag(28, LENGTH_DELIMITED).fork();
  writeString(writer, 1 << 3 | LENGTH_DELIMITED, name);
  writeBytes(writer, 2 << 3 | LENGTH_DELIMITED, resourceGroupPenalty);
  writeUint32(writer, 3 << 3 | VARINT, resourceGroupPriority);
  writer.join(mark);
}

// Scratch buffer, reset on every call, so it is safe to share between clients.
const SCRATCH = new ProtoWriter(4 * 1024);

const PEER_ROLES: Readonly<Record<PeerRoleName, number>> = {
  "voter": 0,
  "learner": 1,
  "incoming-voter": 2,
  "demoting-voter": 3,
};
