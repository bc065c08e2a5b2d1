// SPDX-License-Identifier: Apache-2.0
// Describes a scene and what became of its calls, for a person who has to find out why a seed fails.

import { type Comparison, medianLatency } from "./contract.ts";
import type { Call } from "./run.ts";
import type { Load, Scene } from "./scene.ts";

export function describeComparison({ scene, on, off }: Comparison): string {
  const stepMs = (scene.to + 5_000) / ROWS;
  const rows = Array.from({ length: ROWS + 1 }, (_, row) => {
    const isInRow = ({ load, startedAt }: Call): boolean =>
      scene.clients[load.client] === true && Math.min(Math.floor(startedAt / stepMs), ROWS) === row;
    const cells = [on, off].map(({ calls }) => summarize(calls.filter(isInRow)).padEnd(COLUMN_WIDTH));
    return `${seconds(row * stepMs).padStart(8)}  ${cells.join("")}`.trimEnd();
  });
  return [
    ...describeScene(scene),
    "",
    "Calls of the clients with admission control, by their start, with the median latency of the successes:",
    `${"".padEnd(10)}${"on".padEnd(COLUMN_WIDTH)}off`,
    ...rows,
  ].join("\n");
}

function describeScene(scene: Scene): string[] {
  const { seed, theme, offered, roundTripMs, jitter, variability, stores, disturbance } = scene;
  const capacities = stores.map((store) =>
    store === undefined
      ? "unlimited"
      : `${short(store.concurrency * 1_000 / store.serviceMs)}/s (${short(store.serviceMs)} ms each)`
  );
  const lines = [
    `Seed ${seed}, ${theme}, at ${short(offered)} times the capacity${
      scene.hasRandomArrivals ? ", with random arrivals" : ""
    }`,
    `Round trip: ${short(roundTripMs)} ms, with up to ${Math.round(jitter * 100)}% jitter`,
    `Stores: ${capacities.join(", ")}, with ${Math.round(variability * 100)}% of that time random`,
    ...scene.loads.map((load) => describeLoad(scene, load)),
  ];
  if (disturbance === undefined) return lines;
  const { kind, from, to, delayMs, slowdown, changesEveryMs } = disturbance;
  const size = kind === "slow store" ? `${short(slowdown)} times` : `${short(delayMs)} ms`;
  const range = changesEveryMs === undefined
    ? size
    : `up to ${size}, changing every ${short(changesEveryMs)} ms`;
  const detail = kind.startsWith("slow") || kind === "latency step" ? ` (${range})` : "";
  return [...lines, `${seconds(from)} to ${seconds(to)}: ${kind}${detail}`];
}

function describeLoad({ clients }: Scene, load: Load): string {
  const { client, pace, workload, priority, callbackMs, valueBytes } = load;
  return [
    `${seconds(load.from)} to ${seconds(load.to)}: client ${client}${clients[client] ? "" : " (always off)"}`,
    `${"rate" in pace ? `${short(pace.rate)}/s` : `${pace.callers} callers`} ${workload}`,
    `timeout ${seconds(load.timeoutMs)}`,
    ...priority === undefined ? [] : [`${priority} priority`],
    ...load.region === undefined ? [] : [`region ${load.region}`],
    ...callbackMs === 0 ? [] : [`callback ${short(callbackMs)} ms`],
    ...valueBytes < 1_000 ? [] : [`${valueBytes} bytes`],
  ].join(", ");
}

function summarize(calls: readonly Call[]): string {
  const groups = [...Map.groupBy(calls, ({ outcome }) => outcome)].sort(([a], [b]) => a < b ? -1 : 1);
  return groups.map(([outcome, group]) =>
    `${group.length} ${outcome}${outcome === "ok" ? ` (${short(medianLatency(group))} ms)` : ""}`
  ).join(", ");
}

function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(2)} s`;
}

function short(value: number): number {
  return Number(value.toPrecision(3));
}

const ROWS = 20;
const COLUMN_WIDTH = 64;
