// SPDX-License-Identifier: Apache-2.0

import process from "node:process";

/** Runs `work` and returns the reasons of any unhandled rejections. */
export async function unhandledDuring(work: () => Promise<void>): Promise<unknown[]> {
  const seen: unknown[] = [];
  const note = (reason: unknown): void => {
    seen.push(reason);
  };
  process.on("unhandledRejection", note);
  try {
    await work();
    // Runtimes report unhandled rejections after the microtask queue drains.
    for (let turn = 0; turn < 3; turn++) await new Promise<void>((resolve) => setImmediate(resolve));
  } finally {
    process.off("unhandledRejection", note);
  }
  return seen;
}
