// SPDX-License-Identifier: Apache-2.0
// Metrics of stores, connections and batches.

import type { ClientEvent, EventOf } from "../events.ts";
import { type InstrumentFactory, powerOfTwoBuckets } from "./instrument.ts";

export function storeMetrics(createInstrument: InstrumentFactory): (event: ClientEvent) => void {
  const liveness = createInstrument({
    kind: "gauge",
    name: "store_liveness_state",
    help: "Store liveness: 0 if reachable, 1 if not.",
    labels: ["store"],
    otel: "tikv.client.store.state",
  });
  const measuredSlowScore = createInstrument({
    kind: "gauge",
    name: "store_slow_score",
    help: "Slow score measured by the client, from 1 to 100.",
    labels: ["store"],
    otel: "tikv.client.store.slowness",
  });
  const reportedSlowScore = createInstrument({
    kind: "gauge",
    name: "feedback_slow_score",
    help: "Slow score reported by the store, from 1 to 100.",
    labels: ["store"],
    otel: "tikv.client.store.reported_slowness",
  });
  const probeDuration = createInstrument({
    kind: "histogram",
    name: "kv_status_api_duration",
    help: "Duration of store health checks.",
    labels: ["store"],
    bounds: powerOfTwoBuckets(0.0005, 20),
    otel: "tikv.client.store.probe.duration",
    unit: "s",
  });
  const probes = createInstrument({
    kind: "counter",
    name: "kv_status_api_count",
    help: "Store health checks.",
    labels: ["result"],
  });
  const safeTsUpdates = createInstrument({
    kind: "counter",
    name: "safets_update_counter",
    help: "Safe timestamp queries.",
    labels: ["result", "store"],
  });
  const safeTsLag = createInstrument({
    kind: "gauge",
    name: "min_safets_gap_seconds",
    help: "Safe timestamp lag of a store.",
    labels: ["store"],
    otel: "tikv.client.store.lag",
    unit: "s",
  });
  // No event reports a store as initially reachable, so mark it reachable on its first response.
  const knownAddresses = new Set<string>();
  return (event) => {
    switch (event.type) {
      case "rpc":
        if (event.peer === "pd" || event.isError || knownAddresses.has(event.address)) return;
        knownAddresses.add(event.address);
        return liveness(0, event.address);
      case "store":
        if (event.state === "reachable" || event.state === "unreachable") {
          knownAddresses.add(event.address);
          return liveness(event.state === "reachable" ? 0 : 1, event.address);
        }
        knownAddresses.delete(event.previousAddress ?? event.address);
        return;
      case "store-slowness":
        measuredSlowScore(event.measured, event.address);
        return reportedSlowScore(event.reported, event.address);
      case "probe":
        probeDuration(event.durationMs / 1_000, event.address);
        return probes(1, event.isReachable ? "ok" : "err");
      case "safe-ts":
        safeTsUpdates(1, SAFE_TS_RESULTS[event.result], event.address);
        if (event.lagMs !== undefined) safeTsLag(event.lagMs / 1_000, event.address);
    }
  };
}

