// SPDX-License-Identifier: Apache-2.0
// Checks that relative links in Markdown point to existing files and headings.

import { dirname, join } from "node:path";

/** Reads a project file; `undefined` if it does not exist. */
export type ReadPage = (file: string) => Promise<string | undefined>;

/** Lists a page's broken links. */
export async function brokenLinks(page: string, read: ReadPage): Promise<string[]> {
  const text = withoutCode(await read(page) ?? "");
  const broken: string[] = [];
  for (const [, target = ""] of text.matchAll(/\]\(([^)\s]+)\)/g)) {
    if (/^[a-z]+:/.test(target)) continue;
    const [path = "", anchor] = target.split("#");
    const file = path === "" ? page : join(dirname(page), path);
    const found = await read(file);
    if (found === undefined) broken.push(`${page} links to "${target}": there is no "${file}"`);
    else if (anchor !== undefined && !anchorsOf(found).has(anchor)) {
      broken.push(`${page} links to "${target}": "${file}" has no such heading`);
    }
  }
  return broken;
}

/** Lists the source files that a page names, such as `txn/retry.ts`, but that do not exist. */
export function missingFiles(page: string, text: string, exists: (file: string) => boolean): string[] {
  return Array.from(withoutCode(text).matchAll(/`([\w.-]+\/[\w./-]*\.(?:ts|md))`/g), ([, file = ""]) => file)
    .filter((file) => !exists(file) && !exists(`src/${file}`))
    .map((file) => `${page} names "${file}", which does not exist`);
}

/** Returns the anchors of a page's headings, using GitHub's slug algorithm. */
export function anchorsOf(text: string): Set<string> {
  const anchors = new Set<string>();
  for (const [, heading = ""] of withoutCode(text).matchAll(/^#{1,6} +(.+?)\s*$/gm)) {
    anchorOf(heading, anchors);
  }
  return anchors;
}

/** Returns a unique anchor for a Markdown heading, and adds it to `taken`. */
export function anchorOf(heading: string, taken: Set<string>): string {
  const plain = heading.replace(/\[([^\]]*)\]\([^)]*\)/g, "$1");
  const name = plain.toLowerCase().replace(/[^\p{L}\p{N}\s_-]/gu, "").replace(/\s/g, "-");
  let unique = name;
  for (let n = 1; taken.has(unique); n++) unique = `${name}-${n}`;
  taken.add(unique);
  return unique;
}

function withoutCode(text: string): string {
  return text.replace(/^```[\s\S]*?^```/gm, "");
}
