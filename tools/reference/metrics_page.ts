// SPDX-License-Identifier: Apache-2.0
// Renders the metrics reference from the instruments that the client registers.

import type { InstrumentSpec } from "../../src/observe/measures/instrument.ts";
import { metricsObserver } from "../../src/observe/measures/measure.ts";
import { meteringObserver } from "../../src/observe/meter.ts";

/** Returns the Markdown for all Prometheus and OpenTelemetry metrics. */
export function metricsPage(): string {
  return [
    "# Metrics reference",
    "See [Monitoring](../production/observability.md#metrics) for setup.",
    "## Prometheus",
    "The `prefix` option replaces `tikv_client_go_`. Summaries have a count and a sum, but no quantiles.",
    listOf(prometheusMetrics()),
    "## OpenTelemetry",
    listOf(openTelemetryMetrics()),
  ].join("\n\n");
}

function prometheusMetrics(): Map<string, string> {
  const metrics = new Map<string, string>();
  metricsObserver(({ prefix = "tikv_client_go_", name, kind, help, labels }: InstrumentSpec) => {
    const labelList = labels.length === 0 ? "" : ` Labels: \`${labels.join("`, `")}\`.`;
    if (name !== undefined && !metrics.has(prefix + name)) {
      metrics.set(prefix + name, `(${kind}): ${help}${labelList}`);
    }
    return () => {};
  });
  return metrics;
}

function openTelemetryMetrics(): Map<string, string> {
  const metrics = new Map<string, string>();
  const create = (kind: string) => (name: string, options?: { description?: string; unit?: string }) => {
    const unit = options?.unit === undefined ? "" : `, \`${options.unit}\``;
    if (!metrics.has(name)) metrics.set(name, `(${kind}${unit}): ${options?.description}`);
    return { add: () => {}, record: () => {} };
  };
  meteringObserver({
    createCounter: create("counter"),
    createGauge: create("gauge"),
    createHistogram: create("histogram"),
  }, undefined);
  return metrics;
}

function listOf(metrics: ReadonlyMap<string, string>): string {
  return Array.from(metrics, ([name, text]) => `- **\`${name}\`** ${text}`).sort().join("\n");
}
