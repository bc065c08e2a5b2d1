// SPDX-License-Identifier: Apache-2.0
// Derives a dependency graph from the lists that transactions read, without using timestamps. Under snapshot
// isolation, every cycle has two adjacent anti-dependency edges.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ListAccess, runAppends } from "./appends.ts";
import { History, type TxnRecord } from "./history.ts";
import { resolveOutcomes } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { simulate } from "./simulation.ts";
import { OutcomeStats } from "./workers.ts";

test("list-append: the dependency graph has no cycle that snapshot isolation forbids", async () => {
  const stats = new OutcomeStats();
  let edges = 0;
  const isDefaultSeeds = await forEachSeed(4, (seed) =>
    simulate(seed, {}, async (sim) => {
      const history = new History();
      const accesses = await runAppends(sim, { history, stats });
      return async () => {
        await resolveOutcomes(sim, history);
        // Include read-only snapshot transactions, which never commit.
        edges += assertNoCycle(
          accesses,
          ({ outcome, description }) => outcome === "committed" || description === "snapshot",
        );
        history.check();
      };
    }));
  console.log(`list-append: ${stats}, ${edges} edges`);
  if (isDefaultSeeds) assert.ok(stats.commitRatio > 0.15 && edges > 300);
});

test("list-append: hot-key transactions that are queued and pre-lock their keys satisfy snapshot isolation", async () => {
  const stats = new OutcomeStats();
  let preLockedTxnCount = 0;
  const isDefaultSeeds = await forEachSeed(2, (seed) =>
    simulate(seed, {}, async (sim) => {
      const history = new History();
      const accesses = await runAppends(sim, { history, stats, isHot: true });
      return async () => {
        await resolveOutcomes(sim, history);
        assertNoCycle(accesses, ({ outcome, description }) =>
          outcome === "committed" || description === "snapshot");
        history.check();
        preLockedTxnCount += history.txns.filter(({ outcome, description }) =>
          outcome === "committed" && /^optimistic.*ahead/.test(description)
        ).length;
      };
    }));
  console.log(`list-append on hot keys: ${stats}, ${preLockedTxnCount} locked ahead`);
  if (isDefaultSeeds) assert.ok(preLockedTxnCount > 10);
});

/**
 * Asserts that no cycle exists in which every anti-dependency (rw) directly follows a ww or wr dependency
 * (Cerone and Gotsman, "Analysing Snapshot Isolation", 2016). Returns the number of edges.
 */
function assertNoCycle(accesses: readonly ListAccess[], shouldInclude: (txn: TxnRecord) => boolean): number {
  const longestByList = new Map<string, readonly number[]>();
  for (const { txn, list, observed, appends } of accesses) {
    if (!shouldInclude(txn)) continue;
    const items = appends ? [...observed, txn.id] : observed;
    const longestSoFar = longestByList.get(list) ?? [];
    const [short, long] = items.length < longestSoFar.length ? [items, longestSoFar] : [longestSoFar, items];
    assert.deepEqual(long.slice(0, short.length), short, `two ways in which list ${list} has grown`);
    longestByList.set(list, long);
  }
  const dependencies = new Map<number, Set<number>>();
  const antiDependencies = new Map<number, Set<number>>();
  for (const items of longestByList.values()) {
    items.forEach((item, index) => {
      const before = items[index - 1];
      if (before !== undefined) addEdge(dependencies, before, item);
    });
  }
  for (const { txn, list, observed } of accesses) {
    if (!shouldInclude(txn)) continue;
    const last = observed.at(-1);
    if (last !== undefined) addEdge(dependencies, last, txn.id);
    const next = longestByList.get(list)?.[observed.length];
    if (next !== undefined && next !== txn.id) addEdge(antiDependencies, txn.id, next);
  }
  const graph = new Map<number, Set<number>>();
  for (const [from, successors] of dependencies) {
    for (const to of successors) {
      addEdge(graph, from, to);
      for (const rwSuccessor of antiDependencies.get(to) ?? []) addEdge(graph, from, rwSuccessor);
    }
  }
  assertAcyclic(graph);
  return [...dependencies.values(), ...antiDependencies.values()].reduce(
    (sum, successors) => sum + successors.size,
    0,
  );
}

function addEdge(edges: Map<number, Set<number>>, from: number, to: number): void {
  const successors = edges.get(from);
  if (successors === undefined) edges.set(from, new Set([to]));
  else successors.add(to);
}

function assertAcyclic(edges: ReadonlyMap<number, ReadonlySet<number>>): void {
  const state = new Map<number, "open" | "done">();
  const path: number[] = [];
  const visit = (node: number): void => {
    if (state.get(node) === "done") return;
    assert.notEqual(
      state.get(node),
      "open",
      `a cycle: ${[...path.slice(path.indexOf(node)), node].join(" → ")}`,
    );
    state.set(node, "open");
    path.push(node);
    for (const next of edges.get(node) ?? []) visit(next);
    path.pop();
    state.set(node, "done");
  };
  for (const node of edges.keys()) visit(node);
}
