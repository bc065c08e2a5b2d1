// SPDX-License-Identifier: Apache-2.0
// Metrics of API calls and transactions.

import type { ClientEvent, EventOf } from "../events.ts";
import { exponentialBuckets, type InstrumentFactory, powerOfTwoBuckets } from "./instrument.ts";
import { backoffType, rawType, txnType } from "./names.ts";

export function callMetrics(createInstrument: InstrumentFactory): (event: ClientEvent) => void {
  const callDuration = createInstrument({
    kind: "histogram",
    prefix: "",
    name: "db_client_operation_duration_seconds",
    help: "Duration of API calls.",
    labels: ["db_system_name", "db_operation_name", "error_type"],
    bounds: CALL_DURATION_BUCKETS,
  });
  const txnCmdDuration = createInstrument({
    kind: "histogram",
    name: "txn_cmd_duration_seconds",
    help: "Duration of transaction and snapshot calls.",
    labels: ["type", "scope"],
    bounds: powerOfTwoBuckets(0.0005, 29),
  });
  const rawCmdDuration = createInstrument({
    kind: "histogram",
    name: "rawkv_cmd_seconds",
    help: "Duration of raw calls.",
    labels: ["type"],
    bounds: powerOfTwoBuckets(0.0005, 29),
  });
  const backoffs = createInstrument({
    kind: "histogram",
    name: "backoff_seconds",
    help: "Backoff time before retries.",
    labels: ["type"],
    bounds: powerOfTwoBuckets(0.0005, 29),
  });
  const conflicts = createInstrument({
    kind: "counter",
    name: "txn_write_conflict_counter",
    help: "Write conflicts.",
    labels: [],
  });
  return (event) => {
    if (event.type === "retry") {
      if (event.waitMs > 0) backoffs(event.waitMs / 1_000, backoffType(event.reason));
      return;
    }
    if (event.type !== "call") return;
    const { operation, error } = event;
    const seconds = event.durationMs / 1_000;
    callDuration(seconds, "tikv", operation, error ?? "");
    const txn = txnType(operation);
    if (txn !== undefined) txnCmdDuration(seconds, txn, "general");
    const raw = rawType(operation);
    if (raw !== undefined) rawCmdDuration(seconds, raw);
    if (operation === "txn.commit" && error === "write-conflict") conflicts(1);
  };
}

