// SPDX-License-Identifier: Apache-2.0
// Samples file descriptors and memory in any runtime, to detect leaks.

import { readdir } from "node:fs/promises";
import process from "node:process";

export interface Resources {
  /** Open file descriptors, including sockets; undefined without `/proc`. */
  readonly files: number | undefined;
  readonly heapMb: number;
  readonly rssMb: number;
}

/** Tolerates the runtime's own sockets. */
const FILES_SLACK = 8;
const HEAP_GROWTH = 1.5;
const HEAP_SLACK_MB = 8;

/** Samples after a full GC, for which Node and Deno need `--expose-gc`. */
export async function resources(): Promise<Resources> {
  // Closed sockets are released in a later event loop turn.
  await new Promise((resolve) => setTimeout(resolve, 50));
  collectGarbage();
  const { heapUsed, rss } = process.memoryUsage();
  return { files: await openFiles(), heapMb: inMb(heapUsed), rssMb: inMb(rss) };
}

/** Describes a leak between the first and last sample, if there is one. */
export function growthOf(checkpoints: readonly Resources[]): string | undefined {
  const first = checkpoints[0], last = checkpoints.at(-1);
  if (first === undefined || last === undefined) return undefined;
  if (first.files !== undefined && last.files !== undefined && last.files > first.files + FILES_SLACK) {
    return `Open files grew from ${first.files} to ${last.files}`;
  }
  if (last.heapMb > first.heapMb * HEAP_GROWTH + HEAP_SLACK_MB) {
    return `The heap grew from ${first.heapMb} to ${last.heapMb} MB`;
  }
  return undefined;
}

async function openFiles(): Promise<number | undefined> {
  try {
    return (await readdir("/proc/self/fd")).length;
  } catch {
    return undefined;
  }
}

function collectGarbage(): void {
  const scope = globalThis as { gc?: () => void; Bun?: { gc(isSync: boolean): void } };
  if (scope.Bun !== undefined) scope.Bun.gc(true);
  else scope.gc?.();
}

function inMb(bytes: number): number {
  return Number((bytes / 2 ** 20).toFixed(1));
}
