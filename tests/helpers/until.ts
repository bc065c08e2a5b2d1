// SPDX-License-Identifier: Apache-2.0

/** Polls until the condition holds, and rejects after `timeoutMs`. */
export async function until(
  condition: () => boolean | Promise<boolean>,
  description: string,
  timeoutMs: number = 30_000,
): Promise<void> {
  const end = performance.now() + timeoutMs;
  while (!await condition()) {
    if (performance.now() > end) throw new Error(`Timed out after ${timeoutMs} ms: ${description}`);
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
}
