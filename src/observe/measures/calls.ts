// SPDX-License-Identifier: Apache-2.0
// Metrics of API calls and transactions.

import type { ClientEvent, EventOf } from "../events.ts";
import { doubling, growing, type InstrumentMaker } from "./instrument.ts";
import { backoffType, rawType, txnType } from "./names.ts";

export function callMeasures(make: InstrumentMaker): (event: ClientEvent) => void {
  const calls = make({
    kind: "histogram",
    prefix: "",
    name: "db_client_operation_duration_seconds",
    help: "Duration of API calls.",
    labels: ["db_system_name", "db_operation_name", "error_type"],
    bounds: CALL_SECONDS,
  });
  const txnCalls = make({
    kind: "histogram",
    name: "txn_cmd_duration_seconds",
    help: "Duration of transaction and snapshot calls.",
    labels: ["type", "scope"],
    bounds: doubling(0.0005, 29),
  });
  const rawCalls = make({
    kind: "histogram",
    name: "rawkv_cmd_seconds",
    help: "Duration of raw calls.",
    labels: ["type"],
    bounds: doubling(0.0005, 29),
  });
  const waits = make({
    kind: "histogram",
    name: "backoff_seconds",
    help: "Backoff time before retries.",
    labels: ["type"],
    bounds: doubling(0.0005, 29),
  });
  const conflicts = make({
    kind: "counter",
    name: "txn_write_conflict_counter",
    help: "Write conflicts.",
    labels: [],
  });
  return (event) => {
    if (event.type === "retry") {
      if (event.waitMs > 0) waits(event.waitMs / 1_000, backoffType(event.reason));
      return;
    }
    if (event.type !== "call") return;
    const { operation, error } = event;
    const seconds = event.durationMs / 1_000;
    calls(seconds, "tikv", operation, error ?? "");
    const txn = txnType(operation);
    if (txn !== undefined) txnCalls(seconds, txn, "general");
    const raw = rawType(operation);
    if (raw !== undefined) rawCalls(seconds, raw);
    if (operation === "txn.commit" && error === "write-conflict") conflicts(1);
  };
}

/** Metrics of commits, flushes and locks. */
export function transactionMeasures(make: InstrumentMaker): (event: ClientEvent) => void {
  const onCommit = commitMeasures(make);
  const onFlush = flushMeasures(make);
  const locks = make({
    kind: "counter",
    name: "lock_resolver_actions_total",
    help: "Lock resolver actions.",
    labels: ["type"],
  });
  const resolving = make({
    kind: "gauge",
    name: "lock_resolver_async_running_tasks",
    help: "Tasks that are resolving locks in the background.",
    labels: ["type"],
    otel: "tikv.client.txn.lock_resolutions",
    unit: "{task}",
  });
  let resolvingTasks = 0;
  const latches = make({
    kind: "histogram",
    name: "local_latch_wait_seconds",
    help: "Time that commits wait for local latches.",
    labels: [],
    bounds: doubling(0.0005, 20),
    otel: "tikv.client.txn.latch.duration",
    unit: "s",
  });
  const fairLocks = make({
    kind: "counter",
    name: "aggressive_locking_count",
    help: "Keys locked with fair locking.",
    labels: ["type"],
    otel: "tikv.client.txn.fair_locks",
    unit: "{key}",
  });
  const lifetimes = make({
    kind: "histogram",
    name: "txn_ttl_manager",
    help: "Time that transactions were kept alive by heartbeats.",
    labels: [],
    bounds: doubling(1, 20),
    otel: "tikv.client.txn.alive.duration",
    unit: "s",
  });
  const tooOld = make({
    kind: "counter",
    name: "ttl_lifetime_reach_total",
    help: "Transactions that exceeded their maximum age.",
    labels: [],
  });
  const cleanups = make({
    kind: "counter",
    name: "lock_cleanup_task_total",
    help: "Failed lock cleanups after commit or rollback.",
    labels: ["type"],
    otel: "tikv.client.txn.unfinished",
    unit: "{transaction}",
  });
  const validations = make({
    kind: "histogram",
    name: "txn_validation_seconds",
    help: "Duration of read validation in serializable commits, by result: ok, conflict or error.",
    labels: ["result"],
    bounds: doubling(0.0005, 20),
    otel: "tikv.client.txn.validation.duration",
    unit: "s",
  });
  const readSets = make({
    kind: "histogram",
    name: "txn_read_set_bytes",
    help: "Read set size of validated transactions.",
    labels: [],
    bounds: growing(256, 4, 12),
    otel: "tikv.client.txn.read_set.size",
    unit: "By",
  });
  return (event) => {
    switch (event.type) {
      case "validation": {
        const { error } = event;
        const result = error === undefined ? "ok" : error === "write-conflict" ? "conflict" : "error";
        validations(event.durationMs / 1_000, result);
        return readSets(event.sizeBytes);
      }
      case "fair-lock":
        fairLocks(event.keys, "new");
        if (event.reused !== undefined) fairLocks(event.reused, "derived");
        if (event.conflicts > 0) fairLocks(event.conflicts, "locked_with_conflict");
        return;
      case "heartbeat-end":
        lifetimes(event.durationMs / 1_000);
        if (event.isTooOld) tooOld(1);
        return;
      case "background":
        if (event.isError) cleanups(1, event.kind === "commit" ? "commit" : "rollback");
        return;
      case "commit":
        return onCommit(event);
      case "flush":
        return onFlush(event);
      case "lock":
        return locks(1, event.action === "wait" ? "not_expired" : "resolve");
      case "lock-resolution":
        resolvingTasks += event.state === "started" ? 1 : -1;
        return resolving(resolvingTasks, "read_resolve");
      case "latch":
        return latches(event.waitMs / 1_000);
    }
  };
}

