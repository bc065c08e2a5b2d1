// SPDX-License-Identifier: Apache-2.0
// Operations per second of Deno KV, Keyv, unstorage, Level, express-session and rate-limiter-flexible on
// TiKV's protocol, next to Redis, SQLite or LevelDB behind the same interface. The playground runs in a
// process of its own, as Redis does.
//
//   DENO_KV_ACCESS_TOKEN=a-long-secret deno run -A --unstable-kv bench/workloads/adapters_bench.ts --redis PATH

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { connect } from "../../mod.ts";
import { defineSessionStore } from "../../src/adapters/express_session.ts";
import { createKeyvStore } from "../../src/adapters/keyv.ts";
import { defineLevel } from "../../src/adapters/level.ts";
import { defineRateLimiter } from "../../src/adapters/rate_limiter.ts";
import { createUnstorageDriver } from "../../src/adapters/unstorage.ts";
import { openKv } from "../../src/kv/mod.ts";
import { serveKv } from "../../src/kv_connect/mod.ts";
import { CACHE_DIR, installPackages, toolBinary } from "../../tools/runtimes.ts";

const PACKAGES_DIR = join(CACHE_DIR, "interfaces", "bench");
const PACKAGES = {
  "@keyv/redis": "6.3.0",
  "abstract-level": "3.1.1",
  "classic-level": "3.0.0",
  "connect-redis": "11.0.0",
  "express-session": "1.19.0",
  "ioredis": "6.2.0",
  "keyv": "6.3.0",
  "rate-limiter-flexible": "11.10.0",
  "redis": "6.4.0",
  "unstorage": "1.17.6",
};
const { values } = parseArgs({
  options: {
    redis: { type: "string", default: "redis-server" },
    seconds: { type: "string", default: "1" },
    callers: { type: "string", default: "16" },
  },
});
const [seconds, callers] = [Number(values.seconds), Number(values.callers)];

/** Starts a server, waits for its output to match `ready`, and returns the first capture group. */
async function start(
  command: string,
  args: readonly string[],
  ready: RegExp,
): Promise<[ChildProcess, string]> {
  const program = spawn(command, [...args], { stdio: ["ignore", "pipe", "inherit"] });
  let text = "";
  for await (const part of program.stdout) {
    text += String(part);
    const found = ready.exec(text);
    if (found !== null) return [program, found[1] ?? ""];
  }
  throw new Error(`${command} has ended: ${text}`);
}

/** Returns the operations per second of concurrent callers. */
async function rate(operation: (i: number) => Promise<unknown>): Promise<number> {
  const measure = async (ms: number): Promise<number> => {
    const end = performance.now() + ms;
    let count = 0;
    const caller = async (): Promise<void> => {
      while (performance.now() < end) await operation(count++ % 1_000);
    };
    const began = performance.now();
    await Promise.all(Array.from({ length: callers }, caller));
    return count / (performance.now() - began) * 1_000;
  };
  await measure(seconds * 250);
  return Math.round(await measure(seconds * 1_000));
}

const VALUE = { text: "x".repeat(100) };

async function report(
  name: string,
  operations: Readonly<Record<string, (i: number) => Promise<unknown>>>,
): Promise<void> {
  for (const [operation, run] of Object.entries(operations)) {
    console.log(`| ${name} | ${operation} | ${(await rate(run)).toLocaleString("en")} |`);
  }
}

await installPackages(PACKAGES_DIR, PACKAGES);
const require = createRequire(join(PACKAGES_DIR, "index.js"));
const folder = await mkdtemp(join(tmpdir(), "tikv-bench-"));
const tools = join(import.meta.dirname ?? ".", "..", "..", "tools");
const [redis] = await start(
  values.redis,
  ["--port", "36379", "--bind", "127.0.0.1", "--save", ""],
  /(Ready to accept)/,
);
const playground = ["run", "-A", "--quiet", join(tools, "playground.ts"), "--pd-port", "0", "--mode", "txn"];
const [cluster, pd] = await start(process.execPath, playground, /pd-1 +(\S+)/);
const client = await connect(`http://${pd}`, { dataMode: "txn" });
const Redis = require("ioredis").default;
const connection = new Redis({ host: "127.0.0.1", port: 36379 });

console.log("| interface | operation | ops/s |\n| --- | --- | --- |");

