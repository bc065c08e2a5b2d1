// SPDX-License-Identifier: Apache-2.0

/**
 * The `tikv` CLI: reads, writes, loads and exports data, diagnoses clusters, and starts an
 * emulator. Run it with `npx @tikv/client` or `deno run -A jsr:@tikv/client/cli`; `--help`
 * lists the commands. Programs can run it in process with `main()`.
 *
 * @example Diagnose a cluster
 * ```ts
 * import { main } from "@tikv/client/cli";
 *
 * const exitCode = await main(["--pd", "127.0.0.1:2379", "doctor"]);
 * console.log(exitCode); // 0
 * ```
 *
 * @experimental
 * @module
 */

export type { Print } from "./terminal/output.ts";
export { main } from "./tikv.ts";

if (import.meta.main) await import("./program.ts");
