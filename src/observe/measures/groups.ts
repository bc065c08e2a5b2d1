// SPDX-License-Identifier: Apache-2.0

import type { ClientEvent } from "../events.ts";
import { type InstrumentFactory, powerOfTwoBuckets } from "./instrument.ts";

/** Resource group metrics, named as in PD's Go client. */
export function resourceGroupMetrics(createInstrument: InstrumentFactory): (event: ClientEvent) => void {
  const prefix = "resource_manager_client_";
  const requestUnits = createInstrument({
    kind: "counter",
    prefix,
    name: "request_ru_total",
    help: "Request units by resource group.",
    labels: ["resource_group", "request_source", "type", "direction"],
    otel: "tikv.client.units",
    unit: "{unit}",
  });
  const waitDuration = createInstrument({
    kind: "histogram",
    prefix,
    name: "request_success",
    help: "Seconds spent waiting for request units.",
    labels: ["resource_group"],
    bounds: WAIT_DURATION_BUCKETS,
    otel: "tikv.client.units.wait.duration",
    unit: "s",
  });
  const rejections = createInstrument({
    kind: "counter",
    prefix,
    name: "request_fail",
    help: "Requests that timed out waiting for request units.",
    labels: ["resource_group", "type"],
    otel: "tikv.client.units.refusals",
    unit: "{request}",
  });
  const tokenRequestDuration = createInstrument({
    kind: "histogram",
    prefix,
    name: "token_request_duration",
    help: "Duration of token requests to PD.",
    labels: ["type"],
    bounds: powerOfTwoBuckets(0.001, 13),
  });
  return (event) => {
    if (event.type === "rpc" && event.method === "AcquireTokenBuckets") {
      tokenRequestDuration(event.durationMs / 1_000, event.isError ? "fail" : "success");
    }
    if (event.type !== "units") return;
    const { group, source = "", read, write, waitMs } = event;
    if (event.isRefused === true) return rejections(1, group, "throttled");
    if (read > 0) requestUnits(read, group, source, "rru", "consume");
    if (write > 0) requestUnits(write, group, source, "wru", "consume");
    waitDuration(waitMs / 1_000, group);
  };
}

const WAIT_DURATION_BUCKETS: readonly number[] = [
  ...[0.0005, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 20, 25, 30],
  ...[60, 600, 1_800, 3_600],
];
