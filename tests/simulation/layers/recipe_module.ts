// SPDX-License-Identifier: Apache-2.0

import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { markdownExamples } from "../../../tools/docs/examples.ts";
import type { Simulation } from "../simulation.ts";

/** A recipe's exports. Its `Date.now()` and `crypto.randomUUID()` follow the simulation last passed to `bind()`. */
export type RecipeModule<T> = T & { bind(sim: Simulation): void };

/** Imports the first example of a page in `docs/recipes/`. `edit` can change its source. */
export async function importRecipe<T>(
  page: string,
  edit = (code: string): string => code,
): Promise<RecipeModule<T>> {
  const { exports } = JSON.parse(await readFile(new URL("deno.json", ROOT), "utf8"));
  const [example] = markdownExamples(page, await readFile(new URL(`docs/recipes/${page}`, ROOT), "utf8"));
  const code = edit(example?.code ?? "").replaceAll(
    /"@tikv\/client(.*?)"/g,
    (_, entryPoint) => JSON.stringify(new URL(exports[`.${entryPoint}`], ROOT).href),
  );
  const parent = fileURLToPath(new URL(".cache/recipes/", ROOT));
  await mkdir(parent, { recursive: true });
  const folder = await mkdtemp(join(parent, "module-"));
  try {
    await writeFile(join(folder, "recipe.ts"), PRELUDE + code);
    return await import(pathToFileURL(join(folder, "recipe.ts")).href);
  } finally {
    await rm(folder, { recursive: true });
  }
}

/** Returns the part of a program that begins with `from` and ends before `to`. */
export function section(code: string, from: string, to: string): string {
  const [start, end] = [code.indexOf(from), code.indexOf(to)];
  if (start < 0 || end < start) throw new Error(`The recipe has no "${from}" before "${to}"`);
  return code.slice(start, end);
}

const ROOT = new URL("../../../", import.meta.url);

const PRELUDE = `
let sim;
export const bind = (current) => void (sim = current);
const Date = { now: () => Math.floor(sim.clock.wallNow()) };
const crypto = { randomUUID: () => sim.random.int(1_000) + "-" + sim.tick() };
`;
