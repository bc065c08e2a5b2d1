// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { ErrorSchema } from "../../../gen/errorpb_pb.ts";
import type { KeyspaceState } from "../../../gen/keyspacepb_pb.ts";
import type { ApiVersionInput, Clock, Environment, KeyInput, Random, Transport } from "./client.d.ts";
import type { Listener, ReplicationLag, Service } from "./internal.d.ts";
import type { MessageInitShape } from "@bufbuild/protobuf";
export { ApiVersionInput, KeyInput } from "./client.d.ts";
export { ManualClock, SeededRandom } from "./testing.d.ts";

export type ApiVersion = ApiVersionName;
export type ApiVersionName = "v1" | "v1ttl" | "v2";
export declare class CallCounts {
  add(method: string, node: string): void;
  get(method: string, node?: string): number;
  clear(): void;
}
export interface Capacity {
  readonly serviceMs: number | ((request: FaultTarget) => number);
  readonly concurrency?: number | undefined;
}
export interface ClusterLimits {
  readonly maxKeyBytes: number;
  readonly maxEntryBytes: number;
}
export type ClusterMode = "raw" | "txn";
export type CrashAction = "stop" | "restart" | "reject" | "refuse";
export interface ElectionOptions {
  readonly electionMs?: number | undefined;
}
export type FaultEffect = {
  readonly type: "delay";
  readonly ms: number;
} | {
  readonly type: "region-error";
  readonly error: RegionErrorInit | ((target: FaultTarget) => RegionErrorInit);
  readonly isExecuted?: boolean | undefined;
} | {
  readonly type: "request-error";
  readonly message: string;
  readonly isExecuted?: boolean | undefined;
} | {
  readonly type: "pd-error";
  readonly code: number;
  readonly message: string;
} | {
  readonly type: "status";
  readonly code: number;
  readonly message: string;
  readonly isExecuted: boolean;
} | {
  readonly type: "drop-request";
} | {
  readonly type: "drop-reply";
} | {
  readonly type: "fail-inside";
  readonly isExecuted: boolean;
} | {
  readonly type: "cut";
  readonly isExecuted: boolean;
} | {
  readonly type: "duplicate";
} | {
  readonly type: "corrupt";
} | {
  readonly type: "pad";
  readonly bytes: number;
} | {
  readonly type: "unknown-id";
};
export interface FaultExecution {
  readonly isExecuted?: boolean | undefined;
}
export interface FaultMatch {
  readonly method?: string | readonly string[] | undefined;
  readonly storeId?: bigint | undefined;
  readonly member?: string | undefined;
  readonly regionId?: bigint | undefined;
  readonly key?: KeyInput | undefined;
  readonly skip?: number | undefined;
  readonly times?: number | undefined;
  readonly probability?: number | undefined;
}
export interface FaultPlan {
  readonly delayMs: number;
  readonly effect: FaultEffect | undefined;
}
export interface FaultRule extends Disposable {
  readonly hits: number;
  readonly isActive: boolean;
  remove(): void;
}
export interface FaultTarget {
  readonly method: string;
  readonly storeId: bigint | undefined;
  readonly member: string | undefined;
  readonly regionId: bigint | undefined;
  readonly keys: readonly Uint8Array[];
}
export declare class Faults {
  constructor(random: Random);
  add(match: FaultMatch, effect: FaultEffect): FaultRule;
  clear(): void;
  plan(target: () => FaultTarget): FaultPlan | undefined;
}
export interface FeedFaults {
  readonly scanMs?: number | undefined;
  readonly repeats?: number | undefined;
  readonly fallbacks?: number | undefined;
  readonly freezes?: number | undefined;
  readonly congestions?: number | undefined;
  readonly busy?: number | undefined;
}
export type FeedTrouble = FeedFaults;
export interface KeyOptions {
  readonly isEncoded?: boolean | undefined;
  readonly keyspace?: string | undefined;
}
export interface Keyspace {
  readonly id: number;
  readonly name: string;
  readonly state: KeyspaceState;
  readonly createdAt: bigint;
  readonly stateChangedAt: bigint;
  readonly config: Readonly<Record<string, string>>;
}
export interface KeyspaceGroup {
  readonly id: number;
  readonly keyspaces: ReadonlySet<number>;
  readonly members: readonly string[];
  readonly primary: string | undefined;
  readonly isMerging: boolean;
}
export type LinkState = "up" | "refusing" | "silent";
export type MaxTsAction = "panic" | "error" | "log";
export interface MemberState {
  readonly id: bigint;
  readonly name: string;
  url: string;
  address: string;
  isRunning: boolean;
}
export interface MemoryLink {
  readonly address: string;
  readonly direction: "request" | "reply";
}
export declare class MemoryNetwork {
  constructor(environment: Environment, options?: MemoryNetworkOptions);
  listen(address: string, service: Service): Listener;
  transport(): Transport;
  cut(address: string): void;
  setLink(address: string, state: LinkState): void;
  isolate(address: string): void;
  openCalls(address: string): number;
}
export interface MemoryNetworkOptions {
  readonly latencyMs?: ((link: MemoryLink) => number) | undefined;
  readonly copiesMessages?: boolean | undefined;
  readonly windowMessages?: number | undefined;
}
export interface Peer {
  readonly id: bigint;
  readonly storeId: bigint;
  readonly role: PeerRole;
}
export type PeerRole = "voter" | "learner";
export declare class Playground implements AsyncDisposable {
  readonly services: ServiceControl;
  private constructor();
  static start(options?: PlaygroundOptions): Promise<Playground>;
  get network(): MemoryNetwork;
  get pdAddresses(): readonly string[];
  get clusterId(): bigint;
  get apiVersion(): ApiVersionName;
  get faults(): Faults;
  get crashes(): readonly StoreCrash[];
  get calls(): CallCounts;
  connectOptions(): PlaygroundConnectOptions;
  regions(): readonly Region[];
  regionOf(key: KeyInput, options?: KeyOptions): Region;
  stores(): readonly Readonly<StoreState>[];
  members(): readonly Readonly<MemberState>[];
  get pdLeader(): string | undefined;
  encodeKey(key: KeyInput, options?: KeyOptions): Uint8Array;
  split(key: KeyInput, options?: KeyOptions): Promise<void>;
  merge(key: KeyInput, options?: KeyOptions): Promise<void>;
  transferLeader(region: KeyInput | bigint, storeId?: bigint, options?: KeyOptions): Promise<void>;
  moveLeader(region: KeyInput | bigint, storeId?: bigint, options?: KeyOptions): Promise<void>;
  dropLeader(region: KeyInput | bigint, options?: KeyOptions): Promise<void>;
  addPeer(region: KeyInput | bigint, storeId: bigint, role?: PeerRole): Promise<void>;
  removePeer(region: KeyInput | bigint, storeId: bigint): Promise<void>;
  splitBuckets(region: KeyInput | bigint, keys: readonly KeyInput[], options?: KeyOptions): Promise<void>;
  cutBuckets(region: KeyInput | bigint, keys: readonly KeyInput[], options?: KeyOptions): Promise<void>;
  freezePdRegions(isFrozen: boolean): void;
  stopStore(id: bigint, options?: {
    readonly electsLeaders?: boolean;
    readonly isReportedDown?: boolean;
  }): Promise<void>;
  startStore(id: bigint): Promise<void>;
  readdressStore(id: bigint): Promise<void>;
  addStore(options?: {
    readonly isEmpty?: boolean;
    readonly labels?: Readonly<Record<string, string>>;
  }): Promise<bigint>;
  retireStore(id: bigint): void;
  removeStore(id: bigint): Promise<void>;
  disconnectStore(id: bigint): void;
  cutStore(id: bigint): void;
  fillDisk(id: bigint, isFull?: boolean): void;
  losePessimisticLocks(region: KeyInput | bigint, options?: KeyOptions): void;
  setFeedFaults(faults: FeedFaults): void;
  troubleFeeds(faults: FeedFaults): void;
  setSlowScore(id: bigint, score: number): void;
  setBusy(id: bigint, estimatedWaitMs: number): void;
  setStoreCapacity(id: bigint, capacity: Capacity | undefined): void;
  setPdCapacity(capacity: Capacity | undefined): void;
  lagStore(id: bigint, ms: number): void;
  setStoreVersion(id: bigint, version: string): void;
  labelStore(id: bigint, labels: Readonly<Record<string, string>>): void;
  transferPdLeader(name?: string, options?: {
    readonly electionMs?: number;
  }): Promise<void>;
  movePdLeader(name?: string, options?: {
    readonly electionMs?: number;
  }): Promise<void>;
  stopPd(name: string): Promise<void>;
  startPd(name: string): Promise<void>;
  disconnectPd(name: string): void;
  cutPd(name: string): void;
  compactPdStorage(): void;
  stallTso(ms: number): void;
  jumpTso(ms: number): void;
  createKeyspace(name: string, options?: {
    readonly id?: number;
    readonly config?: Readonly<Record<string, string>>;
  }): Keyspace;
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}
export interface PlaygroundConnectOptions {
  readonly pd: readonly string[];
  readonly transport: Transport;
  readonly environment: Environment;
  readonly apiVersion: ApiVersionName;
  readonly mode: ClusterMode | undefined;
}
export interface PlaygroundOptions {
  readonly dataDir?: string | undefined;
  readonly onStorageError?: ((error: Error) => void) | undefined;
  readonly stores?: number | undefined;
  readonly replicas?: number | undefined;
  readonly pdMembers?: 1 | 3 | undefined;
  readonly services?: PlaygroundServices | undefined;
  readonly apiVersion?: ApiVersionInput | undefined;
  readonly dataMode?: ClusterMode | undefined;
  readonly mode?: ClusterMode | undefined;
  readonly keyspaces?: readonly string[] | undefined;
  readonly splitKeys?: readonly KeyInput[] | undefined;
  readonly scatterRegions?: boolean | undefined;
  readonly spreadsRegions?: boolean | undefined;
  readonly environment?: Environment | undefined;
  readonly clock?: Clock | undefined;
  readonly seed?: number | undefined;
  readonly network?: MemoryNetwork | undefined;
  readonly ports?: PlaygroundPorts | undefined;
  readonly limits?: Partial<ClusterLimits> | undefined;
  readonly storeCapacity?: Capacity | undefined;
  readonly pdCapacity?: Capacity | undefined;
  readonly tsoStepMs?: number | undefined;
  readonly clusterId?: bigint | undefined;
  readonly crashAction?: CrashAction | undefined;
  readonly onCrash?: ((crash: StoreCrash) => void) | undefined;
  readonly maxTsAction?: MaxTsAction | undefined;
  readonly feedIntervalMs?: number | undefined;
  readonly version?: PlaygroundVersion | undefined;
  readonly storeVersion?: string | undefined;
  readonly pdLagMs?: number | undefined;
}
export interface PlaygroundPorts {
  readonly pdPort?: number | undefined;
  readonly storePort?: number | undefined;
  readonly host?: string | undefined;
  readonly advertiseHost?: string | undefined;
  readonly tls?: PlaygroundTls | undefined;
}
export interface PlaygroundServices {
  readonly tso?: number | undefined;
  readonly resourceManagers?: number | undefined;
  readonly routers?: number | undefined;
}
export interface PlaygroundTls {
  readonly cert: string | Uint8Array;
  readonly key: string | Uint8Array;
  readonly ca?: string | Uint8Array | undefined;
}
export type PlaygroundVersion = "8.5" | "latest";
export interface Region {
  readonly id: bigint;
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  readonly confVer: bigint;
  readonly version: bigint;
  readonly peers: readonly Peer[];
  readonly leader: Peer | undefined;
  readonly reportedLeader: Peer | undefined;
  readonly term: bigint;
}
export type RegionErrorInit = MessageInitShape<typeof ErrorSchema>;
export declare class ServiceControl {
  private constructor();
  servers(): readonly Readonly<ServiceServer>[];
  groups(): readonly KeyspaceGroup[];
  stop(name: string, options?: ElectionOptions): Promise<void>;
  start(name: string): Promise<void>;
  disconnect(name: string): void;
  cut(name: string): void;
  transferPrimary(groupId?: number, to?: string, options?: ElectionOptions): Promise<void>;
  movePrimary(groupId?: number, to?: string, options?: ElectionOptions): Promise<void>;
  splitGroup(keyspaces: readonly string[]): number;
  mergeGroup(groupId: number, options?: {
    readonly mergeMs?: number;
  }): Promise<void>;
}
export type ServiceKind = "tso" | "resource_manager" | "router";
export interface ServiceServer {
  readonly kind: ServiceKind;
  readonly id: bigint;
  readonly name: string;
  url: string;
  address: string;
  isRunning: boolean;
}
export interface StoreCrash {
  readonly storeId: bigint;
  readonly method: string;
  readonly reason: string;
}
export interface StoreState {
  readonly id: bigint;
  address: string;
  statusAddress: string;
  isRunning: boolean;
  nodeState: "serving" | "removing" | "removed";
  isFull: boolean;
  isReportedDown: boolean;
  slowScore: number;
  feedbackCount: bigint;
  estimatedWaitMs: number;
  lag: ReplicationLag | undefined;
  labels: ReadonlyMap<string, string>;
  version?: string | undefined;
}
export declare const fault: {
  readonly delay: (ms: number) => FaultEffect;
  readonly dropRequest: () => FaultEffect;
  readonly dropResponse: () => FaultEffect;
  readonly internalError: (options?: FaultExecution) => FaultEffect;
  readonly resetConnection: (options?: {
    readonly isExecuted?: boolean;
  }) => FaultEffect;
  readonly dropReply: () => FaultEffect;
  readonly failInside: (options?: FaultExecution) => FaultEffect;
  readonly cutStream: (options?: {
    readonly isExecuted?: boolean;
  }) => FaultEffect;
  readonly duplicate: () => FaultEffect;
  readonly grpcStatus: (code?: number, message?: string, options?: {
    readonly isExecuted?: boolean;
  }) => FaultEffect;
  readonly corrupt: () => FaultEffect;
  readonly pad: (bytes: number) => FaultEffect;
  readonly unknownId: () => FaultEffect;
  readonly requestError: (message: string, options?: FaultExecution) => FaultEffect;
  readonly noTsoPrimary: () => FaultEffect;
  readonly pdError: (code: number, message?: string) => FaultEffect;
  readonly regionError: (error: RegionErrorInit, options?: FaultExecution) => FaultEffect;
  readonly epochNotMatch: (
    currentRegions?: NonNullable<NonNullable<RegionErrorInit["epochNotMatch"]>["currentRegions"]>,
  ) => FaultEffect;
  readonly notLeader: (leader?: {
    readonly id: bigint;
    readonly storeId: bigint;
  }) => FaultEffect;
  readonly regionNotFound: (options?: FaultExecution) => FaultEffect;
  readonly keyNotInRegion: () => FaultEffect;
  readonly serverIsBusy: (options?: {
    readonly reason?: string;
    readonly estimatedWaitMs?: number;
    readonly backoffMs?: bigint;
  }) => FaultEffect;
  readonly staleCommand: (options?: FaultExecution) => FaultEffect;
  readonly storeNotMatch: (actualStoreId?: bigint) => FaultEffect;
  readonly raftEntryTooLarge: (entrySize?: bigint) => FaultEffect;
  readonly maxTimestampNotSynced: () => FaultEffect;
  readonly readIndexNotReady: () => FaultEffect;
  readonly proposalInMergingMode: () => FaultEffect;
  readonly dataIsNotReady: () => FaultEffect;
  readonly regionNotInitialized: () => FaultEffect;
  readonly diskFull: () => FaultEffect;
  readonly recoveryInProgress: () => FaultEffect;
  readonly flashbackInProgress: (flashbackStartTs?: bigint) => FaultEffect;
  readonly flashbackNotPrepared: () => FaultEffect;
  readonly isWitness: () => FaultEffect;
  readonly mismatchPeerId: (storePeerId?: bigint) => FaultEffect;
  readonly bucketVersionNotMatch: (version?: bigint, keys?: Uint8Array[]) => FaultEffect;
  readonly undeterminedResult: () => FaultEffect;
};
