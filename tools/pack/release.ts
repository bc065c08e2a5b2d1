// SPDX-License-Identifier: Apache-2.0
// `deno task release VERSION`: prepares the release commit. It sets the version everywhere, and replaces the
// instructions for installing from a clone with those for the registries, because both registries show the
// README of the tagged commit. `deno task release --check VERSION` fails unless that has been done.

import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ROOT } from "../runtimes.ts";

/** Replaces each block between `<!-- unpublished: NAME -->` and `<!-- /unpublished -->`. */
const PUBLISHED: Readonly<Record<string, string>> = {
  deno: `Install the package from [JSR](https://jsr.io/@tikv/client):

\`\`\`sh
deno add jsr:@tikv/client
\`\`\``,
  npm:
    `Install the package from [npm](https://www.npmjs.com/package/@tikv/client). Prefer it to JSR's npm build,
which is slower to import and lacks the \`tikv\` command.

\`\`\`sh
npm install @tikv/client   # with Bun: bun add @tikv/client
npm pkg set type=module
\`\`\``,
  registries:
    `In Deno, install from JSR with \`deno add jsr:@tikv/client\`. In Bun and Node, install from npm with
\`npm install @tikv/client\` or your package manager's equivalent. Prefer it to JSR's npm build, which is slower
to import, lacks the \`tikv\` command, and always installs \`@connectrpc/connect-node\`. To use an unreleased
version, install from a clone or a git URL.`,
};

const PAGES = ["README.md", "docs/start/installation.md"];
const VERSIONED = ["deno.json", "jsr.json", "package.json", "src/version.ts", "examples/deno-test/deno.json"];

/** Returns a page as it must read once the package is published. */
export function publishedPage(text: string): string {
  const published = text
    .replace(
      /<!-- unpublished: (\w+) -->[^]*?<!-- \/unpublished -->/g,
      (block, name) => PUBLISHED[name] ?? block,
    )
    // The release workflow has run by the time the README is on a registry.
    .replace(/\s+The\s+GitHub\s+workflows\s+have\s+never\s+run\./, "");
  const stale = /<!-- \/?unpublished.*|not\s+(?:yet\s+)?published|never\s+run/.exec(published)?.[0];
  if (stale !== undefined) throw new Error(`"${stale}" would be false after the release`);
  return published;
}

/** Returns the new contents of the files that the release of `version` changes, by path. */
export async function releaseChanges(version: string): Promise<Map<string, string>> {
  const changes = new Map<string, string>();
  for (const file of [...VERSIONED, ...PAGES]) {
    const text = await readFile(join(ROOT, file), "utf8");
    const released = (PAGES.includes(file) ? publishedPage(text) : text).replace(
      /(?<="version": "|VERSION: string = "|jsr:@tikv\/client@\^)[^"]+|(?<=tikv-client-)\d\S*(?=\.tgz)/g,
      version,
    );
    if (released !== text) changes.set(file, released);
  }
  return changes;
}

async function main(): Promise<number> {
  const { values, positionals: [version = ""] } = parseArgs({
    args: Deno.args,
    allowPositionals: true,
    options: { check: { type: "boolean" } },
  });
  if (!/^\d+\.\d+\.\d+(-[\w.-]+)?$/.test(version)) {
    console.error(`Invalid version "${version}": expected one such as 0.2.0`);
    return 2;
  }
  const changes = await releaseChanges(version);
  if (values.check) {
    for (const file of changes.keys()) {
      console.error(`${file} is not ready: run "deno task release ${version}"`);
    }
    return changes.size === 0 ? 0 : 1;
  }
  for (const [file, text] of changes) await writeFile(join(ROOT, file), text);
  // The replacements change line lengths and table widths.
  const args = ["fmt", "--quiet", ...PAGES];
  return (await new Deno.Command(Deno.execPath(), { args, cwd: ROOT }).spawn().status).code;
}

if (import.meta.main) Deno.exit(await main());
