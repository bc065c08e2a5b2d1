// SPDX-License-Identifier: Apache-2.0
// `deno task gen`: generates gen/ from proto/, and proto/ from the pinned kvproto Go module.
//
//   deno task gen                 updates gen/compact.ts with the descriptors that src/ uses; needs no Go
//   deno task gen --all           regenerates proto/ and gen/ from the pinned version
//   deno task gen --pin VERSION   changes the pinned version, then does the same
//   deno task gen --check         lists the files that are out of date
//   deno task gen --check FOLDER  does so for `proto` or `gen`; only `proto` needs the kvproto module

import {
  create,
  createFileRegistry,
  createRegistry,
  type DescFile,
  fromBinary,
  toBinary,
} from "@bufbuild/protobuf";
import {
  CodeGeneratorRequestSchema,
  CodeGeneratorResponseSchema,
  type FileDescriptorProto,
  FileDescriptorSetSchema,
} from "@bufbuild/protobuf/wkt";
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { pathToFileURL } from "node:url";
import { compactModule, usedNames } from "./compact_module.ts";
import { DefinitionError, entryModule } from "./entry_module.ts";
import { ROOT } from "../runtimes.ts";

const GO_MODULE = join(ROOT, "tools", "proto");
const PLUGIN = join(ROOT, "node_modules", "@bufbuild", "protoc-gen-es", "bin", "protoc-gen-es");
const PLUGIN_OPTIONS = "target=ts,import_extension=ts,erasable_syntax=true";
export const KVPROTO = "github.com/pingcap/kvproto";
const LICENSE_LINE = "// SPDX-License-Identifier: Apache-2.0\n";

/** Hand-written modules in gen/ that build the descriptors. */
const LAZY = "lazy.ts";
const COMPACT_DESCRIPTORS = "compact_descriptors.ts";

const COMPACT = "compact.ts";

/** Internal to the KV Connect server, and not part of the `./proto` entry point. */
const KV_CONNECT = "denokv/datapath.proto";

/** These are not part of the Go module, so extraction neither writes nor removes them. */
export const HAND_WRITTEN: readonly string[] = [
  "README.md",
  "differences.json",
  "grpc/health/v1/health.proto",
  KV_CONNECT,
];

type Files = ReadonlyMap<string, string>;

