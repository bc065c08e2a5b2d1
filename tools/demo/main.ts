// SPDX-License-Identifier: Apache-2.0
// `deno task demo [--runtime deno|bun|node|oldestNode] [-- PATH]`: runs the demo in a runtime, installing the
// runtime if needed.

import { join } from "node:path";
import { runtimeBinary, type RuntimeName, SCRIPT_ARGUMENTS, VERSIONS } from "../runtimes.ts";

function isRuntime(name: string): name is RuntimeName {
  return name === "deno" || Object.hasOwn(VERSIONS, name);
}

const args = Deno.args.filter((argument) => argument !== "--");
let runtime: RuntimeName = "deno";
const at = args.findIndex((argument) => argument === "--runtime" || argument.startsWith("--runtime="));
if (at >= 0) {
  const inline = args[at]?.split("=")[1];
  const given = inline ?? args[at + 1] ?? "";
  // The former name of the oldest supported Node.
  const name = given === "node22" ? "oldestNode" : given;
  args.splice(at, inline === undefined ? 2 : 1);
  if (!isRuntime(name)) {
    console.error(`Cannot run the demo: "${name}" is not a runtime, want deno, bun, node or oldestNode`);
    Deno.exit(2);
  }
  runtime = name;
}
const initial = Deno.env.get("INIT_CWD");
const script = join(import.meta.dirname ?? ".", "demo.ts");
const { code } = await new Deno.Command(await runtimeBinary(runtime), {
  args: [...SCRIPT_ARGUMENTS[runtime], script, ...args],
  // Tasks run in the project root, but PATH is relative to the user's working directory.
  ...(initial === undefined ? {} : { cwd: initial }),
  stdin: "null",
}).spawn().status;
Deno.exit(code);
