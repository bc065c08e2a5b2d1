// SPDX-License-Identifier: Apache-2.0

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { ifRevealed } from "../../bytes/redact.ts";
import { adoptRegions } from "./epoch.ts";
import type { Region } from "../cache/region.ts";
import type { Effect } from "./region_error.ts";
import type { Replica, ReplicaSelector } from "../replica/selector.ts";
import type { SenderOptions } from "../request.ts";

/** A region error and the attempt that received it. */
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
  effect: Effect,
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
      selector.onLeaderKnown(index);
      return;
    }
    case "leader-once":
    case "leader-mode":
      selector.onLeaderOnly();
      return;
    case "adopt-regions":
      await adoptRegions(options, { region, error, storeId: replica.peer.storeId, operation });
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
      replica.isBehind = true;
      return;
    case "count-busy":
      stores.markSlow(store);
      selector.suspect(replica);
      return;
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
