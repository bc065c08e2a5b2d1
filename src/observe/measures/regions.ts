// SPDX-License-Identifier: Apache-2.0
// Metrics of region errors, the region cache and replica selection.

import type { ClientEvent } from "../events.ts";
import { type InstrumentFactory, powerOfTwoBuckets } from "./instrument.ts";
import { regionErrorType } from "./names.ts";

export function regionMetrics(createInstrument: InstrumentFactory): (event: ClientEvent) => void {
  const errors = createInstrument({
    kind: "counter",
    name: "region_err_total",
    help: "Region errors returned by stores.",
    labels: ["type", "store"],
  });
  const cacheOperations = createInstrument({
    kind: "counter",
    name: "region_cache_operations_total",
    help: "Region cache operations and PD lookups.",
    labels: ["type", "result"],
    otel: "tikv.client.region.cache.operations",
    unit: "{operation}",
  });
  const loads = createInstrument({
    kind: "counter",
    name: "load_region_total",
    help: "Region lookups sent to PD.",
    labels: ["type", "reason"],
  });
  const loadDuration = createInstrument({
    kind: "histogram",
    name: "load_region_cache_seconds",
    help: "Duration of region lookups.",
    labels: ["type"],
    bounds: powerOfTwoBuckets(0.0001, 20),
  });
  const staleRegions = createInstrument({
    kind: "counter",
    name: "stale_region_from_pd",
    help: "Stale regions returned by PD.",
    labels: [],
    otel: "tikv.client.region.outdated",
    unit: "{region}",
  });
  const selectorFailures = createInstrument({
    kind: "counter",
    name: "replica_selector_failure_counter",
    help: "Regions with no available replica.",
    labels: ["type"],
    otel: "tikv.client.region.without_replica",
    unit: "{region}",
  });
  const retries = createInstrument({
    kind: "histogram",
    name: "request_retry_times",
    help: "Retries per region request.",
    labels: [],
    bounds: [1, 2, 3, 4, 8, 16, 32, 64, 128, 256],
    otel: "tikv.client.request.retries",
    unit: "{request}",
  });
  const staleBuckets = createInstrument({
    kind: "counter",
    name: "stale_bucket_from_pd",
    help: "Stale bucket boundaries returned by PD.",
    labels: [],
  });
  const leaderFlows = createInstrument({
    kind: "gauge",
    name: "prefer_leader_flows_gauge",
    help: "Prefer-leader reads by destination.",
    labels: ["type", "store"],
  });
  const flowCounts = new Map<string, number>();
  const staleReads = createInstrument({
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
        return cacheOperations(1, "invalidate_region_from_cache", "ok");
      case "region-load": {
        const type = REGION_LOAD_LABELS[event.reason] ?? "scan_regions";
        cacheOperations(1, type, event.isError === true ? "err" : "ok");
        loads(1, type, missReasonLabel(event.why));
        return loadDuration(event.durationMs / 1_000, type);
      }
      case "region-outdated":
        return event.isBuckets === true ? staleBuckets(1) : staleRegions(1);
      case "no-replica":
        return selectorFailures(1, event.reason);
      case "region-answer":
        if (event.attempts > 1) retries(event.attempts - 1);
        if (event.isStaleRead) staleReads(1, event.attempts === 1 ? "hit" : "miss");
        if (event.prefersLeader) {
          const type = event.isLeader ? "ToLeader" : "ToFollower";
          const count = (flowCounts.get(type + event.address) ?? 0) + 1;
          flowCounts.set(type + event.address, count);
          leaderFlows(count, type, event.address);
        }
        return;
      case "store":
        // An unreachable store invalidates its regions.
        if (event.state === "unreachable") cacheOperations(1, "invalidate_store_regions", "ok");
        return;
      case "rpc":
        if (event.peer === "pd" && event.method === "GetStore") {
          cacheOperations(1, "get_store", event.isError ? "err" : "ok");
        } else if (event.peer !== "pd" && event.isError && event.error !== "other") {
          cacheOperations(1, "send_fail", "ok");
        }
    }
  };
}

/** Maps the cause of a cache miss to client-go's `reason` label. */
function missReasonLabel(missCause: string | undefined): string {
  if (missCause === undefined || missCause === "missing") return "Missing";
  if (missCause === "expired") return "Expired:Normal";
  return missCause === "reload" ? "Reload:OnAccess" : `Expired:Invalid:${missCause}`;
}

/** client-go's labels for region lookups. */
const REGION_LOAD_LABELS: Readonly<Record<string, string>> = {
  "key": "get_region_when_miss",
  "keys": "get_region_when_miss",
  "end key": "get_region_when_miss",
  "ranges": "batch_scan_regions",
};
