// SPDX-License-Identifier: Apache-2.0

import { setTimeout as sleep } from "node:timers/promises";

/** Calls `probe` until it returns neither `undefined` nor `false`, and returns that result. */
export async function poll<T>(
  what: string,
  probe: () => T | undefined | false | Promise<T | undefined | false>,
  timeoutMs: number = 120_000,
): Promise<T> {
  const deadline = Date.now() + timeoutMs;
  do {
    const result = await probe();
    if (result !== undefined && result !== false) return result;
    await sleep(200);
  } while (Date.now() < deadline);
  throw new Error(`Timed out after ${timeoutMs / 1_000} s waiting until ${what}`);
}
