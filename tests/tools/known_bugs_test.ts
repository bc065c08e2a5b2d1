// SPDX-License-Identifier: Apache-2.0
// Checks that the known-bug patches still apply. `deno task known-bugs` checks that the tests catch them.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { checkBugs } from "../../tools/known_bugs.ts";
import { KNOWN_BUGS } from "../known_bugs/all.ts";
import { applyPatch } from "../known_bugs/known_bug.ts";

const ROOT = new URL("../../", import.meta.url);

test("each known-bug patch applies and refers to an existing test file", async () => {
  assert.equal(new Set(KNOWN_BUGS.map(({ name }) => name)).size, KNOWN_BUGS.length);
  for (const { name, patches, caughtBy } of KNOWN_BUGS) {
    const suite = await readFile(new URL(caughtBy.file, ROOT), "utf8");
    assert.ok(caughtBy.failure.length >= 5, name);
    assert.match(suite, /\btest\(|\bit\(/, name);
    for (const patch of patches) {
      const source = await readFile(new URL(patch.file, ROOT), "utf8");
      assert.notEqual(applyPatch(source, patch), source, name);
    }
  }
});

test("a known bug counts as caught only if the expected assertion fails", async () => {
  const bug = KNOWN_BUGS.find(({ name }) => name === "abort-reason-hides-undetermined") ?? assert.fail();
  const unrelated = {
    ...bug,
    patches: bug.patches.map((patch) => ({ ...patch, replacement: "noSuchName(error)" })),
  };
  assert.equal(await checkBugs([bug], 1), 1);
  assert.equal(await checkBugs([unrelated], 1), 0);
});

test("a patch fails if its text is missing or ambiguous", () => {
  const patch = { file: "a.ts", text: "if (isLost)", replacement: "if (false)" };
  assert.equal(applyPatch("if (isLost) stop();", patch), "if (false) stop();");
  assert.throws(() => applyPatch("if (wasLost) stop();", patch), /a\.ts: expected 1 match, found 0/);
  assert.throws(() => applyPatch("if (isLost) if (isLost)", patch), /found 2/);
});
