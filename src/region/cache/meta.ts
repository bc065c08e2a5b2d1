// SPDX-License-Identifier: Apache-2.0
// The subset of the PD client that the region cache uses, typed structurally so that tests can substitute it.

import type { PdMeta } from "../../pd/metadata/meta.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";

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

/** Returns whether a failed region or store lookup is not retryable. */
export function isPermanentMetaError(error: unknown): boolean {
  // Any other error class is a programming error.
  return !TikvError.is(error) || PERMANENT_KINDS.has(error.kind);
}

/** Multiplies the PD timeout of a lookup, to allow failover to another member. */
export const PD_ATTEMPTS = 3;

const PERMANENT_KINDS: ReadonlySet<ErrorKind> = new Set<ErrorKind>([
  "closed",
  "misuse",
  "unsupported",
  "protocol",
  // Region boundaries that cannot be decoded will not decode on a retry either.
  "codec",
  "mixed-mode",
  "keyspace-not-found",
  "cluster-mismatch",
  "tls",
]);
