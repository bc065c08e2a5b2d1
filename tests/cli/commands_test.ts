// SPDX-License-Identifier: Apache-2.0
// Help, parsing, completion and the reference page, all generated from the command declarations.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { COMMANDS } from "../../cli/commands.ts";
import { helpText } from "../../cli/args/help.ts";
import { parseCommandLine } from "../../cli/args/parse.ts";
import { VERSION } from "../../src/version.ts";
import { CLI_REFERENCE, cliReference } from "../../tools/reference/commands_page.ts";
import { tikvOk } from "../helpers/command_line.ts";

test("every command has a help text that lists its options and valid examples", async () => {
  for (const [name, { options, examples }] of Object.entries(COMMANDS)) {
    const help = await tikvOk(...name.split(" "), "--help");
    assert.ok(help.startsWith(`Usage: tikv ${name} `), help);
    assert.equal(await tikvOk("help", ...name.split(" ")), help);
    for (const part of [...Object.keys(options), ...examples]) assert.ok(help.includes(part), part);
    for (const example of examples) {
      const { command, ignored } = parseCommandLine(example.replace(/ > .*/, "").split(" "));
      assert.deepEqual([command, ignored], [name, []]);
    }
  }
  assert.match(await tikvOk("copy", "-h"), /--replace +DELETE every key of the range in the target/);
  assert.equal(await tikvOk("--version"), `tikv ${VERSION}`);
});

test("help wraps between words at any terminal width, and loses none", () => {
  const wordsOf = (text: string): string[] => text.split(/\s+/);
  for (const name of ["", ...Object.keys(COMMANDS)]) {
    const unwrapped = helpText(COMMANDS, name.split(" "), 1_000);
    for (const width of [45, 60, 80, 120]) {
      const help = helpText(COMMANDS, name.split(" "), width);
      assert.deepEqual(
        help.split("\n").filter((line) => line.length > width && !line.startsWith("  tikv ")),
        [],
      );
      assert.deepEqual(wordsOf(help), wordsOf(unwrapped));
    }
  }
});

test("help, completion and usage errors load no client", async () => {
  const urls = new Set([new URL("../../cli/program.ts", import.meta.url).href]);
  for (const url of urls) {
    const source = await readFile(new URL(url), "utf8");
    for (const [, path = ""] of source.matchAll(/^(?:import|export) (?!type )[^;]*? from "(\.[^"]+)";/gm)) {
      urls.add(new URL(path, url).href);
    }
  }
  assert.ok(urls.has(new URL("../../cli/args/help.ts", import.meta.url).href));
  assert.deepEqual([...urls].filter((url) => /\/gen\/\w+\.ts$|\/src\/(?:txn|raw|pd|region)\//.test(url)), []);
});

test("options may precede the command, and every command accepts the shared options", () => {
  const cases = {
    "-- --prefix a --txn --yes locks": "locks list",
    "locks resolve --limit 5": "locks resolve",
    "--cf default --keys hex txn --replace import a": "txn import",
    "-- playground --keyspace a --keyspace b": "playground",
  };
  for (const [args, command] of Object.entries(cases)) {
    assert.equal(parseCommandLine(args.split(" ")).command, command);
  }
  for (const args of ["copy --to a --ts 5", "cas a b --absent --ts 5", "locks resolve --dry-run"]) {
    assert.throws(() => parseCommandLine(args.split(" ")), /does not take/);
  }
});

test("bash completes commands, subcommands, options and their values", async () => {
  const cases = {
    "co": "count copy completion",
    "--keyspace scan txn e": "export",
    "txn export a.csv --re": "--resume --replace",
    "txn export --format ''": "json csv binary",
    "load ''": "",
  };
  const calls = Object.keys(cases).map((commandLine) =>
    `COMP_WORDS=(tikv ${commandLine}); COMP_CWORD=${
      commandLine.split(" ").length
    }; _tikv; echo "\${COMPREPLY[*]}"`
  );
  const script = [await tikvOk("completion", "bash"), ...calls].join("\n");
  assert.equal(
    execFileSync("bash", ["-c", script], { encoding: "utf8" }),
    `${Object.values(cases).join("\n")}\n`,
  );
});

test("the command reference is up to date", async () => {
  assert.equal(
    await readFile(CLI_REFERENCE, "utf8"),
    cliReference(),
    "run `deno task reference`",
  );
});
