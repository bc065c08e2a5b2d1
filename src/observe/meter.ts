// SPDX-License-Identifier: Apache-2.0
// The subset of OpenTelemetry's metrics API that is used, typed structurally to avoid a dependency.

import type { Observer } from "./events.ts";
import { CALL_DURATION_BUCKETS } from "./measures/calls.ts";
import type { Instrument, InstrumentSpec } from "./measures/instrument.ts";
import { metricsObserver } from "./measures/measure.ts";
import type { SpanValue } from "./tracer.ts";

/** Options for an OpenTelemetry instrument. */
export interface InstrumentOptions {
  /** A description of the metric. */
  description?: string;
  /** The unit, such as `s` for seconds. */
  unit?: string;
  /** Aggregation hints for the SDK. */
  advice?: { explicitBucketBoundaries?: number[] };
}

/** The subset of an OpenTelemetry `Meter` that is used. */
export interface MeterLike {
  /** Creates a histogram. */
  createHistogram(name: string, options?: InstrumentOptions): {
    record(value: number, attributes?: Record<string, SpanValue>): void;
  };
  /** Creates a monotonic counter. */
  createCounter(name: string, options?: InstrumentOptions): {
    add(value: number, attributes?: Record<string, SpanValue>): void;
  };
  /** Creates a gauge; absent in older OpenTelemetry versions. */
  createGauge?(name: string, options?: InstrumentOptions): {
    record(value: number, attributes?: Record<string, SpanValue>): void;
  };
}

/**
 * Returns an observer that records OpenTelemetry's standard database metrics, and client-specific metrics
 * under `tikv.client.`.
 */
export function meteringObserver(meter: MeterLike, namespace: string | undefined): Observer {
  const durationHistogram = (name: string, description: string): ReturnType<MeterLike["createHistogram"]> =>
    meter.createHistogram(name, {
      description,
      unit: "s",
      advice: { explicitBucketBoundaries: [...CALL_DURATION_BUCKETS] },
    });
  const calls = durationHistogram("db.client.operation.duration", "Duration of database client operations.");
  const requests = durationHistogram(
    "tikv.client.request.duration",
    "Duration of requests to stores and PD.",
  );
  const backoffDuration = durationHistogram("tikv.client.backoff.duration", "Backoff time before retries.");
  const loads = durationHistogram("tikv.client.region.load.duration", "Duration of region lookups.");
  const errors = meter.createCounter("tikv.client.region.errors", {
    description: "Region errors returned by stores.",
    unit: "{error}",
  });
  const locks = meter.createCounter("tikv.client.locks", {
    description: "Locks of other transactions encountered.",
    unit: "{lock}",
  });
  const commonAttributes: Record<string, SpanValue> = { "db.system.name": "tikv" };
  if (namespace !== undefined) commonAttributes["db.namespace"] = namespace;
  const recordSharedMetrics = metricsObserver((spec) => createInstrument(meter, spec, commonAttributes));
  return (event) => {
    recordSharedMetrics(event);
    switch (event.type) {
      case "call": {
        const attributes = { ...commonAttributes, "db.operation.name": event.operation };
        return calls.record(
          event.durationMs / 1_000,
          event.error === undefined ? attributes : { ...attributes, "error.type": event.error },
        );
      }
      case "rpc": {
        const attributes: Record<string, SpanValue> = {
          ...commonAttributes,
          "rpc.method": event.method,
          "server.address": event.address,
        };
        if (event.source !== undefined) attributes["tikv.source"] = event.source;
        if (event.isStaleRead === true) attributes["tikv.stale_read"] = true;
        if (event.isError) attributes["error.type"] = event.error ?? "other";
        return requests.record(event.durationMs / 1_000, attributes);
      }
      case "retry":
        if (event.waitMs > 0) {
          backoffDuration.record(event.waitMs / 1_000, { ...commonAttributes, "tikv.reason": event.reason });
        }
        return;
      case "region-load":
        return loads.record(event.durationMs / 1_000, commonAttributes);
      case "region-error":
        return errors.add(1, {
          ...commonAttributes,
          "tikv.reason": event.reason,
          "server.address": event.address,
        });
      case "lock":
        return locks.add(event.locks, { ...commonAttributes, "tikv.action": event.action });
    }
  };
}

/** Creates an OpenTelemetry instrument; a no-op for a metric without an OpenTelemetry name. */
function createInstrument(
  meter: MeterLike,
  { kind, otel, help: description, unit, labels, bounds }: InstrumentSpec,
  commonAttributes: Record<string, SpanValue>,
): Instrument {
  if (otel === undefined) return () => {};
  const toAttributes = (values: readonly string[]): Record<string, SpanValue> => {
    const attributes = { ...commonAttributes };
    values.forEach((value, index) => {
      const label = labels[index] ?? "";
      attributes[ATTRIBUTES[label] ?? `tikv.${label}`] = value;
    });
    return attributes;
  };
  const options: InstrumentOptions = { description };
  if (unit !== undefined) options.unit = unit;
  if (kind === "counter") {
    const counter = meter.createCounter(otel, options);
    return (value, ...values) => counter.add(value, toAttributes(values));
  }
  if (kind === "gauge") {
    const gauge = meter.createGauge?.(otel, options);
    return (value, ...values) => gauge?.record(value, toAttributes(values));
  }
  if (bounds !== undefined) options.advice = { explicitBucketBoundaries: [...bounds] };
  const histogram = meter.createHistogram(otel, options);
  return (value, ...values) => histogram.record(value, toAttributes(values));
}

/** Labels that map to semantic convention attributes. */
const ATTRIBUTES: Readonly<Record<string, string>> = {
  store: "server.address",
  target: "server.address",
  address: "server.address",
};
