// SPDX-License-Identifier: Apache-2.0
// Metrics of requests to stores and PD.

import type { EventOf } from "../events.ts";
import { type InstrumentFactory, powerOfTwoBuckets } from "./instrument.ts";
import { commandType, requestErrorType } from "./names.ts";

export function requestMetrics(createInstrument: InstrumentFactory): (event: EventOf<"rpc">) => void {
  const recordStoreRequest = storeRequestMetrics(createInstrument);
  const recordPdRequest = pdRequestMetrics(createInstrument);
  return (event) => event.peer === "pd" ? recordPdRequest(event) : recordStoreRequest(event);
}

function storeRequestMetrics(createInstrument: InstrumentFactory): (event: EventOf<"rpc">) => void {
  const requests = createInstrument({
    kind: "histogram",
    name: "request_seconds",
    help: "Duration of requests to stores.",
    labels: ["type", "store", "stale_read", "scope"],
    bounds: powerOfTwoBuckets(0.0005, 24),
  });
  const durationBySource = createInstrument({
    kind: "summary",
    name: "source_request_seconds",
    help: "Duration of store requests by request source.",
    labels: ["type", "store", "stale_read", "scope", "source"],
  });
  const networkLatency = createInstrument({
    kind: "histogram",
    name: "rpc_net_latency_seconds",
    help: "Request latency excluding server time.",
    labels: ["store", "scope"],
    bounds: powerOfTwoBuckets(0.0001, 20),
    otel: "tikv.client.network.duration",
    unit: "s",
  });
  const errors = createInstrument({
    kind: "counter",
    name: "rpc_err_total",
    help: "Store requests without a response.",
    labels: ["type", "store"],
  });
  const stages = createInstrument({
    kind: "summary",
    name: "batch_request_stage_duration_seconds",
    help: "Request latency by stage: queue, response and total.",
    labels: ["store", "stage", "result"],
    otel: "tikv.client.request.stage.duration",
    unit: "s",
  });
  const forwards = createInstrument({
    kind: "counter",
    name: "forward_request_counter",
    help: "Requests forwarded through another store.",
    labels: ["from_store", "to_store", "type", "result"],
    otel: "tikv.client.request.forwards",
    unit: "{request}",
  });
  const heartbeats = createInstrument({
    kind: "histogram",
    name: "txn_heart_beat",
    help: "Duration of transaction heartbeats.",
    labels: ["type"],
    bounds: powerOfTwoBuckets(0.001, 20),
  });
  const feedback = createInstrument({
    kind: "counter",
    name: "health_feedback_ops_counter",
    help: "Health feedback requests.",
    labels: ["scope", "type"],
  });
  const putSizes = createInstrument({
    kind: "histogram",
    name: "rawkv_kv_size_bytes",
    help: "Key and value sizes of raw puts.",
    labels: ["type"],
    bounds: powerOfTwoBuckets(1, 30),
    otel: "tikv.client.raw.size",
    unit: "By",
  });
  const traffic = trafficMetrics(createInstrument);
  const reads = readSliMetrics(createInstrument);
  return (event) => {
    const { method, address, durationMs, isError, queueMs = 0, storeMs, source, forwardedTo } = event;
    const seconds = durationMs / 1_000;
    const type = commandType(method);
    const staleReadLabel = String(event.isStaleRead === true);
    const scope = scopeLabel(source);
    requests(seconds, type, address, staleReadLabel, scope);
    if (source !== undefined && source !== "") {
      durationBySource(seconds, type, address, staleReadLabel, scope, source);
    }
    if (storeMs !== undefined) {
      networkLatency(Math.max(0, durationMs - storeMs) / 1_000, address, String(scope === "internal"));
    }
    const result = resultLabel(event);
    const isSent = queueMs < durationMs || !isError;
    stages(queueMs / 1_000, address, "batch_wait", isSent ? "ok" : result);
    if (isSent) stages((durationMs - queueMs) / 1_000, address, "recv_wait", result);
    if (!isError) stages(seconds, address, "done", result);
    if (isError) errors(1, requestErrorType(event.error), address);
    if (forwardedTo !== undefined) forwards(1, address, forwardedTo, type, isError ? "fail" : "ok");
    if (method === "KvTxnHeartBeat") heartbeats(seconds, isError ? "err" : "ok");
    if (method === "GetHealthFeedback") feedback(1, address, isError ? "active_update_err" : "active_update");
    if (event.keyBytes !== undefined) putSizes(event.keyBytes, "key");
    if (event.valueBytes !== undefined) putSizes(event.valueBytes, "value");
    traffic(event);
    reads(event);
  };
}

