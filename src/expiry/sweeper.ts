// SPDX-License-Identifier: Apache-2.0

import type { Timer } from "../async/clock.ts";
import { internalsOf } from "../client/internals.ts";
import { kindOf } from "../errors.ts";
import { checkFunction, checkMethods, checkNames, checkNumber } from "../config/checks.ts";
import { type AnyLayout, IndexSweep, SWEEP_NAMES } from "./sweep.ts";
import type { SweepClient, Sweeper, SweeperOptions } from "./types.ts";

/** Sweeps periodically until the sweeper or its client is closed. */
export function startSweeper(layout: AnyLayout, client: SweepClient, options: SweeperOptions = {}): Sweeper {
  checkNames("the options of the sweeper", options, SWEEPER_NAMES);
  checkMethods("client", client, ["transaction"]);
  const { warn, environment: ofClient } = internalsOf(client);
  const { everyMs = DEFAULT_EVERY_MS, onError, environment = ofClient, ...call } = options;
  checkNumber("everyMs", everyMs, { min: 1, max: MOST_EVERY_MS });
  checkFunction("onError", onError);
  const { clock, random } = environment;
  const end = new AbortController();
  const signal = call.signal === undefined ? end.signal : AbortSignal.any([call.signal, end.signal]);
  const sweep = new IndexSweep(layout, client, { ...call, signal });
  let running: Promise<void> = Promise.resolve();
  let timer: Timer | undefined;
  const report = async (error: unknown): Promise<void> => {
    if (kindOf(error) === "closed") end.abort();
    else warn("The expiry sweep failed and will be retried", error);
    try {
      await onError?.(error);
    } catch (cause) {
      warn('The "onError" callback of an expiry sweeper threw', cause);
    }
  };
  const run = async (): Promise<void> => {
    try {
      await sweep.run();
    } catch (error) {
      // Not awaited: the callback may wait for `close()`.
      if (!signal.aborted) void report(error);
    }
    wait();
  };
  const wait = (): void => {
    if (signal.aborted) return;
    const ms = everyMs * (0.5 + random.next());
    timer = clock.timer(ms, () => void (running = run()), { background: true });
  };
  const close = async (): Promise<void> => {
    end.abort();
    timer?.cancel();
    await running;
  };
  wait();
  return { close, [Symbol.asyncDispose]: close };
}

const DEFAULT_EVERY_MS = 30_000;
const MOST_EVERY_MS = 1_000_000_000;
const SWEEPER_NAMES: ReadonlySet<string> = new Set([
  ...SWEEP_NAMES,
  ...["everyMs", "onError", "environment"] as const satisfies readonly (keyof SweeperOptions)[],
]);
