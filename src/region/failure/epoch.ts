// SPDX-License-Identifier: Apache-2.0

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { v1Codec } from "../../codec/keyspace.ts";
import { readRegion } from "../../pd/metadata/region.ts";
import type { Region } from "../cache/region.ts";
import type { RegionErrorFacts } from "./region_error.ts";
import type { SenderOptions } from "../request.ts";

/**
 * Compares the regions in an EpochNotMatch with the cached one. `behind` means that the store's epoch is
 * older.
 */
export function epochsOf(region: Region, error: RegionError): RegionErrorFacts["epochs"] {
  const regions = error.epochNotMatch?.currentRegions ?? [];
  if (regions.length === 0) return "none";
  const same = regions.find(({ id }) => id === region.id)?.regionEpoch;
  const isBehind = same !== undefined && (same.confVer < region.confVer || same.version < region.version);
  return isBehind ? "behind" : "newer";
}

export interface Adoption {
  readonly region: Region;
  /** With decoded region boundaries. */
  readonly error: RegionError;
  /** The store that returned the error, assumed to lead the new regions. */
  readonly storeId: bigint;
  readonly operation: Operation;
}

/** Caches the current regions from an EpochNotMatch. This saves a request to PD, which may lag the store. */
export async function adoptRegions(
  { loader, regions }: Pick<SenderOptions, "loader" | "regions">,
  { region, error, storeId, operation }: Adoption,
): Promise<void> {
  const metas = (error.epochNotMatch?.currentRegions ?? []).flatMap((wire) =>
    readRegion({ region: wire, downPeers: [], pendingPeers: [] }, DECODED) ?? []
  );
  if (!metas.some((meta) => region.isSameVersion(meta))) regions.invalidate(region, "epoch-not-match");
  for (const meta of metas) {
    if (region.isSameVersion(meta)) continue;
    try {
      const next = await loader.build(meta, operation.deadline);
      const leader = next.indexOfPeer({ storeId });
      if (leader >= 0) next.setLeader(leader);
      next.updateBuckets(region.buckets);
      regions.insert(next);
    } catch (cause) {
      // Its stores could not be resolved; the region is loaded from PD on demand.
      if (operation.deadline.isExpired()) throw cause;
    }
  }
}

// An identity codec: the keyspace codec already decoded the boundaries with the rest of the response.
const DECODED = v1Codec("raw");
