// SPDX-License-Identifier: Apache-2.0

import { join } from "node:path";
import { build } from "rolldown";
import options from "../tools/pack/bundle.ts";

/**
 * Bundles the load generator of a checkout with the options of the npm package, and returns the program's path.
 * Run from the sources, the process would also hold a TypeScript compiler.
 */
export async function bundleLoadGenerator(checkout: string, dir: string): Promise<string> {
  await build({
    ...options,
    input: { program: join(checkout, "bench/raw_bench.ts") },
    plugins: [],
    output: { ...options.output, dir, entryFileNames: "[name].mjs", chunkFileNames: "[name]-[hash].mjs" },
  });
  return join(dir, "program.mjs");
}
