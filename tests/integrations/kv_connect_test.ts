// SPDX-License-Identifier: Apache-2.0
// Tests third-party KV Connect clients against the server in each runtime.

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { KvU64, openKv } from "../../src/kv/mod.ts";
import { serveKv } from "../../src/kv_connect/mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { temporaryFiles, tikv } from "../helpers/command_line.ts";
import { CACHE_DIR, installPackages, runtimeBinary, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { closedAddress } from "../helpers/network_faults.ts";

const HERE = import.meta.dirname ?? ".";
const ENV = { ...Deno.env.toObject(), DENO_KV_ACCESS_TOKEN: "a-long-secret", NO_COLOR: "1" };

/** Resolves to the first line that a program prints. */
async function firstLine(program: ChildProcess): Promise<string> {
  let text = "";
  for await (const chunk of program.stdout ?? []) {
    text += String(chunk);
    if (text.includes("\n")) return text.split("\n")[0] ?? "";
  }
  throw new Error("The program exited without output");
}

function start(binary: string, args: readonly string[]): ChildProcess {
  return spawn(binary, [...args], { env: ENV, stdio: ["ignore", "pipe", "inherit"], timeout: 60_000 });
}

for (const runtime of ["deno", "bun", "node"] as const) {
  test(`Deno.openKv() and @deno/kv work with a server in ${runtime}`, async () => {
    const folder = join(CACHE_DIR, "interfaces", "deno-kv");
    await installPackages(folder, { "@deno/kv": "0.14.2" });
    const server = start(await runtimeBinary(runtime), [
      ...SCRIPT_ARGUMENTS[runtime],
      join(HERE, "kv_server.ts"),
    ]);
    const exitCode = new Promise((resolve) => server.once("exit", resolve));
    try {
      const url = await firstLine(server);
      const client = join(HERE, "kv_client.ts");
      const denoClient = start(Deno.execPath(), [
        "run",
        "-A",
        "--quiet",
        "--no-check",
        "--unstable-kv",
        client,
        url,
      ]);
      assert.equal(await firstLine(denoClient), "done");
      const npmClient = start(await runtimeBinary("node"), [
        ...SCRIPT_ARGUMENTS.node,
        client,
        url,
        join(folder, "node_modules", "@deno", "kv", "esm", "npm.js"),
      ]);
      assert.equal(await firstLine(npmClient), "done");
    } finally {
      // Avoid `server.kill()`, which loses the exit code in Deno.
      Deno.kill(server.pid ?? 0, "SIGTERM");
      assert.equal(await exitCode, 0);
    }
  });
}

test("tikv serve-kv serves requests and exits cleanly on SIGTERM", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const pd = `--pd=${cluster.pdAddresses[0]}`;
  const program = join(HERE, "..", "..", "tools", "tikv.ts");
  const server = start(Deno.execPath(), [
    "run",
    "-A",
    "--quiet",
    "--no-check",
    program,
    pd,
    "serve-kv",
    "--port=0",
  ]);
  const exitCode = new Promise((resolve) => server.once("exit", resolve));
  const url = /^Deno\.openKv\("(.*)"\)$/.exec(await firstLine(server))?.[1] ?? "";
  const headers = { "authorization": "Bearer a-long-secret", "content-type": "application/json" };
  const response = await fetch(url, { method: "POST", headers, body: '{"supportedVersions":[3]}' });
  assert.equal((await response.json()).version, 3);
  Deno.kill(server.pid ?? 0, "SIGTERM");
  assert.equal(await exitCode, 0);
});

test("tikv serve-kv reports a missing or invalid setting with the name of its environment variable", async () => {
  const run = async (token: string | undefined, ...args: readonly string[]): Promise<string> => {
    const previousToken = Deno.env.get("DENO_KV_ACCESS_TOKEN");
    if (token === undefined) Deno.env.delete("DENO_KV_ACCESS_TOKEN");
    else Deno.env.set("DENO_KV_ACCESS_TOKEN", token);
    try {
      const { code, err } = await tikv("serve-kv", ...args);
      assert.equal(code, 2);
      return err;
    } finally {
      if (previousToken !== undefined) Deno.env.set("DENO_KV_ACCESS_TOKEN", previousToken);
    }
  };
  const pd = `--pd=${await closedAddress()}`;
  assert.match(await run(undefined, pd), /needs DENO_KV_ACCESS_TOKEN in its environment/);
  assert.match(await run("short", pd), /DENO_KV_ACCESS_TOKEN is invalid: expected at least 12 characters/);
  assert.match(await run("a-long-secret"), /no PD address: give --pd HOST:PORT, or set TIKV_PD_ADDRS/);
});

