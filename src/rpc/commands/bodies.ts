// SPDX-License-Identifier: Apache-2.0
// Plain-object types for the hot-path messages. Fields match the generated ones, without the context. An
// absent request field has its default value.

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type {
  Assertion,
  AssertionLevel,
  CommitRole,
  KeyError,
  Op,
  PessimisticLockKeyResultType,
  PessimisticLockWakeUpMode,
  PrewriteRequest_PessimisticAction,
} from "../../../gen/kvrpcpb_pb.ts";

export interface KvPairBody {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

export interface DecodedKvPair {
  error: KeyError | undefined;
  key: Uint8Array;
  value: Uint8Array;
  commitTs: bigint;
}

/** A scanned key with its value or its key error. */
export interface ScannedEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly error?: KeyError | undefined;
}

export interface RegionResponse {
  regionError: RegionError | undefined;
}

/** The response to a raw write. */
export interface RawResponse extends RegionResponse {
  error: string;
}

/** A response with execution details, which `execDetailsOf()` decodes on demand. */
export interface DetailedResponse extends RegionResponse {
  execDetailsV2Bytes: Uint8Array | undefined;
}

export interface RawGetBody {
  readonly key: Uint8Array;
  readonly cf?: string | undefined;
}

export interface RawGetResponse extends RawResponse {
  value: Uint8Array;
  notFound: boolean;
}

export interface RawPutBody {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly cf?: string | undefined;
  readonly ttl?: bigint | undefined;
  readonly forCas?: boolean | undefined;
}

export interface RawDeleteBody {
  readonly key: Uint8Array;
  readonly cf?: string | undefined;
  readonly forCas?: boolean | undefined;
}

export interface RawBatchGetBody {
  readonly keys: readonly Uint8Array[];
  readonly cf?: string | undefined;
}

export interface RawBatchGetResponse extends RegionResponse {
  pairs: DecodedKvPair[];
}

export interface RawBatchPutBody {
  readonly pairs: readonly KvPairBody[];
  readonly cf?: string | undefined;
  readonly ttl?: bigint | undefined;
  readonly forCas?: boolean | undefined;
  readonly ttls?: readonly bigint[] | undefined;
}

export interface RawBatchDeleteBody {
  readonly keys: readonly Uint8Array[];
  readonly cf?: string | undefined;
  readonly forCas?: boolean | undefined;
}

export interface RawScanBody {
  readonly startKey: Uint8Array;
  readonly limit: number;
  readonly keyOnly?: boolean | undefined;
  readonly cf?: string | undefined;
  readonly reverse?: boolean | undefined;
  readonly endKey?: Uint8Array | undefined;
}

export interface RawScanResponse<P = DecodedKvPair> extends RegionResponse {
  kvs: P[];
}

export interface GetBody {
  readonly key: Uint8Array;
  readonly version: bigint;
  readonly needCommitTs?: boolean | undefined;
}

export interface GetResponse extends DetailedResponse {
  error: KeyError | undefined;
  value: Uint8Array;
  notFound: boolean;
  commitTs: bigint;
}

export interface BatchGetBody {
  readonly keys: readonly Uint8Array[];
  readonly version: bigint;
  readonly needCommitTs?: boolean | undefined;
}

export interface BatchGetResponse extends DetailedResponse {
  pairs: DecodedKvPair[];
  error: KeyError | undefined;
}

export interface ScanBody {
  readonly startKey: Uint8Array;
  readonly limit: number;
  readonly version: bigint;
  readonly keyOnly?: boolean | undefined;
  readonly reverse?: boolean | undefined;
  readonly endKey?: Uint8Array | undefined;
  readonly sampleStep?: number | undefined;
}

export interface ScanResponse<P = DecodedKvPair> extends RegionResponse {
  pairs: P[];
  error: KeyError | undefined;
}

export interface MutationBody {
  readonly op: Op;
  readonly key: Uint8Array;
  readonly value?: Uint8Array | undefined;
  readonly assertion?: Assertion | undefined;
}

export interface ForUpdateTsConstraintBody {
  readonly index: number;
  readonly expectedForUpdateTs: bigint;
}

export interface PrewriteBody {
  readonly mutations: readonly MutationBody[];
  readonly primaryLock: Uint8Array;
  readonly startVersion: bigint;
  readonly lockTtl?: bigint | undefined;
  readonly skipConstraintCheck?: boolean | undefined;
  readonly pessimisticActions?: readonly PrewriteRequest_PessimisticAction[] | undefined;
  readonly txnSize?: bigint | undefined;
  readonly forUpdateTs?: bigint | undefined;
  readonly minCommitTs?: bigint | undefined;
  readonly useAsyncCommit?: boolean | undefined;
  readonly secondaries?: readonly Uint8Array[] | undefined;
  readonly tryOnePc?: boolean | undefined;
  readonly maxCommitTs?: bigint | undefined;
  readonly assertionLevel?: AssertionLevel | undefined;
  readonly forUpdateTsConstraints?: readonly ForUpdateTsConstraintBody[] | undefined;
  readonly txnFileChunks?: readonly bigint[] | undefined;
}

export interface PrewriteResponse extends DetailedResponse {
  errors: KeyError[];
  minCommitTs: bigint;
  onePcCommitTs: bigint;
}

export interface CommitBody {
  readonly startVersion: bigint;
  readonly keys: readonly Uint8Array[];
  readonly commitVersion: bigint;
  readonly commitRole?: CommitRole | undefined;
  readonly primaryKey?: Uint8Array | undefined;
  readonly useAsyncCommit?: boolean | undefined;
  readonly isTxnFile?: boolean | undefined;
}

export interface CommitResponse extends DetailedResponse {
  error: KeyError | undefined;
  commitVersion: bigint;
}

export interface PessimisticLockBody {
  readonly mutations: readonly MutationBody[];
  readonly primaryLock: Uint8Array;
  readonly startVersion: bigint;
  readonly lockTtl?: bigint | undefined;
  readonly forUpdateTs?: bigint | undefined;
  readonly isFirstLock?: boolean | undefined;
  readonly waitTimeout?: bigint | undefined;
  readonly force?: boolean | undefined;
  readonly returnValues?: boolean | undefined;
  readonly minCommitTs?: bigint | undefined;
  readonly checkExistence?: boolean | undefined;
  readonly lockOnlyIfExists?: boolean | undefined;
  readonly wakeUpMode?: PessimisticLockWakeUpMode | undefined;
}

export interface LockKeyResult {
  type: PessimisticLockKeyResultType;
  value: Uint8Array;
  existence: boolean;
  lockedWithConflictTs: bigint;
  skipResolvingLock: boolean;
}

export interface PessimisticLockResponse extends DetailedResponse {
  errors: KeyError[];
  commitTs: bigint;
  value: Uint8Array;
  values: Uint8Array[];
  notFounds: boolean[];
  results: LockKeyResult[];
}
