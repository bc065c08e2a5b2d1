// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { type Arguments, parseArguments, UsageError } from "../../cli/args/arguments.ts";
import { formatBytes, parseBytes, type TextEncoding } from "../../cli/formats/encoding.ts";
import { parseCommandLine } from "../../cli/args/parse.ts";

const TYPES = { expect: "text", yes: "flag", map: "list" } as const;

test("parseArguments() preserves positional arguments verbatim", () => {
  const cases: readonly (readonly [args: readonly string[], want: Arguments])[] = [
    [["put", "k", "-5"], { positionals: ["put", "k", "-5"], options: {} }],
    [["put", "k", "-.5e3", "-"], { positionals: ["put", "k", "-.5e3", "-"], options: {} }],
    [["put", "--", "--yes", "--", "-h"], { positionals: ["put", "--yes", "--", "-h"], options: {} }],
    [["--", "put", "--yes", "k"], { positionals: ["put", "k"], options: { yes: true } }],
    [["cas", "--expect", "-5", "--map", "a", "--map=b=c"], {
      positionals: ["cas"],
      options: { expect: "-5", map: ["a", "b=c"] },
    }],
    [["cas", "--expect=--yes", "--expect", ""], { positionals: ["cas"], options: { expect: "" } }],
    [["get", "-h"], { positionals: ["get"], options: { help: true } }],
  ];
  for (const [args, expected] of cases) {
    assert.deepEqual(parseArguments(args, TYPES), expected, args.join(" "));
  }
});

test("parseArguments() rejects ambiguous or malformed options and suggests a fix", () => {
  const cases: readonly (readonly [args: readonly string[], pattern: RegExp])[] = [
    [["put", "k", "--verbose"], /unknown option "--verbose": to use it as a value, write -- in front/],
    [["put", "k", "-v"], /unknown option "-v": to use it as a value/],
    [["put", "k", "--yess"], /unknown option "--yess", did you mean "--yes"\?/],
    [["cas", "--expect", "--yes"], /--expect needs a value, got the option "--yes".*--expect=--yes/],
    [["cas", "--expect"], /--expect needs a value$/],
    [["get", "--yes=no"], /--yes takes no value, got "no"/],
    [["put", "p\ufffdche"], /"p\ufffdche" was not typed in UTF-8/],
  ];
  for (const [args, pattern] of cases) {
    assert.throws(() => parseArguments(args, TYPES), (error) => {
      assert.ok(error instanceof UsageError);
      assert.match(error.message, pattern);
      return true;
    });
  }
});

test("parseCommandLine() rejects missing or extra arguments and unsupported options", () => {
  const cases: readonly (readonly [args: readonly string[], pattern: RegExp])[] = [
    [
      ["put", "greeting", "hello", "world"],
      /^put takes .* got "greeting" "hello" "world": quote a value/,
    ],
    [["scan", "user/"], /^scan takes no arguments, got "user\/": a range is given with --prefix/],
    [["load", "a.csv", "b.csv"], /^load takes FILE, got "a.csv" "b.csv"/],
    [["load", "a.csv", "--prefix", "user/"], /^load does not take --prefix/],
    [["put", "k"], /^put needs KEY VALUE/],
  ];
  for (const [args, pattern] of cases) assert.throws(() => parseCommandLine(args), { message: pattern });
  // Read-only commands ignore unsupported options.
  assert.deepEqual(parseCommandLine(["get", "a", "--limit", "5"]).ignored, ["limit"]);
});

test("formatBytes() and parseBytes() round-trip arbitrary keys in every encoding", async () => {
  const bytes = fc.uint8Array({ maxLength: 12 });
  const text = fc.string({ unit: fc.constantFrom("\\", "x", "0", "a", "é", "\0", "\n", "👩‍🔧") });
  const key = fc.oneof(bytes, text.map((input) => new TextEncoder().encode(input)));
  for (const encoding of ["typed", "escaped", "hex"] as const satisfies readonly TextEncoding[]) {
    await fc.assert(
      fc.property(
        key,
        (input) => assert.deepEqual(parseBytes(formatBytes(input, encoding), encoding), input),
      ),
      { seed: 3, numRuns: 500 },
    );
  }
  assert.equal(formatBytes(new TextEncoder().encode("C:\\né\\x41\n"), "typed"), "C:\\né\\x5cx41\\x0a");
});
