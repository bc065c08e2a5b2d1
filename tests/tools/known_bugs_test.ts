// SPDX-License-Identifier: Apache-2.0
// Checks that the known-bug patches still apply. `deno task known-bugs` checks that the tests catch them.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { checkBugs } from "../../tools/known_bugs.ts";
import { KNOWN_BUGS } from "../known_bugs/all.ts";
import { changed } from "../known_bugs/known_bug.ts";

const ROOT = new URL("../../", import.meta.url);

test("each known-bug patch applies and names an existing test file", async () => {
  assert.equal(new Set(KNOWN_BUGS.map(({ name }) => name)).size, KNOWN_BUGS.length);
  for (const { name, changes, caughtBy } of KNOWN_BUGS) {
    const suite = await readFile(new URL(caughtBy.file, ROOT), "utf8");
    assert.ok(caughtBy.failure.length >= 5, name);
    assert.match(suite, /\btest\(|\bit\(/, name);
    for (const change of changes) {
      const source = await readFile(new URL(change.file, ROOT), "utf8");
      assert.notEqual(changed(source, change), source, name);
    }
  }
});

test("a known bug is caught only by its expected assertion", async () => {
  const bug = KNOWN_BUGS.find(({ name }) => name === "abort-reason-decides") ?? assert.fail();
  const unrelated = {
    ...bug,
    changes: bug.changes.map((change) => ({ ...change, by: "noSuchName(error)" })),
  };
  assert.equal(await checkBugs([bug], 1), 1);
  assert.equal(await checkBugs([unrelated], 1), 0);
});

test("a patch fails if its text is missing or ambiguous", () => {
  const change = { file: "a.ts", text: "if (isLost)", by: "if (false)" };
  assert.equal(changed("if (isLost) stop();", change), "if (false) stop();");
  assert.throws(() => changed("if (wasLost) stop();", change), /a\.ts.*is not there/);
  assert.throws(() => changed("if (isLost) if (isLost)", change), /is there 2 times/);
});
