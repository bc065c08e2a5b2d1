// SPDX-License-Identifier: Apache-2.0
// Metrics of admission control. client-go has no equivalent.

import type { ClientEvent } from "../events.ts";
import { type InstrumentFactory, powerOfTwoBuckets } from "./instrument.ts";

export function admissionMetrics(createInstrument: InstrumentFactory): (event: ClientEvent) => void {
  const labels = ["store", "lane"];
  const window = createInstrument({
    kind: "gauge",
    name: "admission_window",
    help: "Requests that may be in flight to a store; 0 if it is not congested.",
    labels,
    otel: "tikv.client.admission.window",
    unit: "{request}",
  });
  const waiting = createInstrument({
    kind: "gauge",
    name: "admission_waiting",
    help: "Requests that wait in the client for a store.",
    labels,
    otel: "tikv.client.admission.waiting",
    unit: "{request}",
  });
  const delay = createInstrument({
    kind: "histogram",
    name: "admission_queue_delay_seconds",
    help: "Longest wait of the requests sent to a congested store, per 100 ms.",
    labels,
    bounds: powerOfTwoBuckets(0.001, 16),
    otel: "tikv.client.admission.queue.duration",
    unit: "s",
  });
  const rejected = createInstrument({
    kind: "counter",
    name: "admission_rejected_total",
    help: "Requests rejected because a store is overloaded.",
    labels,
    otel: "tikv.client.admission.rejected",
    unit: "{request}",
  });
  const rejectedCalls = createInstrument({
    kind: "counter",
    name: "admission_rejected_calls_total",
    help: "Calls rejected because of maxPendingCalls.",
    labels: [],
    otel: "tikv.client.calls.rejected",
    unit: "{call}",
  });
  return (event) => {
    if (event.type === "call-rejected") rejectedCalls(1);
    if (event.type !== "admission") return;
    const { address, lane } = event;
    window(event.window ?? 0, address, lane);
    waiting(event.waiting, address, lane);
    if (event.queueMs > 0) delay(event.queueMs / 1_000, address, lane);
    if (event.rejected > 0) rejected(event.rejected, address, lane);
  };
}
