// SPDX-License-Identifier: Apache-2.0
// Metrics of region errors, the region cache and replica selection.

import type { ClientEvent } from "../events.ts";
import { doubling, type InstrumentMaker } from "./instrument.ts";
import { regionErrorType } from "./names.ts";

export function regionMeasures(make: InstrumentMaker): (event: ClientEvent) => void {
  const errors = make({
    kind: "counter",
    name: "region_err_total",
    help: "Region errors returned by stores.",
    labels: ["type", "store"],
  });
  const cache = make({
    kind: "counter",
    name: "region_cache_operations_total",
    help: "Region cache operations and PD lookups.",
    labels: ["type", "result"],
    otel: "tikv.client.region.cache.operations",
    unit: "{operation}",
  });
  const loads = make({
    kind: "counter",
    name: "load_region_total",
    help: "Region lookups sent to PD.",
    labels: ["type", "reason"],
  });
  const loadTimes = make({
    kind: "histogram",
    name: "load_region_cache_seconds",
    help: "Duration of region lookups.",
    labels: ["type"],
    bounds: doubling(0.0001, 20),
  });
  const outdated = make({
    kind: "counter",
    name: "stale_region_from_pd",
    help: "Stale regions returned by PD.",
    labels: [],
    otel: "tikv.client.region.outdated",
    unit: "{region}",
  });
  const noReplica = make({
    kind: "counter",
    name: "replica_selector_failure_counter",
    help: "Regions with no available replica.",
    labels: ["type"],
    otel: "tikv.client.region.without_replica",
    unit: "{region}",
  });
  const retries = make({
    kind: "histogram",
    name: "request_retry_times",
    help: "Retries per region request.",
    labels: [],
    bounds: [1, 2, 3, 4, 8, 16, 32, 64, 128, 256],
    otel: "tikv.client.request.retries",
    unit: "{request}",
  });
  const outdatedBuckets = make({
    kind: "counter",
    name: "stale_bucket_from_pd",
    help: "Stale bucket boundaries returned by PD.",
    labels: [],
  });
  const leaderFlows = make({
    kind: "gauge",
    name: "prefer_leader_flows_gauge",
    help: "Prefer-leader reads by destination.",
    labels: ["type", "store"],
  });
  const flows = new Map<string, number>();
  const staleReads = make({
    kind: "counter",
    name: "stale_read_counter",
    help: "Stale read hits and misses.",
    labels: ["result"],
    otel: "tikv.client.stale_read.results",
    unit: "{read}",
  });
  return (event) => {
    switch (event.type) {
      case "region-error":
        return errors(1, regionErrorType(event.reason), event.address);
      case "region-invalidated":
        return cache(1, "invalidate_region_from_cache", "ok");
      case "region-load": {
        const type = LOADS[event.reason] ?? "scan_regions";
        cache(1, type, event.isError === true ? "err" : "ok");
        loads(1, type, reasonOf(event.why));
        return loadTimes(event.durationMs / 1_000, type);
      }
      case "region-outdated":
        return event.isBuckets === true ? outdatedBuckets(1) : outdated(1);
      case "no-replica":
        return noReplica(1, event.reason);
      case "region-answer":
        if (event.attempts > 1) retries(event.attempts - 1);
        if (event.isStaleRead) staleReads(1, event.attempts === 1 ? "hit" : "miss");
        if (event.prefersLeader) {
          const type = event.isLeader ? "ToLeader" : "ToFollower";
          const count = (flows.get(type + event.address) ?? 0) + 1;
          flows.set(type + event.address, count);
          leaderFlows(count, type, event.address);
        }
        return;
      case "store":
        // An unreachable store invalidates its regions.
        if (event.state === "unreachable") cache(1, "invalidate_store_regions", "ok");
        return;
      case "rpc":
        if (event.peer === "pd" && event.method === "GetStore") {
          cache(1, "get_store", event.isError ? "err" : "ok");
        } else if (event.peer !== "pd" && event.isError && event.error !== "other") {
          cache(1, "send_fail", "ok");
        }
    }
  };
}

/** Maps the cause of a cache miss to client-go's `reason` label. */
function reasonOf(why: string | undefined): string {
  if (why === undefined || why === "missing") return "Missing";
  if (why === "expired") return "Expired:Normal";
  return why === "reload" ? "Reload:OnAccess" : `Expired:Invalid:${why}`;
}

/** client-go's labels for region lookups. */
const LOADS: Readonly<Record<string, string>> = {
  "key": "get_region_when_miss",
  "keys": "get_region_when_miss",
  "end key": "get_region_when_miss",
  "ranges": "batch_scan_regions",
};