/** Metrics of commits, flushes and locks. */
export function transactionMetrics(createInstrument: InstrumentFactory): (event: ClientEvent) => void {
  const onCommit = commitMetrics(createInstrument);
  const onFlush = flushMetrics(createInstrument);
  const locks = createInstrument({
    kind: "counter",
    name: "lock_resolver_actions_total",
    help: "Lock resolver actions.",
    labels: ["type"],
  });
  const resolveTasksGauge = createInstrument({
    kind: "gauge",
    name: "lock_resolver_async_running_tasks",
    help: "Tasks that are resolving locks in the background.",
    labels: ["type"],
    otel: "tikv.client.txn.lock_resolutions",
    unit: "{task}",
  });
  let resolvingTasks = 0;
  const latchWaitDuration = createInstrument({
    kind: "histogram",
    name: "local_latch_wait_seconds",
    help: "Time that commits wait for local latches.",
    labels: [],
    bounds: powerOfTwoBuckets(0.0005, 20),
    otel: "tikv.client.txn.latch.duration",
    unit: "s",
  });
  const fairLocks = createInstrument({
    kind: "counter",
    name: "aggressive_locking_count",
    help: "Keys locked with fair locking.",
    labels: ["type"],
    otel: "tikv.client.txn.fair_locks",
    unit: "{key}",
  });
  const heartbeatDuration = createInstrument({
    kind: "histogram",
    name: "txn_ttl_manager",
    help: "Time that transactions were kept alive by heartbeats.",
    labels: [],
    bounds: powerOfTwoBuckets(1, 20),
    otel: "tikv.client.txn.alive.duration",
    unit: "s",
  });
  const lifetimeExceeded = createInstrument({
    kind: "counter",
    name: "ttl_lifetime_reach_total",
    help: "Transactions that exceeded their maximum age.",
    labels: [],
  });
  const cleanupFailures = createInstrument({
    kind: "counter",
    name: "lock_cleanup_task_total",
    help: "Failed lock cleanups after commit or rollback.",
    labels: ["type"],
    otel: "tikv.client.txn.unfinished",
    unit: "{transaction}",
  });
  const validationDuration = createInstrument({
    kind: "histogram",
    name: "txn_validation_seconds",
    help: "Duration of read validation in serializable commits, by result: ok, conflict or error.",
    labels: ["result"],
    bounds: powerOfTwoBuckets(0.0005, 20),
    otel: "tikv.client.txn.validation.duration",
    unit: "s",
  });
  const readSetSize = createInstrument({
    kind: "histogram",
    name: "txn_read_set_bytes",
    help: "Read set size of validated transactions.",
    labels: [],
    bounds: exponentialBuckets(256, 4, 12),
    otel: "tikv.client.txn.read_set.size",
    unit: "By",
  });
  return (event) => {
    switch (event.type) {
      case "validation": {
        const { error } = event;
        const result = error === undefined ? "ok" : error === "write-conflict" ? "conflict" : "error";
        validationDuration(event.durationMs / 1_000, result);
        return readSetSize(event.sizeBytes);
      }
      case "fair-lock":
        fairLocks(event.keys, "new");
        if (event.reused !== undefined) fairLocks(event.reused, "derived");
        if (event.conflicts > 0) fairLocks(event.conflicts, "locked_with_conflict");
        return;
      case "heartbeat-end":
        heartbeatDuration(event.durationMs / 1_000);
        if (event.isTooOld) lifetimeExceeded(1);
        return;
      case "background":
        if (event.isError) cleanupFailures(1, event.kind === "commit" ? "commit" : "rollback");
        return;
      case "commit":
        return onCommit(event);
      case "flush":
        return onFlush(event);
      case "lock":
        return locks(1, event.action === "wait" ? "not_expired" : "resolve");
      case "lock-resolution":
        resolvingTasks += event.state === "started" ? 1 : -1;
        return resolveTasksGauge(resolvingTasks, "read_resolve");
      case "latch":
        return latchWaitDuration(event.waitMs / 1_000);
    }
  };
}

