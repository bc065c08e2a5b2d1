// SPDX-License-Identifier: Apache-2.0
// Wrote the files in data/. Run it only in a checkout of 954aacd; see ../README.md.

import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { promisify } from "node:util";
import { codec, connect, UnfinishedFlashbackError } from "../../../mod.ts";
import { createNextCacheHandler } from "../../../src/adapters/next_cache.ts";
import { hex } from "../../../src/bytes/hex.ts";
import { openKv } from "../../../src/kv/mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { tikv } from "../../helpers/command_line.ts";
import { openAdapters } from "./adapters.ts";
import { fixture } from "./replay.ts";
import * as samples from "./samples.ts";

const { BINARY, expiringCodes: codes, HOUR_MS, START_MS, users } = samples;
Date.now = () => START_MS + Math.floor(performance.now());
await mkdir(fixture(""));
await using cluster = await Playground.start({
  mode: "txn",
  clusterId: 1n,
  ports: {},
  splitKeys: samples.SPLIT_KEYS,
});
await using client = await connect(cluster, { timeoutMs: 60_000 });
const since = await client.pd.timestamp();
const tokens: Record<string, string | undefined> = {};

await client.transaction(async (txn) => {
  const values = txn.sub("value/", { value: codec.structured() });
  for (const [name, value] of Object.entries(samples.VALUES)) values.put(name, value);
  for (const { key, value } of samples.USERS) await users.in(txn).insert(key, value);
  codes.in(txn).put("forever", "");
  codes.in(txn).put("hour", "4711", { expiresAtMs: START_MS + HOUR_MS });
  for (const { key, value } of samples.FILE_ENTRIES) txn.put(key, value);
  txn.put("flash/a", "old");
});

const kv = await openKv(client);
const atomic = kv.atomic();
for (const [name, value] of Object.entries(samples.VALUES)) atomic.set(["value", name], value);
for (const [key, value] of samples.KV_ENTRIES) atomic.set(key, value);
await atomic.set(["expiring"], 1, { expireIn: HOUR_MS }).commit();
tokens["versionstamp"] = (await kv.get(["expiring"])).versionstamp ?? undefined;
await kv.enqueue({ job: 1n });
await kv.enqueue("delayed", { delay: HOUR_MS });
await kv.enqueue("failing", { backoffSchedule: [1], keysIfUndelivered: [["undelivered"]] });

const { keyv5, unprefixed, keyv6, storage, level, sessions, limiter } = await openAdapters(client);
for (const keyv of [keyv5, unprefixed, keyv6]) await keyv.set("page", { title: "thé" });
await storage.setItem("users:ada", { city: "London" }, { ttl: 3_600 });
await storage.setItemRaw("raw", BINARY);
await level.put("empty", "");
await level.sublevel("sub").put("a", "thé");
await promisify(sessions.set.bind(sessions))("sid", samples.SESSION);
await limiter.consume("ada", 3);
const next = createNextCacheHandler(client, { sweepEveryMs: 0 });
for (const key of ["fresh", "stale", "expired", samples.LONG_KEY]) {
  const value = new Blob(["<html>"]).stream();
  await next.set(key, Promise.resolve({ ...samples.PAGE, tags: [key.slice(0, 7)], value }));
}
await next.updateTags(["expired"]);
await next.updateTags(["stale"], {});

const snapshot = await client.snapshot();
for (const reverse of [false, true]) {
  const direction = reverse ? "reverse" : "forward";
  const options = { reverse, limit: 2 };
  tokens[`scan ${direction}`] = (await snapshot.scan({ prefix: "file/" }, options).toPage()).cursor;
  tokens[`index ${direction}`] = (await users.in(snapshot).byCity.scan({}, options).toPage()).cursor;
  const list = kv.list({ prefix: ["part"] }, options);
  await Array.fromAsync(list);
  tokens[`list ${direction}`] = list.cursor;
}
await kv.close();
await client.ranges.run({ prefix: "file/" }, () => {}, {
  concurrency: 1,
  onProgress: ({ cursor }) => void (tokens["job"] ??= cursor),
});

async function run(code: number, ...args: string[]): Promise<string> {
  const prefix = args.includes("hex") ? hex(codec.utf8.encode("file/")) : "file/";
  const result = await tikv("--pd", cluster.pdAddresses.join(), ...args, "--prefix", prefix);
  assert.equal(result.code, code, result.err);
  return `${result.out}\n`;
}

/** Runs a command that fails after the first of the two regions. */
async function interrupt(...args: string[]): Promise<void> {
  const regionId = cluster.regionOf("file/g").id;
  const rule = cluster.faults.add({ method: "KvScan", regionId }, fault.dropRequest());
  await run(3, ...args, "--timeout-ms", "2000");
  rule.remove();
}

await writeFile(fixture("dump.jsonl"), await run(0, "dump", "--txn"));
for (const encoding of ["hex", "escaped"]) {
  await writeFile(
    fixture(`dump_${encoding}.jsonl`),
    await run(0, "dump", "--txn", "--keys", encoding, "--values", encoding),
  );
}
for (const extension of samples.EXPORT_EXTENSIONS) {
  await run(0, "txn", "export", fixture(`export.${extension}`));
  await interrupt("txn", "export", fixture(`partial.${extension}`));
}
await using target = await Playground.start({ mode: "txn", clusterId: 2n, ports: {} });
const copy = ["copy", "--to", target.pdAddresses.join(), "--once", "--state"];
await interrupt(...copy, fixture("copy_partial.state"));
await run(0, ...copy, fixture("copy_following.state"), "--replace");

for (const value of ["1", "2", "3"]) await client.transaction((txn) => txn.put("feed/a", value));
for await (const { kind, cursor, changes } of client.changes({ prefix: "feed/" }, { since })) {
  if (kind === "transaction") tokens["feed transaction"] ??= cursor;
  if (changes[0]?.value?.[0] === 0x33) break;
}
for await (const { cursor } of client.changes({ prefix: "feed/" })) {
  tokens["feed resolved"] = cursor;
  break;
}

await client.transaction((txn) => txn.put("flash/a", "new"));
let history = "";
for await (const key of (await client.snapshot()).scanKeys({})) {
  for (const { kind, startTs, commitTs, value } of (await client.keyHistory(key)).versions.toReversed()) {
    if (kind !== "put" && kind !== "delete") continue;
    history += `${startTs} ${commitTs} ${hex(key)} ${value === undefined ? "-" : hex(value)}\n`;
  }
}
await writeFile(fixture("history.txt"), history);

const interruptedFlashback = await client.ranges.flashback({ prefix: "flash/" }, {
  to: snapshot.ts,
  onProgress: ({ step }) => assert.equal(step, "close"),
}).catch((error: unknown) => error);
assert.ok(interruptedFlashback instanceof UnfinishedFlashbackError);
tokens["flashback"] = interruptedFlashback.cursor;
tokens["flashback to"] = String(snapshot.ts);
tokens["flashback startTs"] = String(interruptedFlashback.startTs);
await writeFile(fixture("tokens.json"), `${JSON.stringify(tokens, undefined, 2)}\n`);