function commitMeasures(make: InstrumentMaker): (event: EventOf<"commit">) => void {
  const keys = make({
    kind: "histogram",
    name: "txn_write_kv_num",
    help: "Keys that a transaction writes.",
    labels: ["scope"],
    bounds: growing(1, 4, 17),
    otel: "tikv.client.txn.keys",
    unit: "{key}",
  });
  const sizes = make({
    kind: "histogram",
    name: "txn_write_size_bytes",
    help: "Bytes that a transaction writes.",
    labels: ["scope"],
    bounds: growing(16, 4, 17),
    otel: "tikv.client.txn.size",
    unit: "By",
  });
  const regions = make({
    kind: "histogram",
    name: "txn_regions_num",
    help: "Regions that a transaction writes to.",
    labels: ["type", "scope"],
    bounds: doubling(1, 25),
    otel: "tikv.client.txn.regions",
    unit: "{region}",
  });
  const commits = make({
    kind: "counter",
    help: "Commits by protocol.",
    labels: ["path", "result"],
    otel: "tikv.client.txn.commits",
    unit: "{commit}",
  });
  const byPath = (name: string, help: string) => make({ kind: "counter", name, help, labels: ["type"] });
  const counters = {
    "1pc": byPath("one_pc_txn_counter", "One-phase commits."),
    "async": byPath("async_commit_txn_counter", "Async commits."),
    "2pc": byPath("commit_txn_counter", "Two-phase commits."),
  };
  const assertions = make({
    kind: "counter",
    name: "prewrite_assertion_count",
    help: "Keys by assertion type.",
    labels: ["type"],
  });
  const waitTimes = make({
    kind: "histogram",
    name: "txn_commit_backoff_seconds",
    help: "Total backoff time per commit.",
    labels: [],
    bounds: doubling(0.001, 22),
    otel: "tikv.client.txn.commit.backoff.duration",
    unit: "s",
  });
  const waitCounts = make({
    kind: "histogram",
    name: "txn_commit_backoff_count",
    help: "Backoffs per commit.",
    labels: [],
    bounds: doubling(1, 12),
  });
  const lagTimes = make({
    kind: "histogram",
    name: "txn_lag_commit_ts_wait_seconds",
    help: "Time spent in commit wait.",
    labels: ["result"],
    bounds: doubling(0.0005, 16),
    otel: "tikv.client.txn.commit.lag.duration",
    unit: "s",
  });
  const lagCounts = make({
    kind: "histogram",
    name: "txn_lag_commit_ts_attempt_count",
    help: "TSO retries during commit wait.",
    labels: ["result"],
    bounds: doubling(1, 6),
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
      waitTimes(waits.reduce((sum, { waitedMs }) => sum + waitedMs, 0) / 1_000);
      waitCounts(waits.reduce((sum, { count }) => sum + count, 0));
    }
    if (lagMs === undefined) return;
    lagTimes(lagMs / 1_000, result);
    lagCounts(lagRetries, result);
  };
}

function flushMeasures(make: InstrumentMaker): (event: EventOf<"flush">) => void {
  const keys = make({
    kind: "histogram",
    name: "pipelined_flush_len",
    help: "Keys per pipelined flush.",
    labels: [],
    bounds: doubling(1_000, 16),
    otel: "tikv.client.txn.flush.keys",
    unit: "{key}",
  });
  const sizes = make({
    kind: "histogram",
    name: "pipelined_flush_size",
    help: "Bytes per pipelined flush.",
    labels: [],
    bounds: growing(16 * 1024 * 1024, 1.2, 13),
    otel: "tikv.client.txn.flush.size",
    unit: "By",
  });
  const times = make({
    kind: "histogram",
    name: "pipelined_flush_duration",
    help: "Duration of pipelined flushes.",
    labels: [],
    bounds: doubling(0.0005, 28),
    otel: "tikv.client.txn.flush.duration",
    unit: "s",
  });
  const pauses = make({
    kind: "histogram",
    name: "pipelined_flush_throttle_seconds",
    help: "Time that pipelined flushes were throttled.",
    labels: [],
    bounds: doubling(0.0005, 28),
  });
  return (event) => {
    keys(event.keys);
    sizes(event.sizeBytes);
    times(event.durationMs / 1_000);
    if (event.pausedMs > 0) pauses(event.pausedMs / 1_000);
  };
}

/** OpenTelemetry's recommended buckets for database operation durations. */
export const CALL_SECONDS = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10] as const;
