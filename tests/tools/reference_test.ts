// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { resolveSettings } from "../../src/config/settings.ts";
import { eventsPage } from "../../tools/reference/events_page.ts";
import { referencePages } from "../../tools/reference/generate.ts";
import { optionsPage } from "../../tools/reference/options_page.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

test("the generated reference pages match the source", { timeout: 600_000 }, async () => {
  for (const [path, text] of referencePages()) {
    assert.ok(await readFile(path, "utf8") === text, `${path} is out of date: run "deno task reference"`);
  }
});

test("the documented client defaults match resolveSettings()", async () => {
  const page = await readFile(new URL("../../docs/reference/options.md", import.meta.url), "utf8");
  const items = page.split("\n## ").find((section) => section.startsWith("ClientOptions\n"))?.split("\n- ");
  for (const [name, value] of Object.entries(resolveSettings())) {
    // 0 and Infinity disable a feature; the page describes those defaults in prose.
    if (!["number", "boolean"].includes(typeof value) || value === 0 || value === Infinity) continue;
    const item = items?.find((text) => text.startsWith(`**\`${name}\``)) ?? "";
    assert.equal(/Default: `(\w+)`/.exec(item)?.[1], String(value), name);
  }
});

test("optionsPage() lists reachable options and omits internal ones", async () => {
  await using file = await temporaryFiles();
  await writeFile(file("mod.ts"), SOURCE);
  assert.deepEqual(optionsPage([file("mod.ts")]).split("\n\n").slice(2), [
    "## Base",
    "- **`name`** (required): `string`",
    "## RunOptions",
    "Includes [`Base`](#base).",
    "- **`limit`**: `number`",
    "  Limit of `Job.run`.",
    "  Default: `3` (as in TiDB)",
  ]);
});

test("eventsPage() lists events alphabetically with their fields, and omits internal and deprecated ones", () => {
  const source = `export type ClientEvent =
    | {
      /** A retry. */
      readonly type: "retry";
      /** The {@linkcode Store}. */
      readonly storeId?: bigint | undefined;
      /** @deprecated */
      readonly old: number;
    }
    | {
      /** A probe. @internal */
      readonly type: "probe";
    }
    | {
      /** A call. */
      readonly type: "call";
      readonly waits: readonly number[];
    };`;
  assert.deepEqual(eventsPage(source).split("\n\n").slice(2), [
    "## call",
    "A call.",
    "- **`waits`**: `number[]`",
    "## retry",
    "A retry.",
    "- **`storeId`** (optional): `bigint`. The `Store`.",
  ]);
});

const SOURCE = `
interface Base { name: string }
interface HiddenOptions { secret: string }
interface RunOptions extends Base {
  /** Limit of {@linkcode Job.run}. @default {3} as in TiDB */
  limit?: number | undefined;
  /** @internal */
  hidden?: HiddenOptions;
  [other: string]: unknown;
}
export class Job {
  #options?: HiddenOptions;
  run(options: RunOptions): void { let local: HiddenOptions; }
}`;
