// SPDX-License-Identifier: Apache-2.0
// Gives some methods of the playground a queue that its other requests bypass, as TiKV's reads bypass its scheduler.

import type { VirtualCluster } from "./virtual_cluster.ts";

export interface MethodQueueOptions {
  readonly method: string | readonly string[];
  readonly perSecond: number;
  /** By default, all stores share the queue. */
  readonly storeId?: bigint;
  /** If set, the responses are sent at this interval. */
  readonly batchMs?: number;
}

export interface MethodQueue {
  /** The longest time that a request has spent in it. */
  readonly longestMs: number;
  stall(ms: number): void;
}

/** The queue is a fault, so `faults.clear()` removes it. */
export function addQueue(
  { cluster, clock }: Pick<VirtualCluster, "cluster" | "clock">,
  { perSecond, batchMs, ...match }: MethodQueueOptions,
): MethodQueue {
  let freeAt = 0;
  const queue = {
    longestMs: 0,
    stall: (ms: number): void => void (freeAt = Math.max(freeAt, clock.now()) + ms),
  };
  cluster.faults.add(match, {
    type: "delay",
    get ms(): number {
      queue.stall(1_000 / perSecond);
      const ms = (batchMs === undefined ? freeAt : Math.ceil(freeAt / batchMs) * batchMs) - clock.now();
      queue.longestMs = Math.max(queue.longestMs, ms);
      return ms;
    },
  });
  return queue;
}