export function connectionMetrics(createInstrument: InstrumentFactory): (event: ClientEvent) => void {
  const batchSizes = createInstrument({
    kind: "histogram",
    name: "batch_requests",
    help: "Commands per batch.",
    labels: ["target"],
    bounds: powerOfTwoBuckets(1, 11),
    otel: "tikv.client.batch.size",
    unit: "{command}",
  });
  const pendingCommands = createInstrument({
    kind: "histogram",
    name: "batch_pending_requests",
    help: "Commands queued because of the in-flight limit.",
    labels: ["target"],
    bounds: powerOfTwoBuckets(1, 11),
    otel: "tikv.client.batch.pending",
    unit: "{command}",
  });
  const overloads = createInstrument({
    kind: "counter",
    name: "batch_wait_overload",
    help: "Batches that left commands queued.",
    labels: [],
  });
  const sentCommands = createInstrument({
    kind: "counter",
    name: "batch_stream_tracked_request_count",
    help: "Commands that were sent in batches.",
    labels: ["target"],
  });
  const retiredCommands = createInstrument({
    kind: "counter",
    name: "batch_stream_retired_request_count",
    help: "Batched commands that are no longer pending.",
    labels: ["target"],
  });
  const completedResponses = createInstrument({
    kind: "counter",
    name: "batch_stream_completed_response_count",
    help: "Responses to batched commands.",
    labels: ["target"],
  });
  const lateResponses = createInstrument({
    kind: "counter",
    name: "batch_stream_outdated_response_count",
    help: "Responses to abandoned commands.",
    labels: ["target"],
    otel: "tikv.client.batch.late_answers",
    unit: "{answer}",
  });
  const failures = createInstrument({
    kind: "counter",
    name: "connection_transient_failure_count",
    help: "Lost connections and failed connection attempts.",
    labels: ["address", "store"],
    otel: "tikv.client.connection.failures",
    unit: "{connection}",
  });
  const dialDuration = createInstrument({
    kind: "histogram",
    name: "batch_client_wait_connection_establish",
    help: "Time to establish a connection.",
    labels: [],
    bounds: powerOfTwoBuckets(0.001, 28),
    otel: "db.client.connection.create_time",
    unit: "s",
  });
  const outageDuration = createInstrument({
    kind: "histogram",
    name: "batch_client_unavailable_seconds",
    help: "Time from connection loss to reconnection.",
    labels: [],
    bounds: powerOfTwoBuckets(0.001, 28),
    otel: "tikv.client.connection.outage.duration",
    unit: "s",
  });
  const blockedBatches = createInstrument({
    kind: "counter",
    name: "batch_client_no_available_connection_total",
    help: "Times that queued commands found no stream with capacity.",
    labels: [],
    otel: "tikv.client.batch.blocked",
    unit: "{batch}",
  });
  const idleCloseDuration = createInstrument({
    kind: "histogram",
    name: "batch_client_reset",
    help: "Time to close the connections of idle stores.",
    labels: [],
    bounds: powerOfTwoBuckets(0.001, 28),
  });
  const states = createInstrument({
    kind: "gauge",
    name: "grpc_connection_state",
    help: "1 for a connection's current state.",
    labels: ["connection_id", "store_ip", "grpc_state"],
  });
  const onConnection = (event: EventOf<"connection">): void => {
    const { address, state, connection } = event;
    if (event.isError === true) failures(1, address, address);
    if (event.durationMs !== undefined) dialDuration(event.durationMs / 1_000);
    if (event.outageMs !== undefined) outageDuration(event.outageMs / 1_000);
    if (connection === undefined) return;
    for (const [candidateState, name] of Object.entries(GRPC_STATES)) {
      // Delete the series of previous states, so that a closed connection leaves no series behind.
      states(candidateState === state && state !== "closed" ? 1 : NaN, String(connection), address, name);
    }
  };
  return (event) => {
    switch (event.type) {
      case "batch":
        batchSizes(event.commands, event.address);
        pendingCommands(event.waiting, event.address);
        sentCommands(event.commands, event.address);
        if (event.waiting > 0) overloads(1);
        return;
      case "batch-blocked":
        return blockedBatches(1);
      case "idle-close":
        return idleCloseDuration(event.durationMs / 1_000);
      case "late-answer":
        return lateResponses(1, event.address);
      case "rpc":
        if (event.isBatched !== true) return;
        retiredCommands(1, event.address);
        if (!event.isError) completedResponses(1, event.address);
        return;
      case "connection":
        return onConnection(event);
    }
  };
}

const SAFE_TS_RESULTS = {
  newer: "success",
  same: "success",
  none: "skip",
  failed: "fail",
} satisfies Record<EventOf<"safe-ts">["result"], string>;

const GRPC_STATES = {
  connecting: "connecting",
  ready: "ready",
  draining: "idle",
} satisfies Partial<Record<EventOf<"connection">["state"], string>>;
