// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Clock, Random, Timer } from "./client.d.ts";
export { Clock, Environment, Random, Timer } from "./client.d.ts";

export declare class ManualClock implements Clock {
  constructor(startMs?: number);
  now(): number;
  wallNow(): number;
  jumpWall(ms: number): void;
  timer(ms: number, callback: () => void): Timer;
  pauseFor<T>(work: Promise<T>): Promise<T>;
  get pendingTimers(): number;
  get nextTimerAt(): number | undefined;
  advance(ms: number): Promise<void>;
  run<T>(promise: Promise<T>, limitMs?: number): Promise<T>;
}
export declare class SeededRandom implements Random {
  constructor(seed: number);
  next(): number;
  int(below: number): number;
  pick<T>(list: readonly T[]): T;
}
