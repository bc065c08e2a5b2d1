// SPDX-License-Identifier: Apache-2.0
// Builds scenes with one store and random arrivals.

import type { Scene } from "./scene.ts";

export const DEFAULT_TIMEOUT_MS = 20_000;
export const LOAD = { role: "main", client: 0, valueBytes: 20, callbackMs: 0 } as const;

export function sceneOf(
  scene: Pick<Scene, "seed" | "roundTripMs" | "capacity" | "clients" | "loads">,
): Scene {
  return {
    ...{ ...scene, theme: "free", jitter: 0, variability: 0, hasRandomArrivals: true, offered: 1 },
    ...{ from: 0, to: Math.max(...scene.loads.map(({ to }) => to)), disturbance: undefined },
    stores: [{ serviceMs: 2_000 / scene.capacity, concurrency: 2 }],
  };
}
