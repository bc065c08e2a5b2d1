// SPDX-License-Identifier: Apache-2.0
// Metric definitions shared by both exporters: Prometheus with client-go's names, and OpenTelemetry.

export interface InstrumentSpec {
  /** A summary has only a count and a sum. */
  readonly kind: "counter" | "gauge" | "histogram" | "summary";
  /** The Prometheus name, as in client-go; absent for metrics exported only to OpenTelemetry. */
  readonly name?: string | undefined;
  /** Overrides the configurable default prefix. */
  readonly prefix?: string | undefined;
  readonly help: string;
  readonly labels: readonly string[];
  readonly bounds?: readonly number[] | undefined;
  /** The OpenTelemetry name; absent if another instrument's attributes cover the metric. */
  readonly otel?: string | undefined;
  /** The OpenTelemetry unit. */
  readonly unit?: string | undefined;
}

/** Records a value with its label values. A counter adds the value; `NaN` deletes a gauge's series. */
export type Instrument = (value: number, ...labels: readonly string[]) => void;

export type InstrumentFactory = (spec: InstrumentSpec) => Instrument;

/** Exponential buckets with a factor of 2. */
export function powerOfTwoBuckets(first: number, count: number): readonly number[] {
  return exponentialBuckets(first, 2, count);
}

export function exponentialBuckets(first: number, factor: number, count: number): readonly number[] {
  return Array.from({ length: count }, (_, index) => first * factor ** index);
}
