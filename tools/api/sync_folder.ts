// SPDX-License-Identifier: Apache-2.0

import { mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";

/**
 * Makes a folder hold exactly the files of a report, and returns the names of those that differed. With `check`
 * it writes nothing, and rejects if any differ.
 */
export async function syncFolder(
  folder: string,
  report: ReadonlyMap<string, string>,
  { check }: { readonly check: boolean },
): Promise<string[]> {
  await mkdir(folder, { recursive: true });
  const existing = await readdir(folder);
  const changed: string[] = [];
  for (const name of [...new Set([...report.keys(), ...existing])].sort()) {
    const [path, text] = [join(folder, name), report.get(name)];
    if (existing.includes(name) && text === await readFile(path, "utf8")) continue;
    changed.push(name);
    if (!check) await (text === undefined ? rm(path) : writeFile(path, text));
  }
  if (check && changed.length > 0) {
    throw new Error(
      `The API report is out of date (${changed.join(", ")}): run \`deno task api\` and commit it`,
    );
  }
  return changed;
}
