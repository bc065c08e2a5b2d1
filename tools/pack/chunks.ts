// SPDX-License-Identifier: Apache-2.0
// Keeps the number and size of the files that `import "@tikv/client"` loads small.
//
// By default, Rolldown makes a chunk for each set of entry points that share code, about 60 for the root.
// One chunk would load fastest, but a user's bundler cannot drop all of a chunk that it partly needs. So the
// root's modules are divided only by whether `tikv --help`, the codecs or `connectTxn()` need them too.

import { readFile } from "node:fs/promises";
import { type CodeSplittingGroup, type InputOptions, type Plugin, rolldown } from "rolldown";

const ENUM = /^export const (\w+) = \{$.*?^\} as const;$/gms;
const ENUMS_SUFFIX = "?enums.ts";

/**
 * Moves the enums of each generated file to a module of their own. The client needs only those, and a chunk
 * has whole modules, so it would load the descriptors for the `proto` entry point too.
 */
export const SEPARATE_ENUMS: Plugin = {
  name: "separate-enums",
  resolveId: { filter: { id: /\?enums\.ts$/ }, handler: (id) => id },
  load: {
    filter: { id: /\?enums\.ts$/ },
    handler: async (id) =>
      (await readFile(id.slice(0, -ENUMS_SUFFIX.length), "utf8")).match(ENUM)?.join("\n"),
  },
  transform: {
    filter: { id: /_pb\.ts$/ },
    handler: (code, id) =>
      code.replace(ENUM, (_, name) => `export { ${name} } from ${JSON.stringify(id + ENUMS_SUFFIX)};`),
  },
};

/** Returns the chunks of the root entry point. Each takes the dependencies that no earlier one has. */
export async function rootChunks(options: InputOptions): Promise<CodeSplittingGroup[]> {
  const root = new Set(await modulesOf("./mod.ts", options));
  const sharedWith = async (input: string, overrides?: InputOptions): Promise<(id: string) => boolean> => {
    const modules = new Set(await modulesOf(input, { ...options, ...overrides }));
    return (id) => root.has(id) && modules.has(id);
  };
  const groups: CodeSplittingGroup[] = [
    // Help loads whole modules, including the imports that only commands use.
    { name: "base", test: await sharedWith("./cli/tikv.ts", { treeshake: false }) },
    { name: "codec", test: await sharedWith("./src/codec/mod.ts") },
    { name: "protobuf", test: (id) => root.has(id) && /[\\/](?:gen|@bufbuild)[\\/]/.test(id) },
    // Not loaded by the root. Listed here so that the next groups do not take them as dependencies.
    { name: "descriptors", test: /_pb\.ts$/ },
    { name: "txn-client", test: await sharedWith("./src/rpc/edge/mod.ts") },
    { name: "client", test: (id) => root.has(id) },
  ];
  return groups.map((group, index) => ({ ...group, priority: groups.length - index }));
}

/** The modules that remain of an entry point after tree shaking, without those that it imports dynamically. */
async function modulesOf(input: string, options: InputOptions): Promise<string[]> {
  const staticOnly: Plugin = { name: "static-only", resolveDynamicImport: () => false };
  const build = await rolldown({ ...options, input, plugins: [options.plugins, staticOnly] });
  try {
    const { output: [{ modules }] } = await build.generate();
    return Object.keys(modules);
  } finally {
    await build.close();
  }
}
