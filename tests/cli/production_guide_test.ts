// SPDX-License-Identifier: Apache-2.0
// Runs the commands of the guides with their ports replaced, on the playground or on the cluster in
// TIKV_CLUSTER_DIR.

import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Playground } from "../../src/playground/mod.ts";
import { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { freeAddress } from "../../tools/cluster/ports.ts";
import { CACHE_DIR } from "../../tools/runtimes.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

async function blocksOf(page: string, language: string): Promise<string> {
  const text = await readFile(join(ROOT, "docs/production", page), "utf8");
  return Array.from(text.matchAll(RegExp(`^\`\`\`${language}\n([^]*?)^\`\`\``, "gm")), ([, block]) => block)
    .join("");
}

test(
  "the commands of the production and backup guides produce the documented output",
  { timeout: 900_000 },
  async () => {
    const { TIKV_CLUSTER_DIR: clusterDir } = process.env;
    await using playground = clusterDir === undefined
      ? await Playground.start({ dataMode: "txn", ports: {} })
      : undefined;
    const { pdAddresses } = playground ?? new LocalCluster(clusterDir ?? "");
    const guide = await blocksOf("laptop-to-production.md", "sh");
    const [, port = ""] = (await freeAddress()).split(":");
    const script = [
      "set -e; unset TIKV_PD_ADDRS; trap 'kill $(jobs -p) 2>/dev/null || true' EXIT",
      guide.replace(/127\.0\.0\.1:2379|2479/g, (match) => match === "2479" ? port : pdAddresses.join()),
      "mkdir second; cd second",
      await blocksOf("backup.md", "sh"),
    ].join("\n");
    // The folder must be inside the checkout, so that the example can import the package by name.
    await mkdir(CACHE_DIR, { recursive: true });
    const folder = await mkdtemp(join(CACHE_DIR, "guide-"));
    try {
      await writeFile(join(folder, "shop.ts"), await blocksOf("laptop-to-production.md", "ts shop.ts"));
      const programs = { deno: "", tikv: `run -A --quiet '${join(ROOT, "tools/tikv.ts")}'` };
      for (const [name, args] of Object.entries(programs)) {
        await writeFile(join(folder, name), `#!/bin/sh\nexec '${Deno.execPath()}' ${args} "$@"\n`, {
          mode: 0o755,
        });
      }
      const { code, stdout, stderr } = await new Deno.Command("bash", {
        args: ["-c", script],
        cwd: folder,
        env: { PATH: `${folder}:${process.env["PATH"]}`, NO_COLOR: "1" },
        stdin: "null",
      }).output();
      const [out = "", err] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
      assert.equal(code, 0, `${out}\n${err}`);
      const documentedOutput = Array.from(
        guide.matchAll(/^(?:deno|tikv get) .*# (.*)$/gm),
        ([, output]) => output,
      );
      assert.deepEqual(
        out.split("\n").filter((line) => documentedOutput.includes(line)),
        documentedOutput,
        out,
      );
      assert.match(out, /^WARN +GC safe point.*GC has never run/m);
      assert.equal(out.match(/^4 entries restored/gm)?.length, 4, out);
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  },
);
