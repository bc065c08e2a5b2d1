// SPDX-License-Identifier: Apache-2.0
// `deno task pack`: builds the npm tarball.
//
//   deno task pack                                  tikv-client-VERSION.tgz in this folder
//   deno task pack --out FOLDER --repository URL    in FOLDER, with the repository URL for provenance

import { cp, mkdir, mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { build } from "rolldown";
import { create } from "tar";
import options from "./bundle.ts";
import { type NpmManifest, publishedManifest } from "./manifest.ts";

/** Files that are copied into the package. */
const DOCUMENTS: readonly string[] = ["README.md", "CHANGELOG.md", "LICENSE"];

/** Packs the checkout in the working directory into the folder `out`. Returns the tarball's path. */
export async function pack(out: string, repository?: string): Promise<string> {
  const manifest: NpmManifest = JSON.parse(await readFile("package.json", "utf8"));
  const folder = await mkdtemp(join(tmpdir(), "tikv-pack-"));
  try {
    const content = join(folder, "package");
    await build({ ...options, output: { ...options.output, dir: join(content, "dist") } });
    for (const name of DOCUMENTS) await cp(name, join(content, name));
    const published = JSON.stringify(publishedManifest(manifest, repository), undefined, 2);
    await writeFile(join(content, "package.json"), `${published}\n`);
    await mkdir(out, { recursive: true });
    const file = join(out, `${manifest.name.slice(1).replace("/", "-")}-${manifest.version}.tgz`);
    // A fixed mtime makes the tarball reproducible.
    await create({ file, cwd: folder, gzip: true, portable: true, mtime: new Date(0) }, ["package"]);
    return file;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

if (import.meta.main) {
  const { values } = parseArgs({
    args: process.argv.slice(2),
    options: { out: { type: "string", default: "." }, repository: { type: "string" } },
  });
  const file = await pack(values.out, values.repository);
  console.log(`${relative(".", file)}  ${Math.round((await stat(file)).size / 1000)} kB`);
}
