// SPDX-License-Identifier: Apache-2.0
// `deno task tikv`, or `node tools/tikv.ts`: runs the CLI from a clone.

import process from "node:process";

export { main } from "../cli/tikv.ts";

// Node 22 has no `import.meta.main`.
if (process.argv[1]?.endsWith("tikv.ts") === true) await import("../cli/program.ts");
