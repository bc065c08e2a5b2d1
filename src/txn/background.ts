// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../async/deadline.ts";
import { Operation } from "../async/operation.ts";
import type { BackgroundTask, TxnIdentity } from "./identity.ts";
import { tellCaller } from "./tell_caller.ts";

/** What is done, and how long it may take. */
export interface BackgroundWork {
  readonly kind: BackgroundTask["kind"];
  readonly budgetMs: number;
}

/**
 * Does work of a transaction that its caller does not wait for, and whose time and signal are not
 * the caller's. A client that is closing, or that has too much of it, starts none: what is left is
 * resolved by whoever meets it.
 * The promise resolves when it is over, however it ended.
 */
export function startInBackground(
  { session, onBackground }: Pick<TxnIdentity, "session" | "onBackground">,
  { kind, budgetMs }: BackgroundWork,
  work: (operation: Operation) => Promise<void>,
): Promise<void> {
  const { environment, observe: observer, tracer } = session.settings;
  const tracing = tracer?.ofParts;
  const name = NAMES[kind];
  let finish: () => void = () => {};
  const done = new Promise<void>((resolve) => finish = resolve);
  if (session.background.size >= MAX_RUNNING) {
    const message = `Skipped background task "${name}": ${MAX_RUNNING} tasks are already running; ` +
      "other transactions will resolve its locks";
    observer({ type: "warning", message });
    finish();
    return done;
  }
  const isStarted = session.background.start(name, async (signal) => {
    const startedAt = environment.clock.now();
    let isError = true;
    try {
      tellCaller({ session }, { name: "onBackground", callback: onBackground }, { kind, done });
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

/** The operations, as events name them. */
const NAMES: Readonly<Record<BackgroundTask["kind"], string>> = {
  "commit": "txn.commitSecondaries",
  "clean-up": "txn.cleanUp",
  "release": "txn.releaseLocks",
};

/**
 * More than a busy client has at a time, and a bound on its memory when a store hangs for which all of
 * them wait. (client-go's pool of 128 workers is there to reuse them, not to refuse work.)
 */
const MAX_RUNNING = 4_096;
