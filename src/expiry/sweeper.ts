// SPDX-License-Identifier: Apache-2.0

import type { Timer } from "../async/time/clock.ts";
import { internalsOf } from "../client/internals.ts";
import { kindOf } from "../errors.ts";
import { checkMethods } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import { type AnyLayout, IndexSweep, SWEEP } from "./sweep.ts";
import type { SweepClient, Sweeper, SweeperOptions } from "./types.ts";

/** Sweeps periodically until the sweeper or its client is closed. */
export function startSweeper(layout: AnyLayout, client: SweepClient, options: SweeperOptions = {}): Sweeper {
  const checked = SWEEPER.read("the options of the sweeper", options);
  checkMethods("client", client, ["transaction"]);
  const { warn, environment: ofClient } = internalsOf(client);
  const { everyMs, onError, environment = ofClient, ...call } = checked;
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

const SWEEPER = schema.call<SweeperOptions>({
  ...SWEEP.fields,
  everyMs: schema.number(1, 1_000_000_000).default(30_000),
  onError: schema.callback(),
  environment: schema.any(),
});
