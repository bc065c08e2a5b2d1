// SPDX-License-Identifier: Apache-2.0
// The shared board example: its server in Bun, and two pages in Chromium.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { Playground } from "../../src/playground/mod.ts";
import { runtimeBinary } from "../../tools/runtimes.ts";
import { until } from "../helpers/until.ts";
import { type Page, startChromium } from "./chromium.ts";

const SERVER = join(import.meta.dirname ?? ".", "..", "..", "examples", "shared-board", "server.ts");
const TIMEOUT_MS = 120_000;

test("shared board: each of two pages shows the other's note as text, and the outbox delivers both in order", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  const server = spawn(await runtimeBinary("bun"), [SERVER], {
    env: { ...process.env, PD_ADDRESS: `http://${cluster.pdAddresses[0]}`, PORT: "0" },
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(server, "close");
  try {
    let output = "";
    server.stdout.setEncoding("utf8").on("data", (chunk) => output += chunk);
    await until(
      () => /Listening.*\n/.test(output) || server.exitCode !== null,
      "the server starts",
      TIMEOUT_MS,
    );
    const url = /Listening on (\S+)/.exec(output)?.[1] ?? assert.fail(output);
    await using browser = await startChromium();
    const [ada, bob] = [await browser.open(url), await browser.open(url)];
    const waitForTexts = async (selector: string, texts: string[]): Promise<void> => {
      const read = `[...document.querySelectorAll("${selector}")].map((element) => element.textContent)`;
      for (const page of [ada, bob]) {
        await until(
          async () => isDeepStrictEqual(await page(read), texts),
          `a page shows ${texts}`,
          TIMEOUT_MS,
        );
      }
    };
    const add = (page: Page, text: string): Promise<unknown> =>
      page(
        `document.querySelector("input").value = ${
          JSON.stringify(text)
        }; document.querySelector("button").click()`,
      );

    await waitForTexts("p", ["Live"]);
    await add(ada, "Grüße");
    await waitForTexts("li", ["Grüße"]);
    await add(bob, "<b>bold</b>");
    await waitForTexts("li", ["<b>bold</b>", "Grüße"]);
    const notified = (): unknown[] =>
      [...output.matchAll(/^notify \w{24} (.*)\n/gm)].map(([, text = ""]) => JSON.parse(text));
    await until(() => notified().length >= 2, "the outbox is delivered", TIMEOUT_MS);
    assert.deepEqual(notified(), ["Grüße", "<b>bold</b>"]);
    const blankResponse = await fetch(`${url}notes`, { method: "POST", body: " " });
    assert.deepEqual([blankResponse.status, await blankResponse.text()], [
      400,
      "Expected 1 to 200 characters",
    ]);
  } finally {
    server.kill("SIGKILL");
    await exited;
  }
});
