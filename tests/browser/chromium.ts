// SPDX-License-Identifier: Apache-2.0
// Drives the `chromium` on the PATH through the DevTools protocol.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { until } from "../helpers/until.ts";

/** Evaluates an expression in a page and returns its JSON value; undefined if it throws. */
export type Page = (expression: string) => Promise<unknown>;

export async function startChromium(): Promise<AsyncDisposable & { open(url: string): Promise<Page> }> {
  const profile = await mkdtemp(join(tmpdir(), "chromium-"));
  const browser = spawn("chromium", [
    "--headless",
    "--no-first-run",
    "--disable-sync",
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--remote-debugging-port=0",
    `--user-data-dir=${profile}`,
    ...process.getuid?.() === 0 ? ["--no-sandbox"] : [],
  ], { stdio: ["ignore", "ignore", "pipe"], timeout: 300_000 });
  const exited = once(browser, "close");
  let output = "";
  browser.stderr.on("data", (chunk) => output += String(chunk));
  const address = (): string | undefined => /(ws:\/\/\S+)\n/.exec(output)?.[1];
  await Promise.race([
    until(() => address() !== undefined || browser.exitCode !== null, "Chromium starts", 120_000),
    exited,
  ]);
  if (address() === undefined) throw new Error(`Chromium did not start: ${output}`);
  const socket = new WebSocket(address() ?? "");
  const closed = once(socket, "close");
  await once(socket, "open");

  type Result = { targetId?: string; sessionId?: string; result?: { value?: unknown } };
  const pendingResolvers: ((result: Result) => void)[] = [];
  socket.onmessage = ({ data }) => {
    const { id, result = {} } = JSON.parse(data);
    pendingResolvers[id]?.(result);
  };
  socket.onclose = () => pendingResolvers.forEach((resolve) => resolve({}));
  const send = (method: string, params: object, sessionId?: string): Promise<Result> =>
    new Promise((resolve) =>
      socket.send(JSON.stringify({ id: pendingResolvers.push(resolve) - 1, method, params, sessionId }))
    );

  return {
    async open(url): Promise<Page> {
      const { targetId } = await send("Target.createTarget", { url });
      const { sessionId } = await send("Target.attachToTarget", { targetId, flatten: true });
      return async (expression) =>
        (await send("Runtime.evaluate", { expression, returnByValue: true }, sessionId)).result?.value;
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await send("Browser.close", {});
      await Promise.all([exited, closed]);
      await rm(profile, { recursive: true, force: true, maxRetries: 5 });
    },
  };
}
