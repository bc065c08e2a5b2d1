// SPDX-License-Identifier: Apache-2.0
// Compares `openKv()` and `serveKv()` with Deno's own KV. It needs `--unstable-kv`, so it runs as a child process.

import assert from "node:assert/strict";
import { KvU64, openKv } from "../../src/kv/mod.ts";
import { serveKv } from "../../src/kv_connect/mod.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import { forEachSeed } from "../simulation/seeds.ts";
import { openCluster } from "./cluster.ts";
import { format, randomValue, runProgram } from "./kv_programs.ts";

const accessToken = "a-long-secret";
Deno.env.set("DENO_KV_ACCESS_TOKEN", accessToken);
const cluster = await openCluster();
const client = cluster.client;

await forEachSeed(4, async (seed) => {
  for (const isRemote of [false, true]) {
    const prefix = `${cluster.prefix}${seed}/${isRemote}/`;
    await using server = isRemote ? await serveKv(client, { prefix, accessToken, port: 0 }) : undefined;
    const kv = server === undefined ? openKv(client, { prefix }) : await Deno.openKv(server.url);
    const actual = await runProgram(kv, { seed, isRemote });
    const expected = await runProgram(await Deno.openKv(":memory:"), { seed, isRemote });
    const side = isRemote ? "served" : "direct";
    for (const [i, line] of expected.entries()) assert.equal(`${side} ${actual[i]}`, `${side} ${line}`);
  }
});

// Each side reads what the other's serializer wrote.
{
  const prefix = `${cluster.prefix}values/`;
  await using server = await serveKv(client, { prefix, accessToken, port: 0 });
  using nativeKv = await Deno.openKv(server.url);
  using tikvKv = openKv(client, { prefix });
  const key = await crypto.subtle.generateKey({ name: "HMAC", hash: "SHA-256" }, true, ["sign"]);
  const error = new DOMException("no", "AbortError");
  const random = new SeededRandom(1);
  const value = [key, error, error, ...Array.from({ length: 30 }, () => randomValue(random))];
  for (const [writer, reader] of [[tikvKv, nativeKv], [nativeKv, tikvKv]] as const) {
    await writer.set(["v"], value);
    const readBack = (await reader.get<[CryptoKey]>(["v"])).value;
    assert.ok(readBack !== null);
    assert.equal(format(readBack), format(value));
    assert.deepEqual(
      await crypto.subtle.exportKey("jwk", readBack[0]),
      await crypto.subtle.exportKey("jwk", key),
    );
    await writer.set(["v"], new Blob(["hi"]));
    await assert.rejects(reader.get(["v"]));
  }
  assert.ok(
    tikvKv.atomic() instanceof Deno.AtomicOperation &&
      tikvKv.list({ prefix: [] }) instanceof Deno.KvListIterator,
  );
  assert.ok(
    tikvKv instanceof Deno.Kv && new KvU64(1n) instanceof Deno.KvU64 && new Deno.KvU64(1n) instanceof KvU64,
  );
  assert.equal(Deno.inspect(tikvKv.atomic().delete([1])), Deno.inspect(nativeKv.atomic().delete([1])));
}
await cluster.close();
