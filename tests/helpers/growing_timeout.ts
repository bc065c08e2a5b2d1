// SPDX-License-Identifier: Apache-2.0

/** No test should need longer to reach the state in which its call times out. */
const MAX_TIMEOUT_MS = 15_000;

/**
 * Runs a check in which a call must time out in real time, such as a CLI command, after it has reached some
 * state. A busy machine may not get that far within a short timeout, so a failed check is repeated with four
 * times the timeout, and only the last failure counts. Prefer `ManualClock` or `TimeoutClock`.
 */
export async function withGrowingTimeout(
  firstMs: number,
  check: (timeoutMs: number) => Promise<void>,
): Promise<void> {
  for (let timeoutMs = firstMs;; timeoutMs *= 4) {
    try {
      return await check(timeoutMs);
    } catch (error) {
      if (timeoutMs >= MAX_TIMEOUT_MS) throw error;
      console.log(`repeating a check that failed with a timeout of ${timeoutMs} ms: ${error}`);
    }
  }
}
