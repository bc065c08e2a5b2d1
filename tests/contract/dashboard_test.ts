// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { createMetrics } from "../../src/metrics/mod.ts";
import { injectFaults, loseStore, runWorkload, startObserved } from "../helpers/observed_workload.ts";

interface Panel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
}

interface Series {
  readonly name: string;
  readonly labels: ReadonlyMap<string, string>;
}

/** Labels that Prometheus adds when it scrapes. */
const ADDED = new Set(["job", "instance"]);

function seriesOf(page: string): Series[] {
  return page.split("\n").flatMap((line) => {
    const [, name, labels = ""] = /^(\w+)(?:\{(.*)\})? \S+$/.exec(line) ?? [];
    if (name === undefined) return [];
    return [{
      name,
      labels: new Map([...labels.matchAll(/(\w+)="([^"]*)"/g)].map(([, k = "", v = ""]) => [k, v])),
    }];
  });
}

/** Asserts that a query selects at least one series, and that it has the labels in `by (…)`. */
function assertHasSeries(series: readonly Series[], { title, expr }: { title: string; expr: string }): void {
  const groups = [...expr.matchAll(/by \(([^)]*)\)/g)].flatMap(([, names = ""]) => names.split(/, */));
  const selectors = [...expr.matchAll(/(\w+)\{([^}]*)\}/g)];
  assert.ok(selectors.length > 0, `${title}: ${expr}`);
  for (const [text, name, matchers = ""] of selectors) {
    const wanted = [...matchers.matchAll(/(\w+)(=|!=|=~)"([^"]*)"/g)].filter(([, label = ""]) =>
      !ADDED.has(label)
    );
    const found = series.filter((one) =>
      one.name === name && wanted.every(([, label = "", operator, value]) => {
        assert.notEqual(operator, "=~", `${title}: regex matchers are not supported`);
        return (one.labels.get(label) === value) === (operator === "=");
      })
    );
    assert.ok(found.length > 0, `${title}: nothing is exported for ${text}`);
    for (const label of groups) {
      assert.ok(found[0]?.labels.has(label), `${title}: ${name} has no label "${label}"`);
    }
  }
}

test("every dashboard query matches a series that the client exports", async () => {
  const metrics = createMetrics();
  await using fixture = await startObserved(metrics.observe);
  await runWorkload(fixture.client, 1);
  await injectFaults(fixture);
  await loseStore(fixture, () => metrics.text().includes("store_liveness_state"));
  await runWorkload(fixture.client, 2);
  const series = seriesOf(metrics.text());
  const file = new URL("../../docs/grafana/tikv-client.json", import.meta.url);
  const { panels } = JSON.parse(await readFile(file, "utf8")) as { readonly panels: readonly Panel[] };
  const queries = panels.flatMap(({ title, targets = [] }) => targets.map(({ expr }) => ({ title, expr })));
  assert.ok(queries.length > 20);
  for (const query of queries) assertHasSeries(series, query);
});
