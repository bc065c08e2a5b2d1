// SPDX-License-Identifier: Apache-2.0

import { test } from "node:test";
import type { Kv } from "../../src/kv/mod.ts";

function toDenoKv(kv: Kv): Deno.Kv {
  return kv;
}

function fromDenoKv(kv: Deno.Kv): Kv {
  return kv;
}

test("Kv and Deno.Kv are assignable to each other", () => void [toDenoKv, fromDenoKv]);
