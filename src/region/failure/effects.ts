// SPDX-License-Identifier: Apache-2.0

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { ifRevealed } from "../../bytes/redact.ts";
import type { Region } from "../cache/region.ts";
import { onFlashbackInProgress } from "./flashback.ts";
import type { RegionErrorContext, RegionErrorEffect } from "./region_error.ts";
import type { Replica, ReplicaSelector } from "../replica/selector.ts";
import type { SenderOptions } from "../request.ts";
import { v1Codec } from "../../codec/keyspace.ts";
import { regionFromProto } from "../../pd/metadata/region.ts";

export interface FailedAttempt {
  readonly region: Region;
  readonly operation: Operation;
  readonly error: RegionError;
  readonly replica: Replica;
  readonly proxy: Replica | undefined;
  readonly selector: ReplicaSelector;
}

/** Updates the caches and the selector after a region error. The caller handles `invalidates`. */
export async function applyEffect(
  effect: RegionErrorEffect,
  options: SenderOptions,
  attempt: FailedAttempt,
): Promise<void> {
  const { regions, stores, client, settings } = options;
  const { region, operation, error, replica, proxy, selector } = attempt;
  const { store } = replica.peer;
  switch (effect) {
    case "none":
      return;
    case "flag-not-leader":
      replica.isNotLeader = true;
      return;
    case "switch-leader": {
      const leader = error.notLeader?.leader;
      if (leader === undefined) return;
      replica.isNotLeader = true;
      const index = region.indexOfPeer(leader);
      regions.updateLeader(region, index);
      selector.onLeaderHint(index);
      return;
    }
    case "leader-once":
    case "leader-mode":
      selector.onLeaderOnly();
      return;
    case "adopt-regions":
      await cacheCurrentRegions(options, { region, error, storeId: replica.peer.storeId, operation });
      return;
    case "adopt-buckets":
      regions.updateBuckets(region, error.bucketVersionNotMatch);
      return;
    case "record-load":
    case "flag-busy":
      store.recordBusy(error.serverIsBusy?.estimatedWaitMs ?? 0, settings.environment.clock.now());
      if (effect === "flag-busy") replica.isBusy = true;
      return;
    case "flag-behind":
      replica.isLagging = true;
      return;
    case "count-busy":
      stores.markSlow(store);
      selector.suspect(replica);
      return;
    case "count-flashback":
      return onFlashbackInProgress(attempt);
    case "forget-address":
      client.closeAddress((proxy ?? replica).peer.store.address);
      stores.markNeedsCheck(store);
      return;
    case "flag-deadline":
      replica.isTimedOut = true;
      return;
    case "warn":
      settings.observe({
        type: "warning",
        message: `Region ${region.id} does not contain a requested key`,
        cause: ifRevealed(error.message, settings.revealKeys),
      });
      return;
  }
}

/**
 * Compares the regions in an EpochNotMatch with the cached one. `behind` means that the store's epoch is
 * older.
 */
export function compareEpochs(region: Region, error: RegionError): RegionErrorContext["epochs"] {
  const regions = error.epochNotMatch?.currentRegions ?? [];
  if (regions.length === 0) return "none";
  const storeEpoch = regions.find(({ id }) => id === region.id)?.regionEpoch;
  const isBehind = storeEpoch !== undefined &&
    (storeEpoch.confVer < region.confVer || storeEpoch.version < region.version);
  return isBehind ? "behind" : "newer";
}

interface EpochUpdate {
  readonly region: Region;
  /** The region error, with its region boundaries decoded. */
  readonly error: RegionError;
  /** The store that returned the error, assumed to lead the new regions. */
  readonly storeId: bigint;
  readonly operation: Operation;
}

/** Caches the current regions from an EpochNotMatch. This saves a request to PD, which may lag the store. */
async function cacheCurrentRegions(
  { loader, regions }: Pick<SenderOptions, "loader" | "regions">,
  { region, error, storeId, operation }: EpochUpdate,
): Promise<void> {
  const metas = (error.epochNotMatch?.currentRegions ?? []).flatMap((proto) =>
    regionFromProto({ region: proto, downPeers: [], pendingPeers: [] }, IDENTITY_CODEC) ?? []
  );
  if (!metas.some((meta) => region.isSameVersion(meta))) regions.invalidate(region, "epoch-not-match");
  for (const meta of metas) {
    if (region.isSameVersion(meta)) continue;
    try {
      const newRegion = await loader.build(meta, operation.deadline);
      const leader = newRegion.indexOfPeer({ storeId });
      if (leader >= 0) newRegion.setLeader(leader);
      newRegion.updateBuckets(region.buckets);
      regions.insert(newRegion);
    } catch (cause) {
      // The new region's stores could not be resolved. Skip it; a later lookup loads it from PD.
      if (operation.deadline.isExpired()) throw cause;
    }
  }
}

// An identity codec: the keyspace codec already decoded the boundaries with the rest of the response.
const IDENTITY_CODEC = v1Codec("raw");
