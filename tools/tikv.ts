// SPDX-License-Identifier: Apache-2.0
// `deno task tikv`, or `node tools/tikv.ts`: runs the CLI from a clone.

export { main } from "../cli/tikv.ts";

if (import.meta.main) await import("../cli/program.ts");
