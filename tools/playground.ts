// SPDX-License-Identifier: Apache-2.0
// `deno task playground`: runs the CLI's `playground` command.

import process from "node:process";

process.argv.splice(2, process.argv[2] === "--" ? 1 : 0, "playground");
await import("../cli/program.ts");
