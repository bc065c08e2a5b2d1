// SPDX-License-Identifier: Apache-2.0

import type { ClientEvent, Observer } from "../events.ts";
import { callMeasures, transactionMeasures } from "./calls.ts";
import { groupMeasures } from "./groups.ts";
import type { InstrumentMaker } from "./instrument.ts";
import { regionMeasures } from "./regions.ts";
import { requestMeasures } from "./requests.ts";
import { connectionMeasures, storeMeasures } from "./stores.ts";
import { timestampMeasures } from "./timestamps.ts";

/** Returns an observer that records all metrics with an exporter's instruments. */
export function measuringObserver(make: InstrumentMaker): Observer {
  const calls = callMeasures(make);
  const transactions = transactionMeasures(make);
  const requests = requestMeasures(make);
  const destroyFailures = make({
    kind: "counter",
    name: "gc_unsafe_destroy_range_failures",
    help: "Failures of `ranges.unsafeDestroy()`: listing the stores, or on one store.",
    labels: ["type"],
    otel: "tikv.client.range.destroy.failures",
    unit: "{failure}",
  });
  const others = [groupMeasures, storeMeasures, connectionMeasures, regionMeasures, timestampMeasures].map((
    of,
  ) => of(make));
  return (event: ClientEvent) => {
    if (event.type === "call" || event.type === "retry") return calls(event);
    if (event.type === "rpc") requests(event);
    if (event.type === "destroy-failure") {
      destroyFailures(1, event.storeId === undefined ? "get_stores" : "send");
    }
    transactions(event);
    for (const take of others) take(event);
  };
}
