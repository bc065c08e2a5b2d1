// SPDX-License-Identifier: Apache-2.0

import type { ClientEvent } from "../events.ts";
import { type InstrumentFactory, powerOfTwoBuckets } from "./instrument.ts";

export function tsoMetrics(createInstrument: InstrumentFactory): (event: ClientEvent) => void {
  const waitDuration = createInstrument({
    kind: "histogram",
    name: "ts_future_wait_seconds",
    help: "TSO wait time of callers.",
    labels: [],
    bounds: powerOfTwoBuckets(0.000005, 30),
    otel: "tikv.client.tso.duration",
    unit: "s",
  });
  const requests = createInstrument({
    kind: "histogram",
    prefix: "pd_client_request_",
    name: "handle_requests_duration_seconds",
    help: "Duration of requests to PD.",
    labels: ["type"],
    bounds: powerOfTwoBuckets(0.0005, 13),
    otel: "tikv.client.tso.request.duration",
    unit: "s",
  });
  const batchSizes = createInstrument({
    kind: "histogram",
    prefix: "pd_client_request_",
    name: "handle_tso_batch_size",
    help: "TSO batch size.",
    labels: [],
    bounds: TSO_BATCH_SIZE_BUCKETS,
    otel: "tikv.client.tso.batch.size",
    unit: "{timestamp}",
  });
  const readTsValidations = createInstrument({
    kind: "counter",
    name: "validate_read_ts_from_pd_count",
    help: "Caller-supplied timestamps validated with PD.",
    labels: [],
    otel: "tikv.client.tso.checks",
    unit: "{timestamp}",
  });
  return (event) => {
    if (event.type === "timestamp-check") return readTsValidations(1);
    if (event.type !== "timestamps") return;
    for (const ms of event.waitsMs) waitDuration(ms / 1_000);
    requests(event.durationMs / 1_000, "tso");
    batchSizes(event.waitsMs.length);
  };
}

/** The histogram buckets of PD's Go client. */
const TSO_BATCH_SIZE_BUCKETS: readonly number[] = [
  ...[1, 2, 4, 8, 10, 14, 18, 22, 26, 30, 35, 40, 45, 50, 60, 70, 80, 90, 100],
  ...[110, 120, 140, 160, 180, 200, 500, 1_000],
];
