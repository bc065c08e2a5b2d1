// SPDX-License-Identifier: Apache-2.0
// Generates the Grafana dashboard. Run this file to update it.

import { writeFile } from "node:fs/promises";

export const DASHBOARD_FILE = "docs/grafana/tikv-client.json";

interface Panel {
  readonly title: string;
  readonly description: string;
  readonly unit: "s" | "ops" | "short" | "bytes" | "Bps" | "percentunit";
  /** Query by legend; `{{label}}` is the value of a label. */
  readonly queries: Readonly<Record<string, string>>;
  readonly isStacked?: boolean;
  /** The threshold above which the chart is red. */
  readonly threshold?: number;
  /** The series count failures, so an empty chart shows "None" instead of "No data". */
  readonly countsFailures?: boolean;
}

interface Row {
  readonly title: string;
  readonly panels: readonly Panel[];
}

/** The label selector of every query. */
const SELECTOR = 'job=~"$job",instance=~"$instance"';

function rate(metric: string, matchers = ""): string {
  return `rate(${metric}{${SELECTOR}${matchers}}[$__rate_interval])`;
}

function quantile(q: number, metric: string, by = "", matchers = ""): string {
  const labels = by === "" ? "le" : `le, ${by}`;
  return `histogram_quantile(${q}, sum by (${labels}) (${rate(`${metric}_bucket`, matchers)}))`;
}

function mean(metric: string, by = "", matchers = ""): string {
  const sum = by === "" ? "sum" : `sum by (${by}) `;
  return `${sum}(${rate(`${metric}_sum`, matchers)}) / ${sum}(${rate(`${metric}_count`, matchers)})`;
}

const CALLS = "db_client_operation_duration_seconds";
const GO = "tikv_client_go_";

const ROWS: readonly Row[] = [
  {
    title: "Client calls",
    panels: [
      {
        title: "Calls",
        description: "Completed calls by name. A transaction and each call in it are counted separately.",
        unit: "ops",
        queries: { "{{db_operation_name}}": `sum by (db_operation_name) (${rate(`${CALLS}_count`)})` },
      },
      {
        title: "Call latency, p99",
        description: "Includes retries and lock waits.",
        unit: "s",
        queries: { "{{db_operation_name}}": quantile(0.99, CALLS, "db_operation_name") },
      },
      {
        title: "Failed calls",
        description: "By error kind, including conflicts that client.transaction() retried.",
        unit: "ops",
        countsFailures: true,
        queries: {
          "{{error_type}}": `sum by (error_type) (${rate(`${CALLS}_count`, ',error_type!=""')})`,
        },
        isStacked: true,
      },
      {
        title: "Backoff",
        description: "Total seconds of backoff per second, by reason.",
        unit: "short",
        countsFailures: true,
        queries: { "{{type}}": `sum by (type) (${rate(`${GO}backoff_seconds_sum`)})` },
        isStacked: true,
      },
    ],
  },
  {
    title: "Stores",
    panels: [
      {
        title: "Requests",
        description: "Completed requests by store.",
        unit: "ops",
        queries: { "{{store}}": `sum by (store) (${rate(`${GO}request_seconds_count`)})` },
      },
      {
        title: "Request latency, p99",
        description: "An outlier indicates a slow store or network path.",
        unit: "s",
        queries: { "{{store}}": quantile(0.99, `${GO}request_seconds`, "store") },
      },
      {
        title: "Request latency by stage",
        description: "Mean time in the client's queue, and from sending to the response.",
        unit: "s",
        queries: {
          "queue": mean(`${GO}batch_request_stage_duration_seconds`, "", ',stage="batch_wait"'),
          "store and network": mean(`${GO}batch_request_stage_duration_seconds`, "", ',stage="recv_wait"'),
        },
        isStacked: true,
      },
      {
        title: "Network latency, p99",
        description: "Request latency minus the time reported by the store, including queues.",
        unit: "s",
        queries: { "{{store}}": quantile(0.99, `${GO}rpc_net_latency_seconds`, "store") },
      },
      {
        title: "Region errors",
        description: "Some are normal when data moves. Many of server_is_busy are not.",
        unit: "ops",
        countsFailures: true,
        queries: { "{{type}}": `sum by (type) (${rate(`${GO}region_err_total`)})` },
        isStacked: true,
      },
      {
        title: "RPC failures",
        description: "By store and error kind.",
        unit: "ops",
        countsFailures: true,
        queries: { "{{store}} {{type}}": `sum by (store, type) (${rate(`${GO}rpc_err_total`)})` },
        isStacked: true,
      },
      {
        title: "Unreachable stores",
        description: "1 while a store is unreachable from this process.",
        unit: "short",
        queries: { "{{store}}": `max by (store) (${GO}store_liveness_state{${SELECTOR}})` },
        threshold: 1,
      },
      {
        title: "Store slow score",
        description: "Reported by each store, from 1 to 100. Replica reads avoid stores at 80 or above.",
        unit: "short",
        countsFailures: true,
        queries: { "{{store}}": `max by (store) (${GO}feedback_slow_score{${SELECTOR}})` },
        threshold: 80,
      },
    ],
  },
  {
    title: "PD",
    panels: [
      {
        title: "TSO wait",
        description: "Time spent waiting for a timestamp.",
        unit: "s",
        queries: {
          "p50": quantile(0.5, `${GO}ts_future_wait_seconds`),
          "p99": quantile(0.99, `${GO}ts_future_wait_seconds`),
        },
      },
      {
        title: "PD request latency, p99",
        description: "By request type.",
        unit: "s",
        queries: { "{{type}}": quantile(0.99, "pd_client_request_handle_requests_duration_seconds", "type") },
      },
      {
        title: "Region lookups",
        description: "By reason. A sustained high rate suggests that the region cache is too small.",
        unit: "ops",
        queries: { "{{reason}}": `sum by (reason) (${rate(`${GO}load_region_total`)})` },
        isStacked: true,
      },
    ],
  },
  {
    title: "Transactions",
    panels: [
      {
        title: "Commits",
        description: "By commit protocol.",
        unit: "ops",
        queries: {
          "1PC": `sum(${rate(`${GO}one_pc_txn_counter`, ',type="ok"')})`,
          "async": `sum(${rate(`${GO}async_commit_txn_counter`, ',type="ok"')})`,
          "2PC": `sum(${rate(`${GO}commit_txn_counter`, ',type="ok"')})`,
        },
        isStacked: true,
      },
      {
        title: "Conflicts and locks",
        description: "Write conflicts and lock contention.",
        unit: "ops",
        countsFailures: true,
        queries: {
          "conflicts": `sum(${rate(`${GO}txn_write_conflict_counter`)})`,
          "locks: {{type}}": `sum by (type) (${rate(`${GO}lock_resolver_actions_total`)})`,
        },
      },
      {
        title: "Keys per transaction",
        description: "Keys written per transaction.",
        unit: "short",
        queries: {
          "p50": quantile(0.5, `${GO}txn_write_kv_num`),
          "p99": quantile(0.99, `${GO}txn_write_kv_num`),
        },
      },
    ],
  },
  {
    title: "Connections",
    panels: [
      {
        title: "Batch size",
        description: "Mean commands per batch, by store. Batches grow with load.",
        unit: "short",
        queries: { "{{target}}": mean(`${GO}batch_requests`, "target") },
      },
      {
        title: "Lost connections",
        description: "Lost connections and failed connection attempts.",
        unit: "ops",
        countsFailures: true,
        queries: { "{{address}}": `sum by (address) (${rate(`${GO}connection_transient_failure_count`)})` },
      },
      {
        title: "Late responses",
        description: "Responses to canceled or timed-out requests.",
        unit: "ops",
        countsFailures: true,
        queries: {
          "{{target}}": `sum by (target) (${rate(`${GO}batch_stream_outdated_response_count`)})`,
        },
      },
    ],
  },
];

