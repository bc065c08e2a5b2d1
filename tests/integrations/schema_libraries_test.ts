// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { copyFile, mkdir, readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { CACHE_DIR } from "../../tools/runtimes.ts";

const ROOT = resolve(import.meta.dirname ?? ".", "../..");
const LIBRARIES = { zod: "npm:zod@4.7.3", valibot: "npm:valibot@1.6.0", arktype: "npm:arktype@3.0.11" };

test("schema codecs type-check and run with Zod, Valibot and ArkType", async () => {
  const folder = join(CACHE_DIR, "interfaces", "schemas");
  await mkdir(folder, { recursive: true });
  const [program, configFile] = [join(folder, "suite.ts"), join(folder, "deno.json")];
  await copyFile(join(ROOT, "tests/integrations/schema_suite.ts.txt"), program);
  const { exports, imports, compilerOptions } = JSON.parse(await readFile(join(ROOT, "deno.json"), "utf8"));
  const packageImports = Object.entries<string>(exports)
    .map(([name, path]) => [name.replace(".", "@tikv/client"), pathToFileURL(join(ROOT, path)).href]);
  const importMap = { ...imports, ...Object.fromEntries(packageImports), ...LIBRARIES };
  await writeFile(
    configFile,
    JSON.stringify({ nodeModulesDir: "none", lock: false, imports: importMap, compilerOptions }),
  );
  const args = ["test", "-A", "--config", configFile, program];
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, env: { NO_COLOR: "1" } })
    .output();
  const output = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
  assert.equal(code, 0, output);
  assert.match(output, /\b8 passed/);
});
