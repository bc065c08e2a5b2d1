// SPDX-License-Identifier: Apache-2.0
// The size limits of bundled programs, for the sources and for the npm package. They catch an accident, such as
// the playground entering the edge bundle, and are about 15% above the sizes in docs/recipes/bundling.md. Do not
// reshape code to fit them. A commit that changes a limit gives the reason in its message.

import assert from "node:assert/strict";
import { bundle } from "./workerd.ts";

/** The connect function, the program in this folder that calls it, and the limit in bytes. */
export const PROGRAMS: readonly (readonly [name: string, file: string, maxBytes: number])[] = [
  ["connectTxn()", "one_transaction_edge.js", 680_000],
  ["connect()", "one_transaction.ts", 930_000],
];

/** Bundles a program without Node built-ins, and checks its size. */
export async function assertBundleWithin(path: string, maxBytes: number): Promise<void> {
  const code = await bundle(path);
  const { length } = new TextEncoder().encode(code);
  console.log(`bundle of ${path}: ${length} bytes`);
  assert.match(code, /KvPrewrite/);
  assert.ok(length <= maxBytes, `The bundle of ${path} has ${length} bytes; the limit is ${maxBytes}`);
}
