// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "../time/clock.ts";

/**
 * Waits for a fan-out without waiting for its stragglers. Once half of the tasks have succeeded, the others get
 * as long again plus `graceMs`. They keep running after that. A task resolves to whether it succeeded, and the
 * first rejection before the end rejects the wait.
 */
export function waitForMost(
  tasks: readonly Promise<boolean>[],
  { clock, graceMs }: { readonly clock: Clock; readonly graceMs: number },
): Promise<void> {
  const startedAt = clock.now();
  let successes = 0;
  let timer: Timer | undefined;
  let isOver = false;
  return new Promise<void>((resolve, reject) => {
    const onResult = (isSuccess: boolean): void => {
      if (isOver || !isSuccess || ++successes * 2 < tasks.length) return;
      timer ??= clock.timer(clock.now() - startedAt + graceMs, resolve);
    };
    Promise.all(tasks.map((task) => task.then(onResult))).then(() => resolve(), reject);
  }).finally(() => {
    isOver = true;
    timer?.cancel();
  });
}

/** Resolves to whether more than half of the votes are true, as soon as that is certain. */
export function hasMajority(votes: readonly Promise<boolean>[]): Promise<boolean> {
  let [yes, no] = [0, 0];
  return new Promise((resolve, reject) => {
    const decide = (): void => {
      if (yes * 2 > votes.length) resolve(true);
      else if (no * 2 >= votes.length) resolve(false);
    };
    for (const vote of votes) {
      vote.then((isYes) => {
        if (isYes) yes++;
        else no++;
        decide();
      }, reject);
    }
    decide();
  });
}