/** Returns the dashboard's JSON model. */
export function dashboard(): Record<string, unknown> {
  const panels: Record<string, unknown>[] = [];
  let y = 0;
  for (const { title, panels: rowPanels } of ROWS) {
    panels.push({
      type: "row",
      id: panels.length + 1,
      title,
      collapsed: false,
      gridPos: { x: 0, y, w: 24, h: 1 },
    });
    y++;
    const perLine = rowPanels.length % 4 === 0 ? 4 : 3;
    rowPanels.forEach((panel, index) => {
      const width = 24 / perLine;
      const line = Math.floor(index / perLine);
      const gridPos = { x: index % perLine * width, y: y + line * HEIGHT, w: width, h: HEIGHT };
      panels.push(chart(panel, { id: panels.length + 1, gridPos }));
    });
    y += Math.ceil(rowPanels.length / perLine) * HEIGHT;
  }
  return {
    title: "TiKV client for TypeScript",
    uid: "tikv-client-ts",
    tags: ["tikv"],
    schemaVersion: 39,
    editable: true,
    graphTooltip: 1,
    time: { from: "now-1h", to: "now" },
    refresh: "30s",
    templating: {
      list: [
        { name: "datasource", label: "Data source", type: "datasource", query: "prometheus" },
        templateVariable("job", "Job", `label_values(${CALLS}_count, job)`),
        templateVariable("instance", "Instance", `label_values(${CALLS}_count{job=~"$job"}, instance)`),
      ],
    },
    panels,
  };
}

function chart(
  { title, description, unit, queries, isStacked = false, threshold, countsFailures = false }: Panel,
  place: Readonly<Record<string, unknown>>,
): Record<string, unknown> {
  const steps = [
    { color: "green", value: null },
    ...(threshold === undefined ? [] : [{ color: "red", value: threshold }]),
  ];
  return {
    type: "timeseries",
    ...place,
    title,
    description,
    datasource: SOURCE,
    fieldConfig: {
      defaults: {
        unit,
        min: 0,
        ...(countsFailures ? { noValue: "None" } : {}),
        thresholds: { mode: "absolute", steps },
        custom: {
          lineWidth: 1,
          fillOpacity: isStacked ? 30 : 0,
          showPoints: "never",
          stacking: { mode: isStacked ? "normal" : "none", group: "A" },
          thresholdsStyle: { mode: threshold === undefined ? "off" : "line" },
        },
      },
      overrides: [],
    },
    options: {
      legend: { displayMode: "list", placement: "bottom", showLegend: true },
      tooltip: { mode: "multi", sort: "desc" },
    },
    targets: Object.entries(queries).map(([legendFormat, expr], index) => ({
      refId: String.fromCharCode(65 + index),
      datasource: SOURCE,
      expr,
      legendFormat,
    })),
  };
}

function templateVariable(name: string, label: string, query: string): Record<string, unknown> {
  return {
    name,
    label,
    type: "query",
    datasource: SOURCE,
    query: { query, refId: name },
    refresh: 2,
    includeAll: true,
    multi: true,
    allValue: ".*",
    current: { text: "All", value: "$__all" },
  };
}

const SOURCE = { type: "prometheus", uid: "${datasource}" };
const HEIGHT = 8;

/** Returns the contents of the dashboard file. */
export function dashboardText(): string {
  return `${JSON.stringify(dashboard(), null, 2)}\n`;
}

if (import.meta.main) await writeFile(DASHBOARD_FILE, dashboardText());
