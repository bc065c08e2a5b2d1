// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type {
  CallOptions,
  ClientOptions,
  Entry,
  ErrorKind,
  KeyInput,
  KeyRange,
  RangeInput,
  TikvError,
  Timestamp,
  Transport as Transport2,
  TransportFactory,
} from "./client.d.ts";
import type { Transport } from "@connectrpc/connect";
export {
  BoundsInput,
  CallOptions,
  KeyInput,
  KeyRange,
  Pd,
  PdCircuitBreakerOptions,
  PrefixInput,
  RangeInput,
  RegionId,
  StoreId,
  Timestamp,
} from "./client.d.ts";

export interface ApiKeyCodec {
  readonly apiVersion: ApiVersionName;
  readonly mode: KeyMode;
  readonly keyspaceId: number;
  encodeKey(key: Uint8Array): Uint8Array;
  decodeKey(encoded: Uint8Array): Uint8Array;
  encodeRange(range: KeyRange): KeyRange;
  decodeRange(encoded: KeyRange): KeyRange | undefined;
  encodeRegionKey(key: Uint8Array): Uint8Array;
  decodeRegionKey(encoded: Uint8Array): Uint8Array;
  encodeRegionRange(range: KeyRange): KeyRange;
  decodeRegionRange(encoded: KeyRange): KeyRange | undefined;
  decodeBucketKeys(encoded: readonly Uint8Array[]): Uint8Array[];
}
export type ApiVersion = ApiVersionName;
export type ApiVersionName = "v1" | "v1ttl" | "v2";
export type ControlTransport = Transport | ((address: string) => Transport);
export type KeyMode = "raw" | "txn";
export type PdBurst = number | "moderated" | "unlimited";
export interface PdClusterInfo {
  readonly serviceModes: readonly ("pd" | "api" | "unknown")[];
  readonly tsoUrls: readonly string[];
}
export declare class PdCompactedError extends TikvError<"server"> {
  readonly oldestRevision: bigint | undefined;
  constructor(message: string, oldestRevision: bigint | undefined, cause?: unknown);
}
export declare class PdConfig {
  private constructor();
  load(path: string, options?: PdConfigLoadOptions): Promise<{
    readonly items: readonly PdConfigItem[];
    readonly revision: bigint;
  }>;
  store(path: string, changes: readonly PdConfigChange[], options?: CallOptions): Promise<void>;
  watch(path: string, options?: PdConfigWatchOptions): AsyncIterable<PdConfigRevision>;
}
export interface PdConfigChange {
  readonly name: string;
  readonly value?: Uint8Array | undefined;
}
export interface PdConfigItem {
  readonly name: string;
  readonly value: Uint8Array;
}
export interface PdConfigLoadOptions extends CallOptions {
  readonly names?: readonly string[] | undefined;
}
export interface PdConfigRevision {
  readonly revision: bigint;
  readonly changes: readonly PdConfigChange[];
}
export interface PdConfigWatchOptions {
  readonly signal?: AbortSignal | undefined;
  readonly afterRevision?: bigint | undefined;
}
export type PdConnectionOptions = Pick<
  ClientOptions,
  | "timeoutMs"
  | "connectTimeoutMs"
  | "waitForPd"
  | "pdTimeoutMs"
  | "pdCircuitBreaker"
  | "tsoConcurrency"
  | "tsoBatchWaitMs"
  | "tsoFollowerProxy"
  | "parallelTimestampRequests"
  | "timestampsThroughFollowers"
  | "tls"
  | "addressMap"
  | "resolveAddress"
  | "keepAliveMs"
  | "keepAliveTimeoutMs"
  | "idleCloseMs"
  | "maxResponseBytes"
  | "observe"
  | "slowCallMs"
  | "logger"
  | "tracer"
  | "expectClusterId"
  | "environment"
>;
export interface PdConsumption {
  readonly readUnits: number;
  readonly writeUnits: number;
  readonly readBytes: number;
  readonly writeBytes: number;
  readonly cpuMs: number;
  readonly reads: number;
  readonly writes: number;
  readonly otherZoneBytes: number;
  readonly version2Units: number;
}
export type PdDynamicOptions = Pick<
  PdOptions,
  | "tsoBatchWaitMs"
  | "tsoConcurrency"
  | "tsoFollowerProxy"
  | "allowFollowers"
  | "parallelTimestampRequests"
  | "timestampsThroughFollowers"
