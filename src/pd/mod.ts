// SPDX-License-Identifier: Apache-2.0

/**
 * A standalone Placement Driver (PD) client, for tools that inspect a cluster or manage data placement.
 *
 * @example
 * ```ts
 * import assert from "node:assert/strict";
 * import { Pd } from "@tikv/client/pd";
 *
 * const pd = await Pd.connect("http://127.0.0.1:2379");
 * for await (const region of pd.regions({})) assert.ok(region.peers.length > 0);
 * await pd.close();
 * ```
 *
 * @module
 */

import type { ApiVersionName } from "../codec/keyspace.ts";

export { Pd } from "./client.ts";
export type {
  PdHttpOptions,
  PdRegionOptions,
  PdRegionsOptions,
  PdSplitOptions,
  PdStoresOptions,
} from "./client.ts";
export type { PdConnectionOptions, PdDynamicOptions, PdOptions } from "./options.ts";
export type {
  /** Options for `ClientOptions.pdCircuitBreaker`. */
  PdCircuitBreakerOptions,
} from "../config/client_options.ts";
export type { ControlTransport } from "./connection/channel.ts";
export type { PdConfigChange, PdConfigItem } from "./api/cluster_state.ts";
export { PdConfig } from "./api/cluster_state.ts";
export type { PdConfigLoadOptions, PdConfigRevision, PdConfigWatchOptions } from "./api/cluster_state.ts";
export { PdGc } from "./api/gc.ts";
export type { PdGcBarrierOptions } from "./api/gc.ts";
export type { PdGcBarrier, PdGcState, PdGcStates, PdSafePointAdvance } from "./api/gc.ts";
export type {
  PdHotRegion,
  PdLabelConstraint,
  PdLabelRule,
  PdLabelRuleInput,
  PdPlacementRule,
  PdPlacementRuleInput,
} from "./api/http.ts";
export { PdCompactedError, PdHttpError } from "./errors.ts";
export { PdKeyspaces } from "./api/keyspaces.ts";
export type { PdKeyspace, PdKeyspaceState } from "./api/keyspaces.ts";
export { PdLabels } from "./api/http.ts";
export { PdPlacement } from "./api/http.ts";
export type { PdMember } from "./connection/members.ts";
export type { PdOperator, PdScatter, PdScatterOptions, PdSplit } from "./metadata/meta.ts";
export { PdStorage } from "./api/storage.ts";
export type {
  PdStorageGetOptions,
  PdStorageListOptions,
  PdStoragePutOptions,
  PdStorageWatchOptions,
  PdStorageWriteOptions,
} from "./api/storage.ts";
export type {
  PdStorageChange,
  PdStorageEntries,
  PdStorageRevision,
  PdStorageWrite,
} from "./api/meta_storage_client.ts";
export type { PdPeer, PdRegion, PdStore, PdStoreReport } from "./metadata/region.ts";
export type {
  PdBurst,
  PdConsumption,
  PdResourceGroup,
  PdResourceGroupSettings,
} from "./api/resource_groups.ts";
export { PdResourceGroups } from "./api/resource_groups.ts";
export type { PdResourceGroupOptions } from "./api/resource_groups.ts";
export type { PdClusterInfo } from "./microservices/service_mode.ts";
export type {
  /** Options that every call takes. */
  CallOptions,
  /** Identifier of a region. */
  RegionId,
  /** Identifier of a store. */
  StoreId,
  /** A TSO timestamp. */
  Timestamp,
} from "../types.ts";
export type {
  /** A range given as a start and an end. */
  BoundsInput,
  /** The keys from `start` (inclusive) to `end` (exclusive). */
  KeyRange,
  /** All keys with a prefix. */
  PrefixInput,
  /** A range given as a prefix or as bounds. */
  RangeInput,
} from "../bytes/key_range.ts";
export type {
  /** A key or raw value. */
  KeyInput,
} from "../bytes/utf8.ts";
export { v1Codec, v1TtlCodec, v2Codec } from "../codec/keyspace.ts";
export type { ApiKeyCodec, ApiVersionName, KeyMode } from "../codec/keyspace.ts";

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode ApiVersionName}.
 */
export type ApiVersion = ApiVersionName;
