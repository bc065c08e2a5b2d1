// SPDX-License-Identifier: Apache-2.0
// Applications built with SvelteKit and Hono, in workerd. Each connects once per request.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { promisify } from "node:util";
import { Playground } from "../../src/playground/mod.ts";
import { CACHE_DIR, installPackages, runtimeBinary } from "../../tools/runtimes.ts";
import { bundle, ROOT, startWorker } from "./workerd.ts";

const COMPATIBILITY_DATE = "2026-12-01";

/** The module that both applications call. */
const COUNTER = `
  import { codec, connect } from ${JSON.stringify(join(ROOT, "mod.ts"))};
  import { cloudflareDialer, streamTransport } from ${JSON.stringify(join(ROOT, "src/rpc/edge/mod.ts"))};

  export async function count(address) {
    const transport = streamTransport(cloudflareDialer((await import("cloudflare:sockets")).connect));
    const client = await connect(address, { transport, connectTimeoutMs: 60_000 });
    try {
      return await client.transaction(async (txn) => {
        const counters = txn.sub("", { value: codec.json() });
        const next = (await counters.get("n") ?? 0) + 1;
        counters.put("n", next);
        return next;
      });
    } finally {
      await client.close();
    }
  }`;

async function createApp(
  name: string,
  packages: Record<string, string>,
  files: Record<string, string>,
): Promise<string> {
  const folder = join(CACHE_DIR, "frameworks", name);
  await installPackages(folder, packages);
  for (const [path, text] of Object.entries({ "src/counter.js": COUNTER, ...files })) {
    await mkdir(dirname(join(folder, path)), { recursive: true });
    await writeFile(join(folder, path), text);
  }
  return folder;
}

async function assertCounts(entry: string): Promise<void> {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  await using worker = await startWorker(await bundle(entry, ["--external:node:*"]), {
    variables: { PD_ADDRESS: cluster.pdAddresses.join() },
    compatibilityDate: COMPATIBILITY_DATE,
  });
  for (const expected of ["1", "2", "3"]) {
    const response = await fetch(`${worker.url}/count`, { method: "PUT", headers: { origin: worker.url } });
    assert.equal(await response.text(), expected, worker.log());
  }
}

test("a SvelteKit route on Workers serves later requests although its module is loaded during the first request", async () => {
  const folder = await createApp("sveltekit", {
    "@sveltejs/kit": "3.7.1",
    "@sveltejs/adapter-cloudflare": "8.0.4",
    "@sveltejs/vite-plugin-svelte": "7.5.0",
    "svelte": "5.66.0",
    "vite": "8.4.6",
    "wrangler": "4.178.0",
  }, {
    "package.json": '{ "type": "module" }',
    "wrangler.json": JSON.stringify({
      name: "test",
      main: "build/worker.js",
      assets: { directory: "build/assets", binding: "ASSETS" },
      compatibility_date: COMPATIBILITY_DATE,
      send_metrics: false,
    }),
    "vite.config.js": `
      import adapter from "@sveltejs/adapter-cloudflare";
      import { sveltekit } from "@sveltejs/kit/vite";
      export default {
        plugins: [sveltekit({ adapter: adapter() })],
        build: { rolldownOptions: { external: ["cloudflare:sockets"] } },
      };`,
    "src/app.html": "<html><head>%sveltekit.head%</head><body><div>%sveltekit.body%</div></body></html>",
    "src/routes/count/+server.js": `
      import { env } from "cloudflare:workers";
      import { count } from "../../counter.js";
      export const PUT = async () => Response.json(await count(env.PD_ADDRESS));`,
  });
  await promisify(execFile)(await runtimeBinary("node"), ["node_modules/vite/bin/vite.js", "build"], {
    cwd: folder,
    env: {
      ...process.env,
      // The adapter loads Wrangler. No telemetry, update check or other download.
      DO_NOT_TRACK: "1",
      WRANGLER_SEND_METRICS: "false",
      WRANGLER_SEND_ERROR_REPORTS: "false",
      WRANGLER_HIDE_BANNER: "true",
      CLOUDFLARE_CF_FETCH_ENABLED: "false",
      NO_UPDATE_NOTIFIER: "1",
      WRANGLER_LOG_PATH: join(folder, "logs"),
      XDG_CONFIG_HOME: join(folder, "config"),
    },
  });
  await assertCounts(join(folder, "build", "worker.js"));
});

test("a Hono route on Workers that imports the package on first use serves every request", async () => {
  const folder = await createApp("hono", { hono: "5.0.9" }, {
    "src/worker.js": `
      import { Hono } from "hono";
      export default new Hono().put("/count", async (c) => {
        const { count } = await import("./counter.js");
        return c.json(await count(c.env.PD_ADDRESS));
      });`,
  });
  await assertCounts(join(folder, "src", "worker.js"));
});
