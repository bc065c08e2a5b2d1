// SPDX-License-Identifier: Apache-2.0
// Bugs fixed in the CLI.

import type { KnownBug } from "./known_bug.ts";

export const COMMAND_LINE: readonly KnownBug[] = [
  {
    name: "foreign-json-read-as-dump",
    effect: "tikv load unescapes \\x86 to a byte in JSON that is not a dump",
    from: "2a91027",
    patches: [{
      file: "cli/commands/load/row_mapper.ts",
      text: "const isDump = this.#looksLikeDump && ",
      replacement: "const isDump = ",
    }],
    caughtBy: {
      file: "tests/cli/commands/table_lines_test.ts",
      filter: "preserves backslashes in JSON",
      failure: '"note":"32-bit"}: (read as an older dump',
    },
  },
  {
    name: "feed-on-cluster-with-raw-data",
    effect:
      "tikv backup, copy and changes subscribe on a cluster with raw data, where the next raw write crashes a store",
    from: "a17245a",
    patches: [{
      file: "cli/client/data_mode.ts",
      text: "if (key === undefined) return;",
      replacement: "if (key !== null) return;",
    }],
    caughtBy: {
      file: "tests/cli/commands/data_mode_test.ts",
      filter: "change feed commands fail if the cluster has raw data",
      failure: "changes --prefix user/",
    },
  },
];
