// SPDX-License-Identifier: Apache-2.0
// Copies the Markdown pages into a VitePress project, keeping the repository's layout.

import { existsSync } from "node:fs";
import { cp, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { CONTENTS, contentsProblems } from "./contents.ts";
import type { SiteSettings } from "./vitepress_config.ts";

/** Reports differences between the sidebar and the pages in the repository. */
export async function unlistedPages(root: string): Promise<string[]> {
  const docs = (await readdir(join(root, "docs"), { recursive: true })).map((file) => join("docs", file));
  const listed = CONTENTS.flatMap(({ files }) => files).filter((file) => existsSync(join(root, file)));
  const pages = [...await readdir(root), ...docs, ...listed].filter((file) => file.endsWith(".md"));
  return contentsProblems(CONTENTS, [...new Set(pages)]);
}

/** Replaces the folder `project` with the pages, their assets and the configuration. */
export async function stageManual(
  root: string,
  project: string,
  settings: Omit<SiteSettings, "sidebar">,
): Promise<void> {
  await rm(project, { recursive: true, force: true });
  await cp(join(root, "docs/images"), join(project, "docs/images"), { recursive: true });
  await cp(join(root, "docs/grafana"), join(project, "public/docs/grafana"), { recursive: true });
  const sidebar = [];
  for (const { title, files } of CONTENTS) {
    const items = [];
    for (const file of files) {
      const text = await readFile(join(root, file), "utf8");
      const path = file === "README.md" ? "index.md" : file;
      await write(join(project, path), withHomeLinks(file, text).replace(/^<!--[^]*?-->$/gm, ""));
      items.push({ text: /^# (.+)$/m.exec(text)?.[1] ?? file, link: `/${path}` });
    }
    sidebar.push({ text: title, items, collapsed: false });
  }
  await write(
    join(project, ".vitepress/config.mjs"),
    `import { vitepressConfig } from ${JSON.stringify(join(root, "tools/site/vitepress_config.ts"))};\n` +
      `export default vitepressConfig(${JSON.stringify({ ...settings, sidebar })});\n`,
  );
}

/** Points links to the top-level README at the site's home page. */
export function withHomeLinks(file: string, text: string): string {
  return text.replace(
    /(?<=\]\()[./]*README\.md/g,
    (target) => join(dirname(file), target) === "README.md" ? "/index.md" : target,
  );
}

async function write(path: string, text: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, text);
}
