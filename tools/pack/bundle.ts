// SPDX-License-Identifier: Apache-2.0
// The Rolldown configuration that builds `dist/`: bundles and declarations. It is used by `deno task pack`,
// and by `rolldown -c` when npm installs from a git URL.

import { readFile } from "node:fs/promises";
import { basename, resolve } from "node:path";
import type { InputOptions, Plugin, RolldownOptions } from "rolldown";
import { rootChunks, SEPARATE_ENUMS } from "./chunks.ts";
import { declarationsOf } from "./declarations.ts";
import type { NpmManifest } from "./manifest.ts";

/** The attribution that the bundled packages' license requires. */
const NOTICE =
  `/*! @tikv/client, Apache-2.0. With parts of @bufbuild/protobuf (Copyright Buf Technologies, Inc.)
and of @connectrpc/connect (Copyright The Connect Authors), both Apache-2.0. */`;

function declarations(sources: readonly string[]): Plugin {
  return {
    name: "declarations",
    async generateBundle(): Promise<void> {
      for (const [path, source] of await declarationsOf(sources)) {
        this.emitFile({ type: "asset", fileName: `types/${path}`, source });
      }
    },
  };
}

/**
 * Marks the enums of `descriptor.proto` as pure. TypeScript compiles an enum to a call with side effects, so a
 * user's bundler would keep all of them (4 KB) once their module is part of a shared chunk.
 */
const PURE_ENUMS: Plugin = {
  name: "pure-enums",
  transform: {
    filter: { id: /descriptor_pb\.js$/ },
    handler: (code) =>
      code.replace(
        /^export var (\w+);\n\(function \(\1\) \{$(.*?)^\}\)\(\1 \|\| \(\1 = \{\}\)\);/gms,
        "export var $1 = /* @__PURE__ */ (function ($1) {$2return $1;\n})({});",
      ),
  },
};

/**
 * Bundles the entry points with their dependencies, because module resolution dominates Node's import time.
 * Code shared by entry points goes into shared chunks, so that each class exists once.
 */
async function bundle(): Promise<RolldownOptions & { output: object }> {
  const { exports, bin, peerDependencies }: NpmManifest = JSON.parse(await readFile("package.json", "utf8"));
  const sources = Object.values(exports).map(({ bun, default: file }) =>
    [basename(file, ".js"), bun] as const
  );
  const programName = basename(bin.tikv, ".js");
  const common: InputOptions = {
    platform: "node",
    // Optional peer dependencies are installed by the user.
    external: Object.keys(peerDependencies ?? {}),
    tsconfig: false,
    treeshake: { moduleSideEffects: false },
    transform: { target: "es2022" },
    plugins: [PURE_ENUMS, SEPARATE_ENUMS],
  };
  return {
    ...common,
    input: { ...Object.fromEntries(sources), [programName]: "./cli/program.ts" },
    plugins: [common.plugins, declarations(sources.map(([, source]) => source))],
    output: {
      dir: "dist",
      cleanDir: true,
      format: "esm",
      codeSplitting: { groups: await rootChunks(common) },
      banner: ({ name }) => name === programName ? `#!/usr/bin/env node\n${NOTICE}` : NOTICE,
      // A user's bundler needs the `@__PURE__` annotations to drop unused protobuf descriptors.
      comments: { annotation: true, jsdoc: false, legal: false },
      // The chunk of mod.ts would be named after the checkout's folder, which varies.
      chunkFileNames: ({ name }) => `shared/${name === basename(resolve()) ? "client" : "[name]"}-[hash].js`,
    },
  };
}

const options: RolldownOptions & { output: object } = await bundle();
// deno-lint-ignore style/explicit-exports -- rolldown looks for it
export default options;