test("tikv import-kv imports from a Deno KV file and from a KV Connect server", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  await using client = await connect(cluster);
  await using path = await temporaryFiles();
  const file = path("shop.db");
  const script = `const kv = await Deno.openKv(${JSON.stringify(file)});
      for (let i = 0; i < 600; i++) await kv.set(["n", i], { i, text: "\\u20ac" });
      await kv.atomic().sum(["sum"], 7n).set(["short"], 1, { expireIn: 3_600_000 }).commit();
      kv.close(); console.log("done");`;
  assert.equal(await firstLine(start(Deno.execPath(), ["eval", "--unstable-kv", script])), "done");
  const tikv = join(HERE, "..", "..", "tools", "tikv.ts");
  const run = (...args: readonly string[]): Promise<string> =>
    firstLine(
      start(Deno.execPath(), [
        "run",
        "-A",
        "--quiet",
        "--no-check",
        tikv,
        `--pd=${cluster.pdAddresses[0]}`,
        ...args,
      ]),
    );
  assert.equal(await run("import-kv", file), "602 entries");
  await using server = await serveKv(client, { port: 0, accessToken: ENV.DENO_KV_ACCESS_TOKEN });
  assert.equal(await run("import-kv", server.url, "--prefix", "copy/"), "602 entries");
  for (const prefix of ["kv/", "copy/"]) {
    using kv = openKv(client, { prefix, sweepEveryMs: 0 });
    assert.deepEqual((await kv.get(["n", 599])).value, { i: 599, text: "\u20ac" });
    assert.deepEqual((await kv.get(["sum"])).value, new KvU64(7n));
  }
  await assert.rejects(run("import-kv", file), /without output/);
});

test("a server in Deno survives clients that disconnect mid-request", async () => {
  const server = start(Deno.execPath(), [...SCRIPT_ARGUMENTS.deno, join(HERE, "kv_server.ts")]);
  const exitCode = new Promise((resolve) => server.once("exit", resolve));
  const url = await firstLine(server);
  const script = `for (let i = 0; i < 100; i++) {
      const kv = await Deno.openKv(${JSON.stringify(url)});
      const gets = Array.from({ length: 20 }, (_, j) => kv.get(["a", j]).catch(() => {}));
      kv.watch([["w"]]).getReader().read().catch(() => {});
      if (i % 3 === 0) await Promise.all(gets);
      else await new Promise((resolve) => setTimeout(resolve, i % 7));
      kv.close();
    }
    console.log("done");
    Deno.exit();`;
  assert.equal(await firstLine(start(Deno.execPath(), ["eval", "--unstable-kv", script])), "done");
  Deno.kill(server.pid ?? 0, "SIGTERM");
  assert.equal(await exitCode, 0);
});

test("a server in Node finishes its in-flight responses during shutdown", async () => {
  const module = new URL("../../src/server/web_server.ts", import.meta.url).href;
  const servers = start(await runtimeBinary("node"), [
    "--no-warnings",
    "--input-type=module",
    "--eval",
    `import { listenWeb } from ${JSON.stringify(module)};
    const urls = [];
    for (let i = 0; i < 30; i++) {
      let requests = 0;
      const server = await listenWeb(async () => {
        if (++requests === 30) server.close(5_000);
        await new Promise((resolve) => setTimeout(resolve, requests % 5));
        return new Response("x".repeat(2_000));
      }, { maxBodyBytes: 100 });
      urls.push("http://" + server.address);
    }
    console.log(JSON.stringify(urls));`,
  ]);
  const exitCode = new Promise((resolve) => servers.once("exit", resolve));
  // Deno's client stops reading as soon as a write fails.
  const script = `let cut = 0;
    for (const url of ${await firstLine(servers)}) {
      const client = Deno.createHttpClient({ http1: false, http2: true });
      await Promise.all(Array.from({ length: 8 }, async () => {
        for (;;) {
          const response = await fetch(url, { method: "POST", body: "a", client }).catch(() => {});
          if (response?.status !== 200) return void await response?.body?.cancel();
          await response.text().catch(() => cut++);
        }
      }));
      client.close();
    }
    console.log(cut);`;
  assert.equal(await firstLine(start(Deno.execPath(), ["eval", "--unstable-http", script])), "0");
  assert.equal(await exitCode, 0);
});
