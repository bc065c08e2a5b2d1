// SPDX-License-Identifier: Apache-2.0

import type { KnownBug } from "./known_bug.ts";

const file = "tests/unit/collection/codec_change_test.ts";

/** Fixed bugs that corrupted the indexes or records of a collection. */
export const COLLECTIONS: readonly KnownBug[] = [
  {
    name: "index-entries-assumed",
    effect: "After a codec change, a write leaves its record out of the indexes, and duplicates are accepted",
    from: "f15b5da",
    patches: [{
      file: "src/collection/index_update.ts",
      text: "const isAssumedPresent = plan.layout.isSchemaless && old.isDecodable &&",
      replacement: "const isAssumedPresent = old.isDecodable ||",
    }],
    caughtBy: { file, filter: "from JSON to a schema", failure: "wrong index entries" },
  },
  {
    name: "reindex-frees-undecodable",
    effect: "reindex() frees the unique values of a live record that the codec rejects",
    from: "f15b5da",
    patches: [{
      file: "src/collection/repair.ts",
      text: "if (!owner.isDecodable || (spec.isUnique && owner.hasFailure(spec))) continue;",
      replacement: "",
    }],
    caughtBy: { file, filter: "that a schema rejects", failure: "entries of a live record were removed" },
  },
  {
    name: "newer-version-overwritten",
    effect: "An old release overwrites a record of a later version and drops its fields",
    from: "f15b5da",
    patches: [{
      file: "src/collection/writer.ts",
      text: "if (!old.isDecodable || specs.length === 0) checkVersion(old.encoded);",
      replacement: "",
    }],
    caughtBy: { file, filter: "never overwrites", failure: "a newer version was overwritten" },
  },
  {
    name: "newer-version-overwritten-blindly",
    effect: "An old release's put() on a view overwrites a value of a later version",
    from: "f15b5da",
    patches: [{
      file: "src/txn/transaction/write_guards.ts",
      text: "guards.get(key)?.(value, key);",
      replacement: "",
    }],
    caughtBy: {
      file: "tests/unit/codec/newer_version_test.ts",
      filter: "a view or an expiring entry",
      failure: "a newer version was overwritten",
    },
  },
];
