// SPDX-License-Identifier: Apache-2.0
// Makes the playground behave like a TiKV that is short of CPU time.

import type { Draw } from "../admission/scene.ts";
import type { VirtualCluster } from "./virtual_cluster.ts";

export const TRANSACTIONS_PER_SECOND = 200;

/** A read waits for a small part of the store's backlog. A write waits for all of it, and for the end of its batch. */
export function shareCpu(fixture: VirtualCluster, draw: Draw): void {
  const { clock } = fixture;
  const [readCost, readWait] = [draw.between(0.2, 0.35), draw.between(0.15, 0.35)];
  let [freeAt, batchEndsAt] = [0, 0];
  const addWork = (cost: number): number => {
    freeAt = Math.max(freeAt, clock.now()) + cost * 1_000 / TRANSACTIONS_PER_SECOND;
    return freeAt - clock.now();
  };
  delay(fixture, "KvGet", () => {
    return addWork(readCost) * readWait * draw.between(0.5, 1.5);
  });
  delay(fixture, "KvPrewrite", () => {
    const backlogMs = addWork(1 - readCost);
    if (freeAt > batchEndsAt) batchEndsAt = freeAt + backlogMs * draw.between(0.2, 1);
    return batchEndsAt - clock.now();
  });
}

export function delay(
  { cluster }: VirtualCluster,
  method: "KvGet" | "KvPrewrite" | "RawPut",
  drawMs: () => number,
): void {
  cluster.faults.add({ method }, {
    type: "delay",
    get ms(): number {
      return drawMs();
    },
  });
}
