// SPDX-License-Identifier: Apache-2.0

import { type ClientEvent, METRICS_ONLY, type Observer } from "../observe/events.ts";
import type { Instrument, InstrumentSpec } from "../observe/measures/instrument.ts";
import { metricsObserver } from "../observe/measures/measure.ts";
import { checkEntries, checkNames, optionNames } from "../config/checks.ts";
import { type FamilyOptions, formatLabel, HistogramFamily, NumberFamily, SummaryFamily } from "./families.ts";

/** Options for {@linkcode createMetrics}. */
export interface MetricsOptions {
  /**
   * Prefix of metric names. TiDB dashboards expect `tidb_tikvclient_`.
   *
   * @default {"tikv_client_go_"} as in client-go, so that its dashboards work
   */
  readonly prefix?: string | undefined;
  /** Labels of every sample, such as `{ service: "shop" }`. */
  readonly labels?: Readonly<Record<string, string>> | undefined;
}

/** Prometheus metrics of one or more clients. */
export interface Metrics {
  /** Pass this as the `observe` option of each client to measure. */
  readonly observe: Observer;
  /** The `content-type` of the exposition format. */
  readonly contentType: string;
  /** Renders all metrics in the Prometheus text format. */
  text(): string;
}

/**
 * Creates Prometheus metrics with client-go's names and labels, so that its dashboards work. The `store`
 * label is the store's address.
 *
 * @example A Prometheus scrape endpoint
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { createMetrics } from "@tikv/client/metrics";
 *
 * const metrics = createMetrics({ labels: { service: "shop" } });
 * const client = await connect("http://127.0.0.1:2379", { observe: metrics.observe });
 * await client.transaction((txn) => txn.put("greeting", "hello"));
 *
 * function handleScrape(): Response {
 *   return new Response(metrics.text(), { headers: { "content-type": metrics.contentType } });
 * }
 * const page = await handleScrape().text();
 * assert.match(page, /^tikv_client_go_txn_cmd_duration_seconds_count\{service="shop",type="commit",.*\} 1$/m);
 * await client.close();
 * ```
 */
export function createMetrics(options: MetricsOptions = {}): Metrics {
  checkNames("the options of the metrics", options, OPTION_NAMES);
  const { prefix = "tikv_client_go_" } = options;
  if (typeof prefix !== "string" || !NAME_PATTERN.test(`${prefix}x`)) {
    throw new RangeError(
      `Invalid metric prefix ${JSON.stringify(prefix)}: expected letters, digits and "_"`,
    );
  }
  const families = new ClientFamilies(prefix);
  const commonLabels = checkEntries("labels", options.labels ?? {}).map(([name, value]) => {
    if (!NAME_PATTERN.test(name) || name.startsWith("__")) {
      throw new RangeError(`Cannot use ${JSON.stringify(name)} as a label: expected letters, digits and "_"`);
    }
    if (families.labels.has(name)) {
      throw new RangeError(
        `Label "${name}" is reserved by the client's metrics: use another name, such as "app_${name}"`,
      );
    }
    return formatLabel(name, String(value));
  });
  return {
    observe: Object.assign((event: ClientEvent) => families.record(event), { [METRICS_ONLY]: true }),
    contentType: "text/plain; version=0.0.4; charset=utf-8",
    text: () => families.lines(commonLabels).join("\n") + "\n",
  };
}

/** The metric families of all clients that share one scrape endpoint. */
class ClientFamilies {
  /** The label names in use. Prometheus rejects a scrape in which a sample has a label twice. */
  readonly labels: Set<string> = new Set(["le", "quantile"]);
  /** Families by name, in creation order. */
  readonly #families = new Map<string, AnyFamily>();
  readonly #prefix: string;
  readonly #metricsObserver: Observer;
  /** Addresses of the stores that were removed or moved since the last scrape. */
  readonly #removedAddresses = new Set<string>();

  constructor(prefix: string) {
    this.#prefix = prefix;
    this.#metricsObserver = metricsObserver((spec) => this.#createInstrument(spec));
  }

  record(event: ClientEvent): void {
    this.#metricsObserver(event);
    if (event.type !== "store") return;
    // The address is no longer in use, so its series would stay in the output with stale values.
    if (event.state === "removed") this.#deleteStoreSeries(event.address);
    if (event.state === "moved" && event.previousAddress !== undefined) {
      this.#deleteStoreSeries(event.previousAddress);
    }
  }

  lines(commonLabels: readonly string[]): string[] {
    // Requests that were still in flight may have recreated the series of a removed store.
    for (const address of this.#removedAddresses) this.#deleteStoreSeries(address);
    this.#removedAddresses.clear();
    return [...this.#families.values()].flatMap((family) => family.lines(commonLabels));
  }

  #deleteStoreSeries(address: string): void {
    this.#removedAddresses.add(address);
    for (const family of this.#families.values()) {
      for (const label of STORE_LABELS) family.deleteByLabel(label, address);
    }
  }

  #createInstrument(spec: InstrumentSpec): Instrument {
    const { prefix = this.#prefix, name: baseName, help, labels, kind } = spec;
    if (baseName === undefined) return () => {};
    for (const label of labels) this.labels.add(label);
    const name = prefix + baseName;
    const family = this.#families.get(name) ?? createFamily(spec, { name, help, labels });
    this.#families.set(name, family);
    if (!(family instanceof NumberFamily)) {
      return (value, ...labelValues) => family.observe(value, ...labelValues);
    }
    return kind === "gauge"
      ? (value, ...labelValues) => family.set(value, ...labelValues)
      : (value, ...labelValues) => family.add(value, ...labelValues);
  }
}

type AnyFamily = HistogramFamily | NumberFamily | SummaryFamily;

function createFamily({ kind, bounds = [] }: InstrumentSpec, options: FamilyOptions): AnyFamily {
  if (kind === "histogram") return new HistogramFamily({ ...options, bounds });
  return kind === "summary" ? new SummaryFamily(options) : new NumberFamily(kind, options);
}

/** The labels whose value is a store address. */
const STORE_LABELS = ["store", "target", "address", "store_ip", "from_store", "to_store", "scope"] as const;

const NAME_PATTERN = /^[a-zA-Z_][a-zA-Z0-9_]*$/;
const OPTION_NAMES: ReadonlySet<string> = optionNames<MetricsOptions>({ prefix: true, labels: true });
