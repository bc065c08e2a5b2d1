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
  {
    name: "backup-joins-two-histories",
    effect: "An off-site copy that received a fork restores a state that never existed",
    from: "506cc425",
    patches: [{
      file: "cli/backup/histories.ts",
      text: "if (branches.length === 0) return false;",
      replacement: "return branches.length > 0;",
    }, {
      file: "cli/backup/histories.ts",
      text: "const files = filesOfPath(path);",
      replacement:
        "const files = { logs, snapshots: listing.snapshots.toSorted((a, b) => Number(a.ts - b.ts)) };",
    }],
    caughtBy: {
      file: "tests/compat/backup_upgrade_test.ts",
      filter: "a forked copy",
      failure: "files verified",
    },
  },
  {
    name: "gc-passes-backup-while-it-catches-up",
    effect: "A backup that is resumed in time loses its log to GC during the catch-up",
    from: "506cc425",
    patches: [{
      file: "cli/backup/backup_run.ts",
      text: 'this.#state = "catching up";',
      replacement: 'this.#state = "catching up"; await this.#barrier.endCatchUp();',
    }],
    caughtBy: {
      file: "tests/cli/backup/outages_test.ts",
      filter: "holds back GC while it catches up",
      failure: "pass --snapshot to continue after a gap",
    },
  },
  {
    name: "gc-trusts-clock-jump",
    effect: "After PD's clock jumps forward, GC collects history that is younger than the retention period",
    from: "f0aeb673",
    patches: [{
      file: "src/admin/gc/collect.ts",
      text: "if (gcTarget.keepMs > 0 && leadMs > MAX_CLOCK_LEAD_MS) {",
      replacement: "if (false) {",
    }],
    caughtBy: {
      file: "tests/protocol/admin/gc_test.ts",
      filter: "after PD's clock jumps forward",
      failure: "safePoint < ts",
    },
  },
];
