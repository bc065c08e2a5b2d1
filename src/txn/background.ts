// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../async/time/deadline.ts";
import { Operation } from "../async/operation/operation.ts";
import { type BackgroundTask, invokeCallback, type TxnContext } from "./context.ts";

export interface BackgroundTaskOptions {
  readonly kind: BackgroundTask["kind"];
  readonly budgetMs: number;
}

/**
 * Runs a task of a transaction, independent of the caller's deadline and signal. The task is skipped if the
 * client is closing or overloaded; other transactions then resolve the remaining locks. The promise never
 * rejects.
 */
export function startInBackground(
  txn: Pick<TxnContext, "session" | "onBackground">,
  { kind, budgetMs }: BackgroundTaskOptions,
  work: (operation: Operation) => Promise<void>,
): Promise<void> {
  const { session } = txn;
  const { environment, observe: observer, tracer } = session.settings;
  const tracing = tracer?.nested;
  const name = OPERATION_NAMES[kind];
  let finish: () => void = () => {};
  const done = new Promise<void>((resolve) => finish = resolve);
  if (session.background.size >= MAX_BACKGROUND_TASKS) {
    const message = `Skipped background task "${name}": ${MAX_BACKGROUND_TASKS} tasks are already running; ` +
      "other transactions will resolve its locks";
    observer({ type: "warning", message });
    finish();
    return done;
  }
  const isStarted = session.background.start(name, async (signal) => {
    const startedAt = environment.clock.now();
    let isError = true;
    try {
      invokeCallback(
        txn,
        { name: "onBackground", callback: () => txn.onBackground?.({ kind, done }) },
        undefined,
      );
      const deadline = Deadline.after(environment.clock, budgetMs, signal);
      const operation = new Operation(name, { deadline, environment, observer, tracing });
      await (tracing === undefined ? work(operation) : tracing.run(name, { work: () => work(operation) }));
      isError = false;
    } finally {
      observer({ type: "background", kind, durationMs: environment.clock.now() - startedAt, isError });
      finish();
    }
  });
  if (!isStarted) finish();
  return done;
}

const OPERATION_NAMES: Readonly<Record<BackgroundTask["kind"], string>> = {
  "commit": "txn.commitSecondaries",
  "clean-up": "txn.cleanUp",
  "release": "txn.releaseLocks",
};

/**
 * Bounds memory when tasks pile up behind a hung store; a busy client stays well below it. (client-go's pool
 * of 128 workers only reuses goroutines and rejects no work.)
 */
export const MAX_BACKGROUND_TASKS = 4_096;