/** Runs a command in tools/proto and returns its stdout. */
export async function run(
  command: string,
  args: readonly string[],
  input?: Uint8Array,
): Promise<Uint8Array<ArrayBuffer>> {
  const child = new Deno.Command(command, {
    args: [...args],
    cwd: GO_MODULE,
    stdin: "piped",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  const writer = child.stdin.getWriter();
  const written = writer.write(input ?? new Uint8Array()).then(() => writer.close()).catch(() => {
    // EPIPE: the command exited without reading stdin. Its exit status is checked below.
  });
  const { success, stdout, stderr } = await child.output();
  await written;
  if (!success) {
    throw new DefinitionError(
      `Cannot run "${command} ${args.join(" ")}":\n${new TextDecoder().decode(stderr)}`,
    );
  }
  return stdout;
}

/** Returns the text files below a folder by their path inside it; a missing folder is empty. */
async function readTree(folder: string): Promise<Files> {
  const files = new Map<string, string>();
  const entries = await readdir(folder, { recursive: true, withFileTypes: true }).catch(() => []);
  for (const entry of entries) {
    if (!entry.isFile()) continue;
    const path = join(entry.parentPath, entry.name);
    files.set(relative(folder, path).replaceAll("\\", "/"), await readFile(path, "utf8"));
  }
  return files;
}

async function writeTree(folder: string, files: Files): Promise<void> {
  for (const [name, text] of files) {
    const path = join(folder, name);
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, text);
  }
}

/** Extracts the `.proto` files from the pinned Go module. */
async function extractDefinitions(): Promise<Files> {
  const folder = await mkdtemp(join(tmpdir(), "tikv-proto-"));
  try {
    await run("go", ["run", ".", folder]);
    return await readTree(folder);
  } finally {
    await rm(folder, { recursive: true });
  }
}

/** Compiles the `.proto` files and returns all modules of gen/. */
async function generateModules(definitions: Files): Promise<Files> {
  const folder = await mkdtemp(join(tmpdir(), "tikv-gen-"));
  try {
    await writeTree(folder, definitions);
    const set = fromBinary(FileDescriptorSetSchema, await run("go", ["run", "./compile", folder]));
    const modules = await runPlugin(set.file);
    for (const name of [LAZY, COMPACT_DESCRIPTORS]) {
      modules.set(name, await readFile(join(ROOT, "gen", name), "utf8"));
    }
    modules.set(COMPACT, compactModule(createFileRegistry(set), await usedDescriptors()));
    const exported = set.file.map(({ name }) => name).filter((name) => name !== KV_CONNECT);
    modules.set("mod.ts", entryModule(exported, definitions.get("PIN") ?? ""));
    return modules;
  } finally {
    await rm(folder, { recursive: true });
  }
}

async function usedDescriptors(): Promise<Set<string>> {
  return usedNames((await readTree(join(ROOT, "src"))).values());
}

/** Returns `gen/compact.ts`, built without Go from the file descriptors that the `*_pb.ts` modules embed. */
export async function generateCompact(): Promise<string> {
  const files: DescFile[] = [];
  for (const name of await readdir(join(ROOT, "gen"), { recursive: true })) {
    if (!name.endsWith("_pb.ts")) continue;
    const module: Record<string, DescFile> = await import(pathToFileURL(join(ROOT, "gen", name)).href);
    files.push(...Object.entries(module).flatMap(([key, file]) => key.startsWith("file_") ? [file] : []));
  }
  return compactModule(createRegistry(...files), await usedDescriptors());
}

async function runPlugin(files: FileDescriptorProto[]): Promise<Map<string, string>> {
  const request = create(CodeGeneratorRequestSchema, {
    parameter: PLUGIN_OPTIONS,
    fileToGenerate: files.map((file) => file.name),
    protoFile: files,
  });
  const input = toBinary(CodeGeneratorRequestSchema, request);
  const output = await run(Deno.execPath(), ["run", "--allow-all", PLUGIN], input);
  const response = fromBinary(CodeGeneratorResponseSchema, output);
  if (response.error !== "") throw new DefinitionError(`Cannot generate: ${response.error}`);
  return new Map(
    response.file.map((
      { name, content },
    ) => [name, LICENSE_LINE + withLazy(name, withOneLineEnumComments(withSummaries(content)))]),
  );
}

/** Makes a generated module import its descriptor constructors from `gen/lazy.ts`. */
function withLazy(name: string, code: string): string {
  const up = "../".repeat(name.split("/").length - 1) || "./";
  return code.replace(
    /^(import \{ .*Desc.* \} from )"@bufbuild\/protobuf\/codegenv2";$/m,
    `$1"${up}${LAZY}";`,
  );
}

/** Adds a summary to each exported type, for which the generator writes only a `@generated` tag. */
function withSummaries(code: string): string {
  return code.replaceAll(
    /^\/\*\*\n( \* @generated from (message|enum|service) (\S+)\n)/gm,
    (_, tag, kind, name) => {
      return `/**\n * The ${kind} \`${name}\`.\n *\n${tag}`;
    },
  );
}

/**
 * JSR's declaration emitter puts the comment of an `as const` member after `readonly`, where a line break is a
 * syntax error.
 */
function withOneLineEnumComments(code: string): string {
  return code.replaceAll(
    /\/\*\*\n {3}\* (@generated from enum value: .*)\n(?: {3}\* (@deprecated)\n)? {3}\*\//g,
    (_, generated, deprecated) =>
      `/** ${deprecated === undefined ? generated : `${generated} ${deprecated}`} */`,
  );
}

/** Lists the paths that differ between two trees. */
function differences(folder: string, expected: Files, actual: Files): string[] {
  const lines: string[] = [];
  for (const name of [...new Set([...expected.keys(), ...actual.keys()])].sort()) {
    if (expected.get(name) === actual.get(name)) continue;
    const what = !actual.has(name) ? "is missing" : !expected.has(name) ? "should not exist" : "differs";
    lines.push(`${folder}/${name} ${what}`);
  }
  return lines;
}

async function loadDefinitions(): Promise<Files> {
  const definitions = new Map(await extractDefinitions());
  const kept = await readTree(join(ROOT, "proto"));
  for (const name of HAND_WRITTEN) {
    const text = kept.get(name);
    if (text === undefined) {
      throw new DefinitionError(`Cannot find "proto/${name}", which is written by hand`);
    }
    definitions.set(name, text);
  }
  return definitions;
}

/** Compares proto/ with the pinned Go module, and gen/ with proto/. */
async function check(folders: readonly ("proto" | "gen")[]): Promise<number> {
  const found: string[] = [];
  for (const folder of folders) {
    const expected = folder === "proto"
      ? await loadDefinitions()
      : await generateModules(await readTree(join(ROOT, "proto")));
    found.push(...differences(folder, expected, await readTree(join(ROOT, folder))));
  }
  for (const line of found) console.error(`gen: ${line}`);
  if (found.length > 0) console.error('gen: run "deno task gen --all" and commit the result');
  else console.log(`gen: no drift in ${folders.join("/ and ")}/`);
  return found.length > 0 ? 1 : 0;
}

async function generateAll(): Promise<number> {
  const definitions = await loadDefinitions();
  const modules = await generateModules(definitions);
  for (const [folder, files] of [["proto", definitions], ["gen", modules]] as const) {
    const before = await readTree(join(ROOT, folder));
    await writeTree(join(ROOT, folder), files);
    for (const name of before.keys()) if (!files.has(name)) await rm(join(ROOT, folder, name));
    console.log(`gen: wrote ${files.size} files to ${folder}/`);
  }
  return 0;
}

async function updatePin(version: string): Promise<void> {
  await run("go", ["get", `${KVPROTO}@${version}`]);
  await run("go", ["mod", "tidy"]);
}

async function main(args: readonly string[]): Promise<number> {
  const [mode, value] = args;
  try {
    if (mode === undefined) {
      await writeFile(join(ROOT, "gen", COMPACT), await generateCompact());
      console.log(`gen: wrote gen/${COMPACT}`);
      return 0;
    }
    if (mode === "--all" && args.length === 1) return await generateAll();
    if (mode === "--check" && args.length === 1) return await check(["proto", "gen"]);
    if (mode === "--check" && (value === "proto" || value === "gen") && args.length === 2) {
      return await check([value]);
    }
    if (mode === "--pin" && value !== undefined && args.length === 2) {
      await updatePin(value);
      return await generateAll();
    }
    console.error('gen: expected no argument, "--all", "--check [proto|gen]" or "--pin VERSION"');
    return 2;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) console.error("gen: Go is not installed");
    else if (error instanceof DefinitionError) console.error(`gen: ${error.message}`);
    else throw error;
    return 1;
  }
}

if (import.meta.main) Deno.exit(await main(Deno.args));
