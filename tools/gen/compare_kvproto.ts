// SPDX-License-Identifier: Apache-2.0
// Compares proto/ with the source files of the kvproto that client-go uses in tests/interop/go. That version
// is older than proto/PIN, so proto/differences.json lists what is expected to differ.
//   --write  updates that list, after a change of either version

import { createFileRegistry, type DescFile, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ROOT } from "../runtimes.ts";
import { HAND_WRITTEN, KVPROTO, run } from "./main.ts";
import { type Differences, differencesOf, unlisted } from "./wire_differences.ts";

const EXPECTED = join(ROOT, "proto", "differences.json");

async function compile(...folders: readonly string[]): Promise<DescFile[]> {
  const set = fromBinary(FileDescriptorSetSchema, await run("go", ["run", "./compile", ...folders]));
  return [...createFileRegistry(set).files];
}

const { values } = parseArgs({ args: Deno.args, options: { write: { type: "boolean" } } });
const download = await run("go", ["-C", join(ROOT, "tests/interop/go"), "mod", "download", "-json", KVPROTO]);
const module: { readonly Dir: string; readonly Version: string } = JSON.parse(
  new TextDecoder().decode(download),
);

const ours = (await compile(join(ROOT, "proto"))).filter(({ proto }) => !HAND_WRITTEN.includes(proto.name));
const theirs = (await compile(join(module.Dir, "proto"), join(module.Dir, "include")))
  .filter(({ name }) => ours.some((file) => file.name === name));
const actual = differencesOf(ours, theirs);

if (values.write) {
  await writeFile(EXPECTED, `${JSON.stringify(actual, undefined, 2)}\n`);
} else {
  const expected: Differences = JSON.parse(await readFile(EXPECTED, "utf8"));
  const problems = unlisted(actual, expected);
  for (const problem of problems) console.error(problem);
  if (problems.length > 0) {
    console.error(`proto/ differs from kvproto ${module.Version}: see proto/README.md`);
    Deno.exit(1);
  }
  console.log(`proto/ matches kvproto ${module.Version}, except as listed in proto/differences.json`);
}
