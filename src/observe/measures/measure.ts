// SPDX-License-Identifier: Apache-2.0

import type { ClientEvent, Observer } from "../events.ts";
import { admissionMetrics } from "./admission.ts";
import { callMetrics, transactionMetrics } from "./calls.ts";
import { resourceGroupMetrics } from "./groups.ts";
import type { InstrumentFactory } from "./instrument.ts";
import { regionMetrics } from "./regions.ts";
import { requestMetrics } from "./requests.ts";
import { connectionMetrics, storeMetrics } from "./stores.ts";
import { tsoMetrics } from "./timestamps.ts";

/** Returns an observer that records all metrics with an exporter's instruments. */
export function metricsObserver(createInstrument: InstrumentFactory): Observer {
  const calls = callMetrics(createInstrument);
  const transactions = transactionMetrics(createInstrument);
  const requests = requestMetrics(createInstrument);
  const destroyFailures = createInstrument({
    kind: "counter",
    name: "gc_unsafe_destroy_range_failures",
    help: "Failures of `ranges.unsafeDestroy()`: listing the stores, or on one store.",
    labels: ["type"],
    otel: "tikv.client.range.destroy.failures",
    unit: "{failure}",
  });
  const otherRecorders = [
    resourceGroupMetrics,
    storeMetrics,
    connectionMetrics,
    regionMetrics,
    tsoMetrics,
    admissionMetrics,
  ]
    .map((
      createRecorder,
    ) => createRecorder(createInstrument));
  return (event: ClientEvent) => {
    if (event.type === "call" || event.type === "retry") return calls(event);
    if (event.type === "rpc") requests(event);
    if (event.type === "destroy-failure") {
      destroyFailures(1, event.storeId === undefined ? "get_stores" : "send");
    }
    transactions(event);
    for (const record of otherRecorders) record(event);
  };
}
