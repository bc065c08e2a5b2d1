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
          ({ outcome, what }) => outcome === "committed" || what === "snapshot",
        );
        history.check();
      };
    }));
  console.log(`list-append: ${stats}, ${edges} edges`);
  if (isDefaultSeeds) assert.ok(stats.commitRatio > 0.15 && edges > 300);
});

test("list-append: hot-key transactions that are queued and pre-lock their keys satisfy snapshot isolation", async () => {
  const stats = new OutcomeStats();
  let lockedAhead = 0;
  const isDefaultSeeds = await forEachSeed(2, (seed) =>
    simulate(seed, {}, async (sim) => {
      const history = new History();
      const accesses = await runAppends(sim, { history, stats, isHot: true });
      return async () => {
        await resolveOutcomes(sim, history);
        assertNoCycle(accesses, ({ outcome, what }) => outcome === "committed" || what === "snapshot");
        history.check();
        lockedAhead += history.txns.filter(({ outcome, what }) =>
          outcome === "committed" && /^optimistic.*ahead/.test(what)
        ).length;
      };
    }));
  console.log(`list-append on hot keys: ${stats}, ${lockedAhead} locked ahead`);
  if (isDefaultSeeds) assert.ok(lockedAhead > 10);
});

/**
 * Asserts that no cycle exists in which every anti-dependency (rw) directly follows a ww or wr dependency
 * (Cerone and Gotsman, "Analysing Snapshot Isolation", 2016). Returns the number of edges.
 */
function assertNoCycle(accesses: readonly ListAccess[], counts: (txn: TxnRecord) => boolean): number {
  const longest = new Map<string, readonly number[]>();
  for (const { txn, list, seen, appends } of accesses) {
    if (!counts(txn)) continue;
    const items = appends ? [...seen, txn.id] : seen;
    const known = longest.get(list) ?? [];
    const [short, long] = items.length < known.length ? [items, known] : [known, items];
    assert.deepEqual(long.slice(0, short.length), short, `two ways in which list ${list} has grown`);
    longest.set(list, long);
  }
  const depends = new Map<number, Set<number>>();
  const misses = new Map<number, Set<number>>();
  for (const items of longest.values()) {
    items.forEach((item, index) => {
      const before = items[index - 1];
      if (before !== undefined) add(depends, before, item);
    });
  }
  for (const { txn, list, seen } of accesses) {
    if (!counts(txn)) continue;
    const last = seen.at(-1);
    if (last !== undefined) add(depends, last, txn.id);
    const next = longest.get(list)?.[seen.length];
    if (next !== undefined && next !== txn.id) add(misses, txn.id, next);
  }
  const order = new Map<number, Set<number>>();
  for (const [from, tos] of depends) {
    for (const to of tos) {
      add(order, from, to);
      for (const missed of misses.get(to) ?? []) add(order, from, missed);
    }
  }
  assertAcyclic(order);
  return [...depends.values(), ...misses.values()].reduce((sum, tos) => sum + tos.size, 0);
}

function add(edges: Map<number, Set<number>>, from: number, to: number): void {
  const tos = edges.get(from);
  if (tos === undefined) edges.set(from, new Set([to]));
  else tos.add(to);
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