const kv = openKv(client);
const server = await serveKv(client, { port: 0, accessToken: process.env["DENO_KV_ACCESS_TOKEN"] ?? "" });
for (
  const [name, database] of [
    ["Deno KV: openKv()", kv],
    ["Deno KV: Deno.openKv(), our server", await Deno.openKv(server.url)],
    ["Deno KV: Deno.openKv(), SQLite", await Deno.openKv(join(folder, "kv.db"))],
  ] as const
) {
  await report(name, {
    "set": (i) => database.set(["a", i], VALUE),
    "get": (i) => database.get(["a", i]),
    "sum": (i) => database.atomic().sum(["n", i], 1n).commit(),
  });
  database.close();
}

const { default: Keyv } = require("keyv");
const { default: KeyvRedis } = require("@keyv/redis");
for (
  const [name, store] of [["TiKV", createKeyvStore(client)], [
    "Redis",
    new KeyvRedis("redis://127.0.0.1:36379"),
  ]]
) {
  const keyv = new Keyv({ store });
  await report(`Keyv: ${name}`, {
    "set": (i) => keyv.set(`k${i}`, VALUE, 60_000),
    "get": (i) => keyv.get(`k${i}`),
  });
  await keyv.disconnect();
}

const { createStorage } = require("unstorage");
const redisDriver = require("unstorage/drivers/redis");
for (
  const [name, driver] of [
    ["TiKV", createUnstorageDriver(client)],
    ["Redis", redisDriver({ host: "127.0.0.1", port: 36379 })],
  ]
) {
  const storage = createStorage({ driver });
  await report(`unstorage: ${name}`, {
    "setItem": (i) => storage.setItem(`k${i}`, VALUE),
    "getItem": (i) => storage.getItem(`k${i}`),
  });
  await storage.dispose();
}

const TikvLevel = defineLevel(require("abstract-level"));
const { ClassicLevel } = require("classic-level");
for (
  const [name, level] of [
    ["TiKV", new TikvLevel(client, { valueEncoding: "json" })],
    ["LevelDB", new ClassicLevel(join(folder, "level"), { valueEncoding: "json" })],
  ]
) {
  await report(`Level: ${name}`, {
    "put": (i) => level.put(`k${i}`, VALUE),
    "get": (i) => level.get(`k${i}`),
  });
  await level.close();
}

const session = require("express-session");
// connect-redis is ESM only, and Deno would resolve its imports in this project instead of its own folder.
execFileSync(await toolBinary("esbuild"), [
  "connect-redis",
  "--bundle",
  "--platform=node",
  "--outfile=store.cjs",
  "--log-level=error",
], {
  cwd: PACKAGES_DIR,
});
const { RedisStore } = require("./store.cjs");
const sessions = await require("redis").createClient({ url: "redis://127.0.0.1:36379" }).connect();
const SESSION = { cookie: { originalMaxAge: 60_000 }, ...VALUE };
for (
  const [name, store] of [
    ["TiKV", new (defineSessionStore(session))(client)],
    ["Redis", new RedisStore({ client: sessions })],
  ]
) {
  const call = (run: (done: (error: unknown) => void) => void): Promise<void> =>
    new Promise((resolve, reject) => run((error) => error ? reject(error) : resolve()));
  await report(`express-session: ${name}`, {
    "set": (i) => call((done) => store.set(`s${i}`, SESSION, done)),
    "get": (i) => call((done) => store.get(`s${i}`, done)),
  });
}
sessions.destroy();

const { RateLimiterRedis, RateLimiterRes } = require("rate-limiter-flexible");
const RateLimiterStoreAbstract = require("rate-limiter-flexible/lib/RateLimiterStoreAbstract.js");
const RateLimiterTikv = defineRateLimiter({ RateLimiterStoreAbstract, RateLimiterRes });
const limits = { points: 1e9, duration: 60 };
for (
  const [name, limiter] of [
    ["TiKV", new RateLimiterTikv({ ...limits, storeClient: client })],
    ["Redis", new RateLimiterRedis({ ...limits, storeClient: connection })],
  ] as const
) await report(`rate-limiter-flexible: ${name}`, { "consume": (i) => limiter.consume(`k${i}`) });

await server.close();
connection.disconnect();
await client.close();
for (const program of [redis, cluster]) program.kill();
await rm(folder, { recursive: true, force: true });
process.exit(0);