/** client-go's service level indicators for reads (`ObserveReadSLI`). */
function readSliMetrics(createInstrument: InstrumentFactory): (event: EventOf<"rpc">) => void {
  const durations = createInstrument({
    kind: "histogram",
    prefix: "tikv_sli_",
    name: "tikv_small_read_duration",
    help: "Server-side seconds of transactional gets and batch gets of up to 20 keys and less than 1 MiB.",
    labels: [],
    bounds: powerOfTwoBuckets(0.0005, 28),
    otel: "tikv.client.read.small.duration",
    unit: "s",
  });
  const throughputs = createInstrument({
    kind: "histogram",
    prefix: "tikv_sli_",
    name: "tikv_read_throughput",
    help: "Server-side bytes per second of larger transactional gets and batch gets.",
    labels: [],
    // client-go's 13 buckets end at 4 MiB/s, below the throughput of most reads, so add more.
    bounds: powerOfTwoBuckets(1024, 23),
    otel: "tikv.client.read.throughput",
    unit: "By/s",
  });
  return ({ readKeys = 0, readBytes = 0, readMs = 0 }) => {
    if (readKeys === 0 || readMs === 0) return;
    if (readKeys <= 20 && readBytes < 1024 * 1024) durations(readMs / 1_000);
    else throughputs(readBytes / readMs * 1_000);
  };
}

/** Traffic by zone, recorded only if the client has a zone. */
function trafficMetrics(createInstrument: InstrumentFactory): (event: EventOf<"rpc">) => void {
  const reads = createInstrument({
    kind: "summary",
    name: "read_request_bytes",
    help: "Request and response bytes of reads.",
    labels: ["type", "result"],
    otel: "tikv.client.read.size",
    unit: "By",
  });
  const staleReads = createInstrument({
    kind: "counter",
    name: "stale_read_req_counter",
    help: "Stale read requests.",
    labels: ["type"],
    otel: "tikv.client.stale_read.requests",
    unit: "{request}",
  });
  const staleBytes = createInstrument({
    kind: "counter",
    name: "stale_read_bytes",
    help: "Bytes of stale reads.",
    labels: ["result", "direction"],
    otel: "tikv.client.stale_read.size",
    unit: "By",
  });
  return (
    { isSameZone, reader, isStaleRead, sentBytes = 0, answerBytes = 0, receivedBytes = answerBytes },
  ) => {
    if (isSameZone === undefined || reader === undefined) return;
    const locality = isSameZone ? "local" : "cross-zone";
    reads(sentBytes + receivedBytes, reader, locality);
    if (isStaleRead !== true) return;
    staleReads(1, locality);
    staleBytes(sentBytes, locality, "out");
    staleBytes(receivedBytes, locality, "in");
  };
}

function pdRequestMetrics(createInstrument: InstrumentFactory): (event: EventOf<"rpc">) => void {
  const requests = createInstrument({
    kind: "histogram",
    prefix: "pd_client_request_",
    name: "handle_requests_duration_seconds",
    help: "Duration of requests to PD.",
    labels: ["type"],
    bounds: powerOfTwoBuckets(0.0005, 13),
  });
  const failedDuration = createInstrument({
    kind: "histogram",
    prefix: "pd_client_cmd_",
    name: "handle_failed_cmds_duration_seconds",
    help: "Duration of failed PD requests.",
    labels: ["type"],
    bounds: powerOfTwoBuckets(0.0005, 13),
  });
  const safePointLoads = createInstrument({
    kind: "counter",
    name: "load_safepoint_total",
    help: "GC safe point queries.",
    labels: ["type"],
  });
  return ({ method, durationMs, isError }) => {
    requests(durationMs / 1_000, method);
    if (isError) failedDuration(durationMs / 1_000, method);
    const kind = SAFE_POINT_LABEL_SUFFIXES[method];
    if (kind !== undefined) safePointLoads(1, `${isError ? "fail" : "ok"}${kind}`);
  };
}

/** client-go's `scope` label, derived from the request source. */
function scopeLabel(source: string | undefined): string {
  return source !== undefined && /(^|_)internal(_|$)/.test(source) ? "internal" : "general";
}

function resultLabel({ isError, error }: EventOf<"rpc">): string {
  if (!isError) return "ok";
  if (error === "timeout" || error === "closed") return error;
  return error === "other" ? "canceled" : "failed";
}

/** The label suffix that distinguishes the legacy RPC. */
const SAFE_POINT_LABEL_SUFFIXES: Readonly<Record<string, string>> = {
  "GetGCState": "",
  "GetGCSafePoint": "_compatible",
};
