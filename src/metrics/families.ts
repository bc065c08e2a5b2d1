// SPDX-License-Identifier: Apache-2.0
// Prometheus metric families and their text exposition format.

export interface FamilyOptions {
  readonly name: string;
  readonly help: string;
  /** Label names, in the order in which their values are passed. */
  readonly labels: readonly string[];
}

type MetricType = "counter" | "gauge" | "histogram" | "summary";

/** A node in a trie of label values, which is cheaper to look up than a concatenated key. */
interface TrieNode<S> {
  readonly children: Map<string, TrieNode<S>>;
  readonly parentEdge: { readonly parent: TrieNode<S>; readonly value: string } | undefined;
  series: { readonly values: readonly string[]; readonly state: S } | undefined;
}

/** A metric family: one series per combination of label values. */
abstract class Family<S> {
  readonly #kind: MetricType;
  readonly #options: FamilyOptions;
  readonly #root: TrieNode<S> = { children: new Map(), parentEdge: undefined, series: undefined };
  /** The nodes that hold a series, in creation order. */
  readonly #leaves = new Set<TrieNode<S>>();

  constructor(kind: MetricType, options: FamilyOptions) {
    this.#kind = kind;
    this.#options = options;
  }

  /** Deletes every series in which the label has this value. */
  deleteByLabel(label: string, value: string): void {
    const at = this.#options.labels.indexOf(label);
    if (at < 0) return;
    for (const leaf of this.#leaves) if (leaf.series?.values[at] === value) this.#prune(leaf);
  }

  /** Renders the family; empty if it has no series. */
  lines(commonLabels: readonly string[]): string[] {
    if (this.#leaves.size === 0) return [];
    const { name, help, labels } = this.#options;
    const lines = [`# HELP ${name} ${help}`, `# TYPE ${name} ${this.#kind}`];
    for (const { series } of this.#leaves) {
      if (series === undefined) continue;
      const seriesLabels = series.values.map((value, index) => formatLabel(labels[index] ?? "", value));
      lines.push(...this.samples(name, [...commonLabels, ...seriesLabels], series.state));
    }
    return lines;
  }

  protected series(values: readonly string[]): S {
    const leaf = this.#ensureNode(values);
    if (leaf.series !== undefined) return leaf.series.state;
    leaf.series = { values, state: this.initialState() };
    this.#leaves.add(leaf);
    return leaf.series.state;
  }

  protected deleteSeries(values: readonly string[]): void {
    this.#prune(this.#ensureNode(values));
  }

  #ensureNode(values: readonly string[]): TrieNode<S> {
    let at = this.#root;
    for (const value of values) {
      let next = at.children.get(value);
      if (next === undefined) {
        at.children.set(
          value,
          next = { children: new Map(), parentEdge: { parent: at, value }, series: undefined },
        );
      }
      at = next;
    }
    return at;
  }

  /** Deletes a series and prunes its empty ancestors. */
  #prune(leaf: TrieNode<S>): void {
    leaf.series = undefined;
    this.#leaves.delete(leaf);
    for (let at = leaf; at.parentEdge !== undefined && at.series === undefined && at.children.size === 0;) {
      const { parent, value } = at.parentEdge;
      parent.children.delete(value);
      at = parent;
    }
  }

  protected abstract initialState(): S;
  protected abstract samples(name: string, labels: readonly string[], state: S): string[];
}

export class NumberFamily extends Family<{ value: number }> {
  constructor(kind: "counter" | "gauge", options: FamilyOptions) {
    super(kind, options);
  }

  add(value: number, ...values: readonly string[]): void {
    this.series(values).value += value;
  }

  /** `NaN` deletes the series. */
  set(value: number, ...values: readonly string[]): void {
    if (Number.isNaN(value)) this.deleteSeries(values);
    else this.series(values).value = value;
  }

  protected initialState(): { value: number } {
    return { value: 0 };
  }

  protected samples(name: string, labels: readonly string[], { value }: { value: number }): string[] {
    return [formatSample(name, labels, value)];
  }
}

export class SummaryFamily extends Family<{ count: number; sum: number }> {
  constructor(options: FamilyOptions) {
    super("summary", options);
  }

  observe(value: number, ...values: readonly string[]): void {
    const state = this.series(values);
    state.count++;
    state.sum += value;
  }

  protected initialState(): { count: number; sum: number } {
    return { count: 0, sum: 0 };
  }

  protected samples(
    name: string,
    labels: readonly string[],
    { count, sum }: { readonly count: number; readonly sum: number },
  ): string[] {
    return [formatSample(`${name}_sum`, labels, sum), formatSample(`${name}_count`, labels, count)];
  }
}

interface HistogramState {
  /** Non-cumulative counts per bucket; the last is the overflow bucket. */
  readonly counts: number[];
  sum: number;
}

export class HistogramFamily extends Family<HistogramState> {
  readonly #bounds: readonly number[];

  constructor(options: FamilyOptions & { readonly bounds: readonly number[] }) {
    super("histogram", options);
    this.#bounds = options.bounds;
  }

  observe(value: number, ...values: readonly string[]): void {
    const state = this.series(values);
    let at = 0;
    while (at < this.#bounds.length && value > (this.#bounds[at] ?? Infinity)) at++;
    state.counts[at] = (state.counts[at] ?? 0) + 1;
    state.sum += value;
  }

  protected initialState(): HistogramState {
    return { counts: Array.from({ length: this.#bounds.length + 1 }, () => 0), sum: 0 };
  }

  protected samples(name: string, labels: readonly string[], { counts, sum }: HistogramState): string[] {
    let total = 0;
    const lines = counts.map((count, index) => {
      total += count;
      const bound = this.#bounds[index];
      const le = formatLabel("le", bound === undefined ? "+Inf" : String(bound));
      return formatSample(`${name}_bucket`, [...labels, le], total);
    });
    return [...lines, formatSample(`${name}_sum`, labels, sum), formatSample(`${name}_count`, labels, total)];
  }
}

export function formatLabel(name: string, value: string): string {
  const escaped = value.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
  return `${name}="${escaped}"`;
}

function formatSample(name: string, labels: readonly string[], value: number): string {
  return `${name}${labels.length === 0 ? "" : `{${labels.join(",")}}`} ${value}`;
}
