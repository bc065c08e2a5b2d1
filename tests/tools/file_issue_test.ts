// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { delimiter } from "node:path";
import { test } from "node:test";
import { issueFromLog } from "../../tools/simulate/file_issue.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

const LOG = `seed 6: trace 1f, 20 requests
\x1b[31mseed 7 FAILS: Error: "a" has 12 and \`13\`\x1b[0m
    at check
  reproduce: deno task simulate --seed 7
seed 8 FAILS: Error: another
2 seeds, 2 failed
`;

const TITLE = 'Simulation: Error: "a" has N and `N`';

test("issueFromLog() quotes the first failed seed in a code fence", () => {
  assert.deepEqual(issueFromLog(LOG), {
    title: TITLE,
    body:
      '```text\nseed 7 FAILS: Error: "a" has 12 and `13`\n    at check\n  reproduce: deno task simulate --seed 7\n```\n',
  });
  assert.match(issueFromLog("seed 1 FAILS: ```\n")?.body ?? "", /^````text\n[^]*\n````\n$/);
  assert.equal(issueFromLog("2 seeds, 0 failed\n"), undefined);
});

test("file_issue.ts comments on the existing issue for a known failure, and creates an issue for a new failure", async () => {
  await using file = await temporaryFiles();
  const calls = file("calls");
  await writeFile(file("log"), LOG);
  const script = '#!/bin/sh\n[ "$2" = list ] && cat "$KNOWN" || printf "%s\\n" "$@" >> "$CALLS"\n';
  await writeFile(file("gh"), script, { mode: 0o755 });
  const report = async (existingIssues: object[]): Promise<string[]> => {
    await writeFile(file("known"), JSON.stringify(existingIssues));
    await writeFile(calls, "");
    const { success } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--no-check", "tools/simulate/file_issue.ts", file("log")],
      env: {
        PATH: `${file("")}${delimiter}${Deno.env.get("PATH")}`,
        KNOWN: file("known"),
        CALLS: calls,
      },
    }).output();
    assert.ok(success);
    return (await readFile(calls, "utf8")).split("\n");
  };
  assert.deepEqual((await report([{ number: 3, title: "x" }])).slice(0, 4), [
    "issue",
    "create",
    "--title",
    TITLE,
  ]);
  assert.deepEqual((await report([{ number: 4, title: TITLE }])).slice(0, 3), ["issue", "comment", "4"]);
});
