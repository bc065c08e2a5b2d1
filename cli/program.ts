// SPDX-License-Identifier: Apache-2.0
// Runs the CLI with the arguments of this process, as a side effect of being imported.

import process from "node:process";
import { printToStdout } from "./terminal/output.ts";
import { main } from "./tikv.ts";

// An unhandled stream error would crash the process. The write callback receives the same error and fails the
// command.
for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
process.exitCode = await main(process.argv.slice(2), printToStdout);
