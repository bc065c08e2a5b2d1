// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import v8 from "node:v8";
import { decodeV8 } from "../../src/kv/v8_read.ts";
import { encodeV8 } from "../../src/kv/v8_write.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import { forEachSeed } from "../simulation/seeds.ts";
import { format, randomValue } from "./kv_programs.ts";

test("random programs behave the same on Deno's KV, openKv() and serveKv()", async () => {
  const args = ["run", "-A", "--no-check", "--unstable-kv", import.meta.resolve("./kv_differential.ts")];
  const { success, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  assert.ok(success, new TextDecoder().decode(stderr));
});

test("encodeV8() and decodeV8() interoperate with V8's serializer on random values", async () => {
  await forEachSeed(4, (seed) => {
    const random = new SeededRandom(seed);
    for (let i = 0; i < 150; i++) {
      const value = randomValue(random);
      const writer = new v8.Serializer();
      writer.writeHeader();
      writer.writeValue(value);
      const reader = new v8.Deserializer(encodeV8(value));
      reader.readHeader();
      const copies = [reader.readValue(), decodeV8(writer.releaseBuffer()), decodeV8(encodeV8(value))];
      for (const copy of copies) assert.equal(format(copy), format(value));
    }
    return Promise.resolve();
  });
});
