// SPDX-License-Identifier: Apache-2.0

import v8 from "node:v8";
import vm from "node:vm";

/** Forces a full garbage collection in Deno, Node or Bun. */
export function fullGc(): void {
  const { Bun: bun } = globalThis as { readonly Bun?: { gc(isSync: boolean): void } };
  if (bun !== undefined) return bun.gc(true);
  v8.setFlagsFromString("--expose-gc");
  vm.runInNewContext("gc")();
}

/** Forces a minor (young generation) garbage collection in V8. */
export function minorGc(): void {
  v8.setFlagsFromString("--expose-gc");
  vm.runInNewContext("gc")({ type: "minor" });
}
