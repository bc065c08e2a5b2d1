// SPDX-License-Identifier: Apache-2.0
// Only a module that cannot be downloaded makes a Go program optional.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { test } from "node:test";
import { goProgram, unavailableModule } from "../../tools/native_programs.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

const MODULE = "example.test/lib@v1.0.0";
const ZIP_URL = "https://proxy.test/example.test/lib/@v/v1.0.0.zip";

test("a Go module is unavailable if the proxy refuses it or is unreachable, but not if it is corrupt", () => {
  const refused = `main.go:4:2: ${MODULE}: reading ${ZIP_URL}: 403 Forbidden`;
  assert.equal(unavailableModule(refused), MODULE);
  assert.equal(unavailableModule(`go: ${MODULE}: Get "${ZIP_URL}": dial tcp: no such host`), MODULE);
  assert.equal(unavailableModule(`go: ${MODULE}: reading ${ZIP_URL}: 500 Internal Server Error`), undefined);
  assert.equal(unavailableModule(`${refused}\nverifying a@v1.0.0: checksum mismatch`), undefined);
});

test("a compile error fails the build of a Go program", async () => {
  await using path = await temporaryFiles();
  await writeFile(path("go.mod"), "module control\n\ngo 1.27\n");
  await writeFile(path("main.go"), "package main\nfunc main() { typo() }\n");
  await assert.rejects(goProgram(path("")), /undefined: typo/);
});