>;
export declare class PdGc {
  private constructor();
  state(options?: CallOptions): Promise<PdGcState>;
  states(options?: CallOptions): Promise<PdGcStates>;
  setBarrier(barrier: PdGcBarrier, options?: PdGcBarrierOptions): Promise<PdGcBarrier>;
  deleteBarrier(name: string, options?: PdGcBarrierOptions): Promise<PdGcBarrier | undefined>;
  advanceTxnSafePoint(target: Timestamp, options?: CallOptions): Promise<PdSafePointAdvance>;
  advanceGcSafePoint(target: Timestamp, options?: CallOptions): Promise<Timestamp>;
}
export interface PdGcBarrier {
  readonly name: string;
  readonly ts: Timestamp;
  readonly ttlMs: number;
}
export interface PdGcBarrierOptions extends CallOptions {
  readonly isGlobal?: boolean | undefined;
}
export interface PdGcState {
  readonly keyspaceId: number | undefined;
  readonly txnSafePoint: Timestamp;
  readonly gcSafePoint: Timestamp;
  readonly barriers: readonly PdGcBarrier[];
  readonly expiredBarriers?: readonly PdGcBarrier[];
}
export interface PdGcStates {
  readonly states: readonly PdGcState[];
  readonly barriers: readonly PdGcBarrier[];
  readonly expiredBarriers?: readonly PdGcBarrier[];
}
export interface PdHotRegion {
  readonly regionId: bigint;
  readonly storeId: bigint;
  readonly bytesPerSecond: number;
  readonly keysPerSecond: number;
  readonly queriesPerSecond: number;
}
export declare class PdHttpError extends TikvError {
  readonly status: number;
  constructor(status: number, message: string, kind?: ErrorKind);
}
export interface PdHttpOptions extends CallOptions {
  readonly body?: unknown;
}
export interface PdKeyspace {
  readonly id: number;
  readonly name: string;
  readonly state: PdKeyspaceState;
  readonly createdAtSeconds: number;
  readonly stateChangedAtSeconds: number;
  readonly config: ReadonlyMap<string, string>;
  readonly hasOwnGc: boolean;
}
export type PdKeyspaceState = "enabled" | "disabled" | "archived" | "tombstone";
export declare class PdKeyspaces {
  private constructor();
  get(name: string, options?: CallOptions): Promise<PdKeyspace | undefined>;
  getById(id: number, options?: CallOptions): Promise<PdKeyspace | undefined>;
  getEnabled(name: string, options?: CallOptions): Promise<PdKeyspace>;
  list(options?: CallOptions): AsyncGenerator<PdKeyspace, void>;
  setState(id: number, state: PdKeyspaceState, options?: CallOptions): Promise<PdKeyspace>;
}
export interface PdLabelConstraint {
  readonly key: string;
  readonly op: "in" | "notIn" | "exists" | "notExists";
  readonly values?: readonly string[] | undefined;
}
export interface PdLabelRule {
  readonly id: string;
  readonly index?: number | undefined;
  readonly labels: ReadonlyMap<string, string>;
  readonly ranges: readonly KeyRange[];
}
export interface PdLabelRuleInput extends Omit<PdLabelRule, "labels" | "ranges"> {
  readonly labels: ReadonlyMap<string, string> | Readonly<Record<string, string>>;
  readonly ranges: readonly RangeInput[];
}
export declare class PdLabels {
  private constructor();
  list(options?: CallOptions): Promise<PdLabelRule[]>;
  set(rule: PdLabelRuleInput, options?: CallOptions): Promise<void>;
  delete(id: string, options?: CallOptions): Promise<boolean>;
}
export interface PdMember {
  readonly id: bigint;
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
  readonly isLeader: boolean;
  readonly version: string;
}
export interface PdOperator {
  readonly regionId: bigint;
  readonly description: string;
  readonly kind: string;
  readonly status: "success" | "timeout" | "cancel" | "replace" | "running";
}
export interface PdOptions extends PdConnectionOptions {
  readonly signal?: AbortSignal | undefined;
  readonly keys?: ApiKeyCodec | undefined;
  readonly allowFollowers?: boolean | undefined;
  readonly allowForwarding?: boolean | undefined;
  readonly controlTransport?: ControlTransport | undefined;
  readonly transport?: Transport2 | TransportFactory | undefined;
}
export interface PdPeer {
  readonly id: bigint;
  readonly storeId: bigint;
  readonly role: "voter" | "learner" | "incoming-voter" | "demoting-voter";
  readonly isWitness: boolean;
}
export declare class PdPlacement {
  private constructor();
  list(options?: CallOptions): Promise<PdPlacementRule[]>;
  set(rule: PdPlacementRuleInput, options?: CallOptions): Promise<void>;
  delete(group: string, id: string, options?: CallOptions): Promise<void>;
}
export interface PdPlacementRule {
  readonly group: string;
  readonly id: string;
  readonly index?: number | undefined;
  readonly override?: boolean | undefined;
  readonly range: KeyRange;
  readonly role: "voter" | "leader" | "follower" | "learner";
  readonly count: number;
  readonly constraints?: readonly PdLabelConstraint[] | undefined;
  readonly locationLabels?: readonly string[] | undefined;
}
export interface PdPlacementRuleInput extends Omit<PdPlacementRule, "range"> {
  readonly range: RangeInput;
}
export interface PdRegion {
  readonly id: bigint;
  readonly confVer: bigint;
  readonly version: bigint;
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  readonly peers: readonly PdPeer[];
  readonly leader?: PdPeer | undefined;
  readonly downPeers: readonly bigint[];
  readonly pendingPeers: readonly bigint[];
  readonly buckets?: {
    readonly version: bigint;
    readonly keys: readonly Uint8Array[];
  } | undefined;
}
export interface PdRegionOptions extends CallOptions {
  readonly members?: string | readonly string[] | undefined;
  readonly withBuckets?: boolean | undefined;
}
export interface PdRegionsOptions extends CallOptions {
  readonly pageSize?: number | undefined;
  readonly withBuckets?: boolean | undefined;
}
export interface PdResourceGroup {
  readonly name: string;
  readonly unitsPerSecond: number;
  readonly burst: PdBurst;
  readonly priority: number;
  readonly backgroundJobs: readonly string[];
  readonly consumption?: PdConsumption | undefined;
}
export interface PdResourceGroupOptions extends CallOptions {
  readonly consumption?: boolean | undefined;
}
export interface PdResourceGroupSettings {
  readonly unitsPerSecond: number;
  readonly burst?: PdBurst | undefined;
  readonly priority?: number | undefined;
  readonly backgroundJobs?: readonly string[] | undefined;
}
export declare class PdResourceGroups {
  private constructor();
  list(options?: PdResourceGroupOptions): Promise<PdResourceGroup[]>;
  get(name: string, options?: PdResourceGroupOptions): Promise<PdResourceGroup | undefined>;
  add(name: string, settings: PdResourceGroupSettings, options?: CallOptions): Promise<void>;
  change(name: string, settings: Partial<PdResourceGroupSettings>, options?: CallOptions): Promise<void>;
  delete(name: string, options?: CallOptions): Promise<boolean>;
  report(name: string, usage: Partial<PdConsumption>, options?: CallOptions): Promise<void>;
  unitVersion(options?: CallOptions): Promise<number>;
}
export interface PdSafePointAdvance {
  readonly before: Timestamp;
  readonly now: Timestamp;
  readonly blocker: string | undefined;
}
export interface PdScatter {
  readonly finishedPercentage: number;
  readonly failedRegionIds: readonly bigint[];
}
export interface PdScatterOptions extends CallOptions {
  readonly group?: string | undefined;
  readonly retryLimit?: number | undefined;
  readonly skipStoreLimit?: boolean | undefined;
}
export interface PdSplit {
  readonly finishedPercentage: number;
  readonly regionIds: readonly bigint[];
}
export interface PdSplitOptions extends CallOptions {
  readonly scatter?: boolean | undefined;
  readonly group?: string | undefined;
}
export declare class PdStorage {
  private constructor();
  get(key: KeyInput, options?: PdStorageGetOptions): Promise<Uint8Array | undefined>;
  list(range: RangeInput, options?: PdStorageListOptions): Promise<PdStorageEntries>;
  put(key: KeyInput, value: KeyInput, options?: PdStoragePutOptions): Promise<PdStorageWrite>;
  delete(key: KeyInput, options?: PdStorageWriteOptions): Promise<PdStorageWrite>;
  watch(range: RangeInput, options?: PdStorageWatchOptions): AsyncIterable<PdStorageRevision>;
}
export interface PdStorageChange {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  readonly previous?: Uint8Array | undefined;
}
export interface PdStorageEntries {
  readonly entries: readonly Entry[];
  readonly hasMore: boolean;
  readonly revision: bigint;
}
export interface PdStorageGetOptions extends CallOptions {
  readonly revision?: bigint | undefined;
}
export interface PdStorageListOptions extends PdStorageGetOptions {
  readonly limit?: number | undefined;
}
export interface PdStoragePutOptions extends PdStorageWriteOptions {
  readonly leaseId?: bigint | undefined;
}
export interface PdStorageRevision {
  readonly revision: bigint;
  readonly changes: readonly PdStorageChange[];
}
export interface PdStorageWatchOptions {
  readonly signal?: AbortSignal | undefined;
  readonly afterRevision?: bigint | undefined;
  readonly withPrevious?: boolean | undefined;
}
export interface PdStorageWrite {
  readonly revision: bigint;
  readonly previous?: Uint8Array | undefined;
}
export interface PdStorageWriteOptions extends CallOptions {
  readonly withPrevious?: boolean | undefined;
}
export interface PdStore {
  readonly id: bigint;
  readonly address: string;
  readonly state: "up" | "offline" | "tombstone";
  readonly labels: ReadonlyMap<string, string>;
  readonly version: string;
  readonly statusAddress: string;
  readonly peerAddress: string;
  readonly report?: PdStoreReport | undefined;
}
export interface PdStoreReport {
  readonly at: Date;
  readonly intervalMs: number;
  readonly capacityBytes: number;
  readonly availableBytes: number;
  readonly regions: number;
  readonly readBytes: number;
  readonly writtenBytes: number;
  readonly queries: number;
  readonly isBusy: boolean;
  readonly slowScore: number;
  readonly damagedRegionIds?: readonly bigint[];
  readonly isPaused?: true;
  readonly isStopping?: true;
}
export interface PdStoresOptions extends CallOptions {
  readonly includeRemoved?: boolean | undefined;
}
export declare function v1Codec(mode: KeyMode): ApiKeyCodec;
export declare function v1TtlCodec(): ApiKeyCodec;
export declare function v2Codec(mode: KeyMode, keyspaceId: number): ApiKeyCodec;
