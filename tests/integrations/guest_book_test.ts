// SPDX-License-Identifier: Apache-2.0
// Serves the guest book recipe with Deno, and loads it in Chromium if that is installed.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { Playground } from "../../src/playground/mod.ts";
import { CACHE_DIR, installPackages } from "../../tools/runtimes.ts";
import { until } from "../helpers/until.ts";

const ROOT = join(import.meta.dirname ?? ".", "..", "..");

/** Returns the rendered DOM, or undefined if Chromium is not installed. */
async function renderInBrowser(url: string, folder: string): Promise<string | undefined> {
  const profile = await mkdtemp(join(folder, "profile-"));
  const offlineFlags = [
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
  ];
  const rootFlags = Deno.uid() === 0 ? ["--no-sandbox"] : [];
  const options = [
    "--headless",
    "--no-first-run",
    "--disable-sync",
    `--user-data-dir=${profile}`,
    ...offlineFlags,
    ...rootFlags,
  ];
  try {
    const browser = new Deno.Command("chromium", { args: [...options, "--dump-dom", url], stderr: "null" });
    return new TextDecoder().decode((await browser.output()).stdout);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  } finally {
    await rm(profile, { recursive: true, force: true });
  }
}

test("the guest book lists posted entries, newest first and escaped", async () => {
  const folder = join(CACHE_DIR, "interfaces", "hono");
  await installPackages(folder, { "hono": "5.0.9" });
  const page = await readFile(join(ROOT, "docs", "recipes", "guest-book.md"), "utf8");
  const program = /^```ts ignore\n([^]*?)^```/m.exec(page)?.[1] ?? "";
  await writeFile(join(folder, "guest-book.ts"), program);
  const { imports } = JSON.parse(await readFile(join(ROOT, "deno.json"), "utf8"));
  const packageImports = { "@tikv/client": `${ROOT}/mod.ts`, "@tikv/client/kv": `${ROOT}/src/kv/mod.ts` };
  const hono = { "hono": "npm:hono@5.0.9", "hono/html": "npm:hono@5.0.9/html" };
  const config = { nodeModulesDir: "none", lock: false, imports: { ...imports, ...packageImports, ...hono } };
  await writeFile(join(folder, "deno.json"), JSON.stringify(config));
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  const args = ["serve", "-A", "--no-check", "--host=127.0.0.1", "--port=0", "guest-book.ts"];
  const server = spawn(Deno.execPath(), args, {
    cwd: folder,
    env: { ...Deno.env.toObject(), NO_COLOR: "1", TIKV_PD_ADDRS: `http://${cluster.pdAddresses[0]}` },
    stdio: ["ignore", "pipe", "pipe"],
    timeout: 60_000,
  });
  try {
    let text = "";
    for (const stream of [server.stdout, server.stderr]) stream.on("data", (chunk) => text += String(chunk));
    await until(() => /http:\/\/[\d.]+:\d+/.test(text) || server.exitCode !== null, text, 30_000);
    const url = /http:\/\/[\d.]+:\d+/.exec(text)?.[0] ?? "";
    for (const [name, message] of [["Ada", "Hello"], ["Bob", "<script>no</script>"]] as const) {
      const response = await fetch(url, {
        method: "POST",
        body: new URLSearchParams({ name, text: message }),
      });
      assert.match(await response.text(), new RegExp(`<li><b>${name}</b>`));
    }
    const html = await renderInBrowser(url, folder) ?? await (await fetch(url)).text();
    const entries = [...html.matchAll(/<li>(.*?)<\/li>/g)].map((match) => match[1]);
    assert.deepEqual(entries, ["<b>Bob</b>: &lt;script&gt;no&lt;/script&gt;", "<b>Ada</b>: Hello"]);
  } finally {
    server.kill("SIGKILL");
  }
});
