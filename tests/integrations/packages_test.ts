// SPDX-License-Identifier: Apache-2.0
// Runs the adapter suites in Node against pinned versions of the third-party packages.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { CACHE_DIR, installPackages, runtimeBinary, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";

interface Suite {
  readonly packages: Readonly<Record<string, string>>;
  /** Extracts the number of passed tests from the output. */
  readonly passedPattern: RegExp;
  readonly minPassed: number;
}

const SUITES: Readonly<Record<string, Suite>> = {
  keyv: {
    packages: { "keyv": "5.6.0", "@keyv/test-suite": "2.1.2" },
    passedPattern: /^# pass (\d+)$/m,
    minPassed: 46,
  },
  level: {
    packages: { "abstract-level": "3.1.1", "tape": "5.12.0" },
    passedPattern: /^# pass +(\d+)$/m,
    minPassed: 4_000,
  },
  differential: {
    packages: {
      "abstract-level": "3.1.1",
      "memory-level": "3.1.0",
      "express-session": "1.19.0",
      "keyv": "6.3.0",
      "rate-limiter-flexible": "11.10.0",
      "unstorage": "1.17.6",
    },
    passedPattern: /^# pass (\d+)$/m,
    minPassed: 11,
  },
  next: { packages: { "next": "16.5.3" }, passedPattern: /^# pass (\d+)$/m, minPassed: 2 },
  others: {
    packages: {
      "abstract-level": "3.1.1",
      "express-session": "1.19.0",
      "keyv": "6.3.0",
      "rate-limiter-flexible": "11.10.0",
      "unstorage": "1.17.6",
    },
    passedPattern: /^# pass (\d+)$/m,
    minPassed: 10,
  },
};

for (const [name, { packages, passedPattern, minPassed }] of Object.entries(SUITES)) {
  test(`the suite of ${Object.keys(packages).join(", ")} passes`, async () => {
    const folder = join(CACHE_DIR, "interfaces", name);
    await installPackages(folder, packages);
    const command = new Deno.Command(await runtimeBinary("node"), {
      args: [
        ...SCRIPT_ARGUMENTS.node,
        "--test-reporter=tap",
        join(import.meta.dirname ?? ".", `${name}_suite.ts`),
      ],
      env: { PACKAGES: folder },
    });
    const { code, stdout, stderr } = await command.output();
    const text = new TextDecoder().decode(stdout);
    const failures = text.match(/^not ok .*(\n {2}.*)*/gm) ?? [];
    assert.deepEqual([code, failures.slice(0, 3)], [0, []], new TextDecoder().decode(stderr));
    for (const [, reason] of text.matchAll(/^ok .* # SKIP (.*)$/gm)) {
      console.log(`not applicable: 1, ${reason}`);
    }
    assert.ok(Number(passedPattern.exec(text)?.[1]) >= minPassed, text.slice(-500));
  });
}
