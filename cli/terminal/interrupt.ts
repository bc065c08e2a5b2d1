// SPDX-License-Identifier: Apache-2.0

import process from "node:process";

/** The exit code for SIGINT (128 + 2). */
export const EXIT_SIGINT = 130;

const EXIT_SIGTERM = 143;

/** The command was stopped by SIGINT or SIGTERM. */
export class InterruptedError extends Error {
  readonly exitCode: number;

  constructor(message: string, exitCode: number = EXIT_SIGINT) {
    super(message);
    this.exitCode = exitCode;
  }
}

/** Runs `work` with a signal that SIGINT aborts. `detail` is appended to the error message. */
export async function withInterrupt<T>(
  work: (signal: AbortSignal) => Promise<T>,
  detail?: string,
): Promise<T> {
  const controller = new AbortController();
  const message = detail === undefined ? "stopped" : `stopped: ${detail}`;
  const stop = (): void => controller.abort(new InterruptedError(message));
  process.once("SIGINT", stop);
  try {
    return await work(controller.signal);
  } finally {
    process.off("SIGINT", stop);
  }
}

/** Like {@linkcode withInterrupt}, for jobs that also save a checkpoint on SIGTERM. */
export async function withShutdown<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const stop = (): void => controller.abort(new InterruptedError("stopped", EXIT_SIGTERM));
  process.once("SIGTERM", stop);
  try {
    return await withInterrupt((signal) => work(AbortSignal.any([signal, controller.signal])));
  } finally {
    process.off("SIGTERM", stop);
  }
}

/** Resolves with the name of the first SIGINT or SIGTERM received. */
export function waitForStopSignal(): Promise<string> {
  return new Promise((resolve) => {
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => resolve(signal));
  });
}