function commitMetrics(createInstrument: InstrumentFactory): (event: EventOf<"commit">) => void {
  const keys = createInstrument({
    kind: "histogram",
    name: "txn_write_kv_num",
    help: "Keys that a transaction writes.",
    labels: ["scope"],
    bounds: exponentialBuckets(1, 4, 17),
    otel: "tikv.client.txn.keys",
    unit: "{key}",
  });
  const sizes = createInstrument({
    kind: "histogram",
    name: "txn_write_size_bytes",
    help: "Bytes that a transaction writes.",
    labels: ["scope"],
    bounds: exponentialBuckets(16, 4, 17),
    otel: "tikv.client.txn.size",
    unit: "By",
  });
  const regions = createInstrument({
    kind: "histogram",
    name: "txn_regions_num",
    help: "Regions that a transaction writes to.",
    labels: ["type", "scope"],
    bounds: powerOfTwoBuckets(1, 25),
    otel: "tikv.client.txn.regions",
    unit: "{region}",
  });
  const commits = createInstrument({
    kind: "counter",
    help: "Commits by protocol.",
    labels: ["path", "result"],
    otel: "tikv.client.txn.commits",
    unit: "{commit}",
  });
  const commitCounter = (name: string, help: string) =>
    createInstrument({ kind: "counter", name, help, labels: ["type"] });
  const counters = {
    "1pc": commitCounter("one_pc_txn_counter", "One-phase commits."),
    "async": commitCounter("async_commit_txn_counter", "Async commits."),
    "2pc": commitCounter("commit_txn_counter", "Two-phase commits."),
  };
  const assertions = createInstrument({
    kind: "counter",
    name: "prewrite_assertion_count",
    help: "Keys by assertion type.",
    labels: ["type"],
  });
  const backoffDuration = createInstrument({
    kind: "histogram",
    name: "txn_commit_backoff_seconds",
    help: "Total backoff time per commit.",
    labels: [],
    bounds: powerOfTwoBuckets(0.001, 22),
    otel: "tikv.client.txn.commit.backoff.duration",
    unit: "s",
  });
  const backoffCount = createInstrument({
    kind: "histogram",
    name: "txn_commit_backoff_count",
    help: "Backoffs per commit.",
    labels: [],
    bounds: powerOfTwoBuckets(1, 12),
  });
  const commitWaitDuration = createInstrument({
    kind: "histogram",
    name: "txn_lag_commit_ts_wait_seconds",
    help: "Time spent in commit wait.",
    labels: ["result"],
    bounds: powerOfTwoBuckets(0.0005, 16),
    otel: "tikv.client.txn.commit.lag.duration",
    unit: "s",
  });
  const commitWaitRetries = createInstrument({
    kind: "histogram",
    name: "txn_lag_commit_ts_attempt_count",
    help: "TSO retries during commit wait.",
    labels: ["result"],
    bounds: powerOfTwoBuckets(1, 6),
  });
  return (event) => {
    const { path, error, waits, lagMs, lagRetries = 0 } = event;
    const result = error === undefined ? "ok" : "err";
    keys(event.keys, "general");
    sizes(event.sizeBytes, "general");
    if (event.regions > 0) regions(event.regions, "2pc_prewrite", "general");
    commits(1, path, result);
    const [exist, notExist] = event.asserted;
    if (exist > 0) assertions(exist, "exist");
    if (notExist > 0) assertions(notExist, "not-exist");
    assertions(event.keys - exist - notExist, "none");
    counters[path](1, result);
    if (event.hasOnePcFallback) counters["1pc"](1, "fallback");
    if (waits.length > 0) {
      backoffDuration(waits.reduce((sum, { waitedMs }) => sum + waitedMs, 0) / 1_000);
      backoffCount(waits.reduce((sum, { count }) => sum + count, 0));
    }
    if (lagMs === undefined) return;
    commitWaitDuration(lagMs / 1_000, result);
    commitWaitRetries(lagRetries, result);
  };
}

function flushMetrics(createInstrument: InstrumentFactory): (event: EventOf<"flush">) => void {
  const keys = createInstrument({
    kind: "histogram",
    name: "pipelined_flush_len",
    help: "Keys per pipelined flush.",
    labels: [],
    bounds: powerOfTwoBuckets(1_000, 16),
    otel: "tikv.client.txn.flush.keys",
    unit: "{key}",
  });
  const sizes = createInstrument({
    kind: "histogram",
    name: "pipelined_flush_size",
    help: "Bytes per pipelined flush.",
    labels: [],
    bounds: exponentialBuckets(16 * 1024 * 1024, 1.2, 13),
    otel: "tikv.client.txn.flush.size",
    unit: "By",
  });
  const flushDuration = createInstrument({
    kind: "histogram",
    name: "pipelined_flush_duration",
    help: "Duration of pipelined flushes.",
    labels: [],
    bounds: powerOfTwoBuckets(0.0005, 28),
    otel: "tikv.client.txn.flush.duration",
    unit: "s",
  });
  const throttleDuration = createInstrument({
    kind: "histogram",
    name: "pipelined_flush_throttle_seconds",
    help: "Time that pipelined flushes were throttled.",
    labels: [],
    bounds: powerOfTwoBuckets(0.0005, 28),
  });
  return (event) => {
    keys(event.keys);
    sizes(event.sizeBytes);
    flushDuration(event.durationMs / 1_000);
    if (event.pausedMs > 0) throttleDuration(event.pausedMs / 1_000);
  };
}

/** OpenTelemetry's recommended buckets for database operation durations. */
export const CALL_DURATION_BUCKETS = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10] as const;
