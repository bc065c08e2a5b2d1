// SPDX-License-Identifier: Apache-2.0
// Derives the published package.json from the checkout's.

/**
 * The export conditions of an entry point in the checkout. Bun uses the sources, because it does not build
 * `dist/` when it installs from a git URL.
 */
export interface NpmEntry {
  readonly bun: string;
  /** The declarations, with the source as a fallback until they are built. */
  readonly types: readonly [declarations: string, source: string];
  readonly default: string;
}

/** A package.json. */
export interface NpmManifest {
  readonly name: string;
  readonly version: string;
  readonly exports: Readonly<Record<string, NpmEntry>>;
  readonly bin: { readonly tikv: string };
  readonly peerDependencies?: Readonly<Record<string, string>>;
  readonly [field: string]: unknown;
}

/** Fields that only a checkout needs. */
const DEVELOPMENT_FIELDS: ReadonlySet<string> = new Set(["private", "files", "scripts", "devDependencies"]);

/** Returns the `exports` of package.json for those of deno.json. */
export function npmExports(entries: Readonly<Record<string, string>>): Record<string, NpmEntry> {
  return Object.fromEntries(
    Object.entries(entries).map(([name, source]) => [name, {
      bun: source,
      types: [`./dist/types/${source.slice(2).replace(/\.ts$/, ".d.ts")}`, source],
      default: `./dist/${name === "." ? "index" : name.slice(2)}.js`,
    }]),
  );
}

/** Returns the published manifest. npm provenance requires the `repository` URL. */
export function publishedManifest(manifest: NpmManifest, repository?: string): Record<string, unknown> {
  const entries = Object.entries(manifest.exports).map(([name, { types: [types], default: code }]) =>
    [name, { types, default: code }] as const
  );
  return {
    ...Object.fromEntries(Object.entries(manifest).filter(([field]) => !DEVELOPMENT_FIELDS.has(field))),
    ...repository === undefined ? {} : { repository: { type: "git", url: repository } },
    exports: Object.fromEntries(entries),
  };
}
