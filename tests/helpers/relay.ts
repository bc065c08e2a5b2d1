// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import process from "node:process";
import { main } from "../../tools/tikv.ts";
import { interruptLater } from "./command_line.ts";

export const RELAY_TOKEN = "a-token-for-the-tests";

/** `tikv relay`, running in this process. */
export interface RunningRelay extends AsyncDisposable {
  readonly url: string;
  /** Delivers SIGTERM and resolves with the exit code. */
  terminate(): Promise<number>;
}

/** Runs the command on a free port. */
export async function startRelay(...args: readonly string[]): Promise<RunningRelay> {
  const terminate = interruptLater("SIGTERM");
  const existingListeners = process.listeners("SIGINT");
  const { promise: printed, resolve } = Promise.withResolvers<string>();
  process.env["TIKV_RELAY_TOKEN"] = RELAY_TOKEN;
  const exited = main(["relay", "--port", "0", ...args], (text) => Promise.resolve(resolve(text)));
  const text = await Promise.race([printed, exited]);
  delete process.env["TIKV_RELAY_TOKEN"];
  for (const listener of process.listeners("SIGINT")) {
    if (!existingListeners.includes(listener)) process.off("SIGINT", listener);
  }
  const stop = (): Promise<number> => {
    terminate();
    return exited;
  };
  return {
    url: /ws:\/\/\S+/.exec(String(text))?.[0] ?? assert.fail(`The relay exited with ${text}`),
    terminate: stop,
    [Symbol.asyncDispose]: async () => assert.equal(await stop(), 0),
  };
}
