// SPDX-License-Identifier: Apache-2.0
// Installation from JSR: runs `deno publish` against a local registry, then `deno add` and the README's
// examples outside the checkout.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { freePort } from "../../tools/cluster/ports.ts";
import { expectedOutput, markdownExamples } from "../../tools/docs/examples.ts";
import { publishedPage, releaseChanges } from "../../tools/pack/release.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { until } from "../helpers/until.ts";
import { Consumer, run, runTool } from "./consumer.ts";
import { JsrRegistry } from "./jsr_registry.ts";

test("after deno publish and deno add, the README's examples, lazy imports and the CLI run", async () => {
  await using registry = new JsrRegistry();
  const publish = ["publish", "--allow-dirty", "--no-provenance", "--token=unused"];
  await run(Deno.execPath(), publish, ROOT, { JSR_URL: registry.url });

  await using consumer = await Consumer.create();
  // With a package.json, `deno add` would use JSR's npm registry.
  await rm(join(consumer.folder, "package.json"));
  // An empty cache, so that every module comes from this registry.
  const env = { JSR_URL: registry.url, DENO_DIR: join(consumer.folder, ".deno") };
  const deno = (...args: string[]): Promise<string> => run(Deno.execPath(), args, consumer.folder, env);

  const readme = publishedPage(await readFile(join(ROOT, "README.md"), "utf8"));
  const commands = [/^deno (add .*)$/m, /`deno (run .*?)`/, /`deno (test.*?)`/];
  const [add = [], runHello = [], runTests = []] = commands.map((pattern) =>
    pattern.exec(readme)?.[1]?.split(" ") ?? assert.fail(`The README has no command like ${pattern}`)
  );
  const examples = markdownExamples("README.md", readme);
  for (const { name = "hello.ts", code } of examples) await writeFile(join(consumer.folder, name), code);
  assert.deepEqual(examples.map(({ name }) => name), [undefined, "hello_test.ts"]);

  await deno(...add);
  assert.deepEqual((await deno(...runHello)).match(/^(?!Download).+/gm), examples.flatMap(expectedOutput));
  assert.match(await deno(...runTests), /^ok \| 1 passed/m);
  await deno("check", "main.ts", "lazy.ts", "entries.ts");
  for (const program of ["main.ts", "lazy.ts", "entries.ts"]) {
    assert.match(await deno("run", "-A", program), /^done$/m);
  }

  const cli = ["run", "-A", "jsr:@tikv/client/cli"];
  const port = await freePort();
  const playground = spawn(Deno.execPath(), [...cli, "playground", `--pd-port=${port}`], {
    cwd: consumer.folder,
    env: { ...Deno.env.toObject(), ...env },
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(playground, "close");
  try {
    let output = "";
    playground.stdout.on("data", (chunk) => output += chunk);
    await until(() => output.includes(`:${port}`), "the playground listens", 120_000);
    const tikv = (...args: string[]): Promise<string> => deno(...cli, `--pd=127.0.0.1:${port}`, ...args);
    await tikv("put", "a", "1");
    assert.match(await tikv("get", "a"), /^1$/m);
    assert.match(await tikv("doctor"), /^ok +store 1 /m);
  } finally {
    playground.kill();
    await exited;
  }
  assert.ok([...registry.downloads].some((path) => path.endsWith("/cli/program.ts")));
});

// JSR builds its npm tarball on the server, with the same declaration emitter as `deno pack`. That emitter puts
// the JSDoc of an `as const` member after `readonly`, so such a comment must fit on one line.
test("the deno pack tarball compiles without skipLibCheck, and runs in Node and Bun", async () => {
  await using consumer = await Consumer.create();
  const tarball = join(consumer.folder, "package.tgz");
  await run(Deno.execPath(), ["pack", "--allow-dirty", "--no-source-maps", `--output=${tarball}`], ROOT);
  await runTool("npm", ["install", tarball], consumer.folder);
  await consumer.assertTypeChecks({ module: "nodenext" });
  await consumer.assertRuns("node");
  await consumer.assertRuns("bun");
  await consumer.assertRuns("node", "lazy.ts");
});

test("at least 80% of the exported symbols are documented, counted as in the JSR score", async () => {
  const { exports } = JSON.parse(await readFile(join(ROOT, "deno.json"), "utf8"));
  // JSR sorts the entry points. A symbol's first export is its declaration; later ones are references, which
  // count as documented only if the export specifier has its own JSDoc.
  const args = ["doc", "--json", ...Object.values<string>(exports).sort()];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, cwd: ROOT, stderr: "inherit" }).output();
  const modules: Record<string, DocModule> = JSON.parse(new TextDecoder().decode(stdout)).nodes;
  const countedSymbols = Object.values(modules).flatMap(({ symbols }) => symbols).flatMap(
    ({ name, declarations }) => {
      const exported = declarations.filter(({ declarationKind }) => declarationKind !== "private");
      const isOverloaded = exported.length > 1 && exported.every(({ kind }) => kind === "function");
      return exported.filter(({ def }) => !(isOverloaded && def?.hasBody)).map(({ jsDoc }) => ({
        name,
        jsDoc,
      }));
    },
  );
  const undocumented = countedSymbols.filter(({ jsDoc }) => jsDoc === undefined).map(({ name }) => name);
  const documentedRatio = 1 - undocumented.length / countedSymbols.length;
  assert.ok(
    documentedRatio >= 0.8,
    `${(documentedRatio * 100).toFixed(1)}% are documented; add a JSDoc to some of: ${undocumented}`,
  );
});

/** The output of `deno doc --json` for one entry point. */
interface DocModule {
  readonly symbols: readonly {
    readonly name: string;
    readonly declarations: readonly {
      readonly kind: string;
      readonly declarationKind: string;
      readonly def?: { readonly hasBody?: boolean };
      readonly jsDoc?: object;
    }[];
  }[];
}

test("a release sets the version everywhere, and its README installs from JSR for Deno and from npm for Bun and Node", async () => {
  const changes = await releaseChanges("99.1.0");
  for (const file of ["deno.json", "jsr.json", "package.json"]) {
    const manifest = JSON.parse(await readFile(join(ROOT, file), "utf8"));
    assert.deepEqual(JSON.parse(changes.get(file) ?? ""), { ...manifest, version: "99.1.0" });
  }
  assert.match(changes.get("src/version.ts") ?? "", /= "99\.1\.0"/);
  const readme = publishedPage(await readFile(join(ROOT, "README.md"), "utf8"));
  assert.match(readme, /^deno add jsr:@tikv\/client$[^]*^npm install @tikv\/client /m);
  assert.doesNotMatch(readme, /"links"|\.tgz/);
  assert.throws(() => publishedPage("It is not\npublished yet."), /would be false/);
});
