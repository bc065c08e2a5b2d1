// SPDX-License-Identifier: Apache-2.0
// The subset of PD that this layer uses, typed structurally so that tests can substitute it.

import type { PdMeta } from "../../pd/metadata/meta.ts";

export type {
  PdPeer as PeerMeta,
  PdRegion as RegionMeta,
  PdStore as StoreMeta,
} from "../../pd/metadata/region.ts";
export type { PdMetaCall as MetaOptions } from "../../pd/metadata/meta.ts";

export type MetaSource = Pick<
  PdMeta,
  | "regionByKey"
  | "regionsByKeys"
  | "previousRegion"
  | "batchScanRegions"
  | "store"
  | "stores"
>;

/** The boundaries that divide a region into buckets of similar size. */
export interface BucketsMeta {
  readonly version: bigint;
  readonly keys: readonly Uint8Array[];
}
