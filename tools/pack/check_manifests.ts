// SPDX-License-Identifier: Apache-2.0
// The manifests must agree: deno.json (read by Deno and `deno publish`), jsr.json (read by `jsr publish`),
// package.json (read by npm clients and by `deno task pack`) and src/version.ts. `--write` copies the name,
// version, license and entry points from deno.json to the other two manifests.

import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type NpmEntry, npmExports } from "./manifest.ts";
import { ROOT } from "../runtimes.ts";

/** The checked fields of deno.json and jsr.json. */
export interface Manifest {
  readonly name?: string;
  readonly version?: string;
  readonly license?: string;
  readonly exports?: Readonly<Record<string, string>>;
  readonly imports?: Readonly<Record<string, string>>;
}

/** The checked fields of package.json. */
export interface NpmFields extends Omit<Manifest, "exports" | "imports"> {
  readonly exports?: Readonly<Record<string, NpmEntry>>;
  readonly private?: boolean;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly devDependencies?: Readonly<Record<string, string>>;
  readonly peerDependencies?: Readonly<Record<string, string>>;
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>;
  readonly scripts?: Readonly<Record<string, string>>;
}

/** The only permitted runtime dependencies. */
const ALLOWED = new Set(["@bufbuild/protobuf", "@connectrpc/connect", "@connectrpc/connect-node"]);

/** Lists the inconsistencies between the manifests. */
export function manifestProblems(deno: Manifest, jsr: Manifest, npm: NpmFields): string[] {
  const problems: string[] = [];
  for (const field of ["name", "version", "license", "exports", "imports"] as const) {
    const want = JSON.stringify(deno[field]);
    const seen = JSON.stringify(jsr[field]);
    if (want === undefined) problems.push(`deno.json has no "${field}"`);
    else if (want !== seen) problems.push(`"${field}" differs: deno.json has ${want}, jsr.json has ${seen}`);
  }
  for (const [field, want] of Object.entries(fieldsForNpm(deno))) {
    const seen = JSON.stringify(npm[field as keyof NpmFields]);
    if (seen !== JSON.stringify(want)) {
      problems.push(`"${field}" differs: package.json has ${seen}, expected ${JSON.stringify(want)}`);
    }
  }
  if (npm.private !== true) {
    problems.push("package.json is not private: only the output of `deno task pack` is published");
  }
  for (const [name, specifier] of Object.entries(deno.imports ?? {})) {
    if (!ALLOWED.has(name)) problems.push(`"${name}" is not a permitted runtime dependency`);
    // An optional peer dependency is pinned in `devDependencies`, for the tests.
    const isOptional = npm.peerDependencies?.[name] !== undefined &&
      npm.peerDependenciesMeta?.[name]?.optional === true;
    const pinned = (isOptional ? npm.devDependencies : npm.dependencies)?.[name];
    if (specifier !== `npm:${name}@${pinned}`) {
      problems.push(`"${name}" differs: deno.json has ${specifier}, package.json has ${pinned}`);
    }
  }
  for (const name of Object.keys(npm.dependencies ?? {})) {
    if (deno.imports?.[name] === undefined) {
      problems.push(`package.json needs "${name}", which deno.json does not`);
    }
  }
  for (const script of Object.keys(npm.scripts ?? {})) {
    // `prepare` is allowed: it does not run when the package is installed from a registry.
    if (/install/.test(script)) problems.push(`package.json has the install script "${script}"`);
  }
  return problems;
}

/** Returns the fields of package.json that are derived from deno.json. */
function fieldsForNpm({ name, version, license, exports }: Manifest): Partial<NpmFields> {
  return { name, version, license, exports: npmExports(exports ?? {}) } as Partial<NpmFields>;
}

async function readManifest<T>(file: string): Promise<T> {
  return JSON.parse(await readFile(join(ROOT, file), "utf8"));
}

/** Updates jsr.json and package.json from deno.json. */
async function writeManifests(deno: Manifest): Promise<void> {
  const { name, version, license, exports, imports } = deno;
  const changes = {
    "jsr.json": { name, version, license, exports, imports },
    "package.json": fieldsForNpm(deno),
  };
  for (const [file, fields] of Object.entries(changes)) {
    const manifest = { ...await readManifest<object>(file), ...fields };
    await writeFile(join(ROOT, file), `${JSON.stringify(manifest, undefined, 2)}\n`);
  }
}

async function main(): Promise<void> {
  const deno = await readManifest<Manifest>("deno.json");
  if (Deno.args.includes("--write")) await writeManifests(deno);
  const problems = manifestProblems(
    deno,
    await readManifest<Manifest>("jsr.json"),
    await readManifest<NpmFields>("package.json"),
  );
  for (const [name, path] of Object.entries(deno.exports ?? {})) {
    if (!existsSync(join(ROOT, path))) problems.push(`the entry "${name}" has no file "${path}"`);
  }
  if (!existsSync(join(ROOT, "LICENSE"))) problems.push("there is no LICENSE");
  const version = /VERSION(?:: string)? = "([^"]+)"/.exec(
    await readFile(join(ROOT, "src/version.ts"), "utf8"),
  )?.[1];
  if (version !== deno.version) {
    problems.push(`src/version.ts has "${version}", deno.json has "${deno.version}"`);
  }
  const changelog = await readFile(join(ROOT, "CHANGELOG.md"), "utf8");
  if (!changelog.includes(`## ${deno.version}`)) {
    problems.push(`CHANGELOG.md has no section "## ${deno.version}"`);
  }
  for (const problem of problems) console.error(`manifests: ${problem}`);
  if (problems.length > 0) Deno.exit(1);
}

if (import.meta.main) await main();
