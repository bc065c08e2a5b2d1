// SPDX-License-Identifier: Apache-2.0
// Records the fixture of a new format version: `deno run -A tests/compat/data_dir/record.ts NEW_DIRECTORY`.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { argv } from "node:process";
import { writeHistory } from "./history.ts";

const [directory = ""] = argv.slice(2);
const tokens = await writeHistory(directory);
await writeFile(join(directory, "tokens.json"), `${JSON.stringify(tokens, undefined, 2)}\n`);
