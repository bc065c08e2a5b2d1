// SPDX-License-Identifier: Apache-2.0

import { cp, readFile } from "node:fs/promises";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { temporaryFiles } from "../helpers/command_line.ts";
import { checkHistory } from "./data_dir/history.ts";

test(
  "a playground data directory of format version 1 opens with all its data",
  { timeout: 120_000 },
  async () => {
    await using file = await temporaryFiles();
    await cp(fileURLToPath(new URL("data_dir/v1", import.meta.url)), file("data"), { recursive: true });
    await checkHistory(file("data"), JSON.parse(await readFile(file("data/tokens.json"), "utf8")));
  },
);
