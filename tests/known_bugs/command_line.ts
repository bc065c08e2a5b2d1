// SPDX-License-Identifier: Apache-2.0
// Bugs that the CLI had.

import type { KnownBug } from "./known_bug.ts";

export const COMMAND_LINE: readonly KnownBug[] = [
  {
    name: "foreign-json-read-as-dump",
    effect: "tikv load turns the text \\x86 into a byte in JSON that is not a dump",
    from: "2a91027",
    changes: [{
      file: "cli/commands/load/row_mapper.ts",
      text: "const isDump = this.#looksLikeDump && ",
      by: "const isDump = ",
    }],
    caughtBy: {
      file: "tests/cli/commands/table_lines_test.ts",
      filter: "keeps backslashes in JSON",
      failure: '"note":"32-bit"}: (read as an older dump',
    },
  },
  {
    name: "feed-next-to-raw-data",
    effect:
      "tikv backup, copy and changes subscribe on a cluster with raw data, whose next write crashes a store",
    from: "a17245a",
    changes: [{
      file: "cli/client/data_mode.ts",
      text: "if (key === undefined) return;",
      by: "if (key !== null) return;",
    }],
    caughtBy: {
      file: "tests/cli/commands/data_mode_test.ts",
      filter: "commands that subscribe are refused",
      failure: "changes --prefix user/",
    },
  },
];
