// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { CACHE_DIR, installPackages } from "../../tools/runtimes.ts";

const ROOT = resolve(import.meta.dirname ?? ".", "../..");
const PACKAGES = {
  "abstract-level": "3.1.1",
  "express": "5",
  "express-session": "1.19.0",
  "keyv": "6.3.0",
  "rate-limiter-flexible": "11.10.0",
  "unstorage": "1.17.6",
  "@types/express": "5",
  "@types/express-session": "1",
  "@types/node": "26",
};

test("the examples of the adapter guide type-check against the third-party packages", async () => {
  const folder = join(CACHE_DIR, "interfaces", "examples");
  await installPackages(folder, PACKAGES);
  const page = await readFile(join(ROOT, "docs/integrations/adapters.md"), "utf8");
  const examples = [...page.matchAll(/```ts ignore\n(.*?)```/gs)].map(([, code = ""]) => code);
  const files = examples.map((_, i) => `example${i}.ts`);
  await Promise.all(examples.map((code, i) => writeFile(join(folder, `example${i}.ts`), code)));
  const { exports } = JSON.parse(await readFile(join(ROOT, "deno.json"), "utf8"));
  const paths = Object.entries<string>(exports)
    .map(([name, path]) => [name.replace(".", "@tikv/client"), [join(ROOT, path)]]);
  const compilerOptions = {
    target: "es2024",
    lib: ["esnext", "dom", "dom.iterable", "dom.asynciterable"],
    module: "nodenext",
    strict: true,
    skipLibCheck: true,
    noEmit: true,
    allowImportingTsExtensions: true,
    types: ["node"],
    paths: Object.fromEntries(paths),
  };
  await writeFile(join(folder, "package.json"), '{"type":"module"}');
  await writeFile(join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions, files }));
  const compiler = join(ROOT, "node_modules/typescript/bin/tsc");
  const command = new Deno.Command(Deno.execPath(), { args: ["run", "-A", compiler, "-p", folder] });
  const { stdout } = await command.output();
  assert.equal(new TextDecoder().decode(stdout), "");
  assert.equal(examples.length, 6);
});
