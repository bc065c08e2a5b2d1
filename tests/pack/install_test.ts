// SPDX-License-Identifier: Apache-2.0
// Installs the npm package with each package manager outside the checkout, type-checks it, and runs it in
// each runtime.

import assert from "node:assert/strict";
import { copyFile, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { extract } from "tar";
import { Playground } from "../../src/playground/mod.ts";
import { markdownExamples } from "../../tools/docs/examples.ts";
import { pack } from "../../tools/pack/pack.ts";
import { runtimeBinary } from "../../tools/runtimes.ts";
import { assertBundleWithin, PROGRAMS } from "../edge/bundle_limits.ts";
import { Consumer, run, runTool, snapshotRepository } from "./consumer.ts";

const CHECKOUT: string = join(import.meta.dirname ?? ".", "..", "..");
let folder = "";
let tarball = "";
let gitUrl = "";

before(async () => {
  folder = await mkdtemp(join(tmpdir(), "tikv-package-"));
  tarball = await pack(folder);
  gitUrl = await snapshotRepository(CHECKOUT, join(folder, "clone"));
});
after(() => rm(folder, { recursive: true, force: true }));

test("publint and attw accept the package as ESM-only", async () => {
  await runTool("publint", ["--strict", tarball], folder);
  await runTool("attw", ["--profile", "esm-only", tarball], folder);
});

test("after npm install, the declarations compile, and the programs and the README example run in the oldest Node", async () => {
  await using consumer = await Consumer.create();
  await runTool("npm", ["install", tarball, "@bufbuild/protobuf"], consumer.folder);
  await consumer.assertTypeChecks({ module: "nodenext" });
  await consumer.assertTypeChecks({ module: "preserve", moduleResolution: "bundler" });
  await consumer.assertRuns("oldestNode");
  await consumer.assertRuns("oldestNode", "entries.ts");
  await consumer.assertRuns("node");
  await consumer.assertRuns("deno");
  await consumer.assertRuns("node", "messages.ts");
  await consumer.assertRuns("node", "codec.ts");

  const [first] = markdownExamples("README.md", await readFile(join(CHECKOUT, "README.md"), "utf8"));
  await writeFile(join(consumer.folder, "hello.js"), first?.code ?? "");
  await consumer.assertRuns("oldestNode", "hello.js", /Ada/);
  await writeFile(join(consumer.folder, "old.cjs"), 'console.log(typeof require("@tikv/client").connect);');
  await consumer.assertRuns("oldestNode", "old.cjs", /^function$/m);
});

test("the root entry point loads few files, and tikv --help loads no client", async () => {
  await extract({ file: tarball, cwd: folder });
  const filesLoadedBy = async (entry: string): Promise<string[]> => {
    const paths = new Set([join(folder, "package", "dist", entry)]);
    const sources: string[] = [];
    for (const path of paths) {
      const source = await readFile(path, "utf8");
      sources.push(source);
      for (const [, file = ""] of source.matchAll(/^import .*"(\.[^"]+)";$/gm)) {
        paths.add(join(path, "..", file));
      }
    }
    return sources;
  };
  const root = await filesLoadedBy("index.js");
  assert.ok(root.length <= 8, `${root.length} files`);
  assert.deepEqual(["KvPrewrite", "file_kvrpcpb"].map((name) => root.join().includes(name)), [true, false]);
  const help = (await filesLoadedBy("tikv.js")).join();
  assert.deepEqual(["Exit codes", "KvPrewrite"].map((name) => help.includes(name)), [true, false]);
});

test("programs bundled from the npm package meet the same size limits as those bundled from the sources", async () => {
  await using consumer = await Consumer.create();
  await runTool("npm", ["install", tarball], consumer.folder);
  for (const [, file, maxBytes] of PROGRAMS) {
    await copyFile(join(CHECKOUT, "tests", "edge", file), join(consumer.folder, file));
    await assertBundleWithin(join(consumer.folder, file), maxBytes);
  }
});

test("the connect-node entry point reports its missing peer dependency, and works once the dependency is installed", async () => {
  await using consumer = await Consumer.create();
  await runTool("npm", ["install", tarball], consumer.folder);
  await writeFile(join(consumer.folder, "over_connect_node.js"), OVER_CONNECT_NODE);
  await consumer.assertRuns(
    "node",
    "over_connect_node.js",
    /^unsupported .*npm install @connectrpc\/connect-node$/m,
  );
  await consumer.assertRuns("node");
  await runTool("npm", ["install", "@connectrpc/connect-node"], consumer.folder);
  await consumer.assertRuns("node", "over_connect_node.js");
  await consumer.assertRuns("bun", "over_connect_node.js");
});

const OVER_CONNECT_NODE = `import { connect } from "@tikv/client";
import { createConnectNodeTransport } from "@tikv/client/connect-node";
import { Playground } from "@tikv/client/playground";

const cluster = await Playground.start({ ports: {} });
try {
  const client = await connect(cluster.pdAddresses, { transport: createConnectNodeTransport });
  await client.raw.put("k", "v");
  await client.close();
  console.log("done");
} catch ({ kind, message }) {
  console.log(kind, message);
}
await cluster.close();
`;

test("npx runs the package's CLI against the playground", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using consumer = await Consumer.create();
  await runTool("npm", ["install", tarball], consumer.folder);
  const tikv = (...args: string[]): Promise<string> =>
    runTool("npx", ["@tikv/client", "--pd", cluster.pdAddresses.join(), ...args], consumer.folder);
  await tikv("put", "a", "1");
  assert.match(await tikv("get", "a"), /^1$/m);
  assert.match(await tikv("doctor"), /^ok +store 1 /m);
  assert.match(await runTool("npx", ["tikv", "playground", "--help"], consumer.folder), /--stores N/);
});

test("the package runs after installation with pnpm", async () => {
  await using consumer = await Consumer.create();
  await runTool("pnpm", ["add", tarball], consumer.folder);
  await consumer.assertRuns("node");
});

test("the package runs without a node_modules folder after installation with Yarn", async () => {
  await using consumer = await Consumer.create();
  await runTool("yarn", ["add", `@tikv/client@file:${tarball}`], consumer.folder);
  await runTool("yarn", ["node", "--no-warnings", "main.ts"], consumer.folder);
});

test("Bun installs the package, and runs it and its CLI", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using consumer = await Consumer.create();
  const bun = await runtimeBinary("bun");
  await run(bun, ["add", tarball], consumer.folder);
  await consumer.assertRuns("bun");
  const tikv = ["x", "--bun", "@tikv/client"];
  const output = await run(bun, [...tikv, "--pd", cluster.pdAddresses.join(), "doctor"], consumer.folder);
  assert.match(output, /^ok +store 1 /m);
  assert.match(await run(bun, [...tikv, "playground", "--help"], consumer.folder), /--stores N/);
});

test("npm builds the package from a git URL, and it type-checks and runs", async () => {
  await using consumer = await Consumer.create();
  await runTool("npm", ["install", "--allow-git=root", gitUrl, "@bufbuild/protobuf"], consumer.folder);
  await consumer.assertTypeChecks({ module: "nodenext" });
  await consumer.assertRuns("node");
});

test("Bun installs the package from a git URL, and its sources type-check and run", async () => {
  await using consumer = await Consumer.create();
  const bun = await runtimeBinary("bun");
  await run(bun, ["add", gitUrl], consumer.folder);
  await consumer.assertRuns("bun");
  // Every entry point is type-checked, and `./connect-node` refers to this package's types.
  await run(bun, ["add", "@connectrpc/connect-node"], consumer.folder);
  // The compiler options of `bun init`.
  await consumer.assertTypeChecks({
    target: "esnext",
    module: "preserve",
    moduleResolution: "bundler",
    allowImportingTsExtensions: true,
    verbatimModuleSyntax: true,
    noUncheckedIndexedAccess: true,
    noImplicitOverride: true,
    skipLibCheck: true,
  });
});

test("Deno links a clone in place of the JSR package, and runs it and its CLI", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using consumer = await Consumer.create();
  const imports = { "@tikv/client": "jsr:@tikv/client" };
  await writeFile(join(consumer.folder, "deno.json"), JSON.stringify({ links: [CHECKOUT], imports }));
  await consumer.assertRuns("deno");
  const tikv = ["run", "-A", "jsr:@tikv/client/cli"];
  const pd = cluster.pdAddresses.join();
  const output = await run(Deno.execPath(), [...tikv, "--pd", pd, "doctor"], consumer.folder);
  assert.match(output, /^ok +store 1 /m);
  assert.match(await run(Deno.execPath(), [...tikv, "playground", "--help"], consumer.folder), /--stores N/);
});
