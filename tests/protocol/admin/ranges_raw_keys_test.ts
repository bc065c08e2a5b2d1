// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";

for (const method of ["delete", "destroy"] as const) {
  for (const apiVersion of [1, 2] as const) {
    const result = apiVersion === 1
      ? "also deletes the raw keys between its encoded bounds"
      : "keeps raw keys";
    test(`ranges.${method}() on API V${apiVersion} ${result}`, async () => {
      await using cluster = await Playground.start({ apiVersion, dataMode: "txn" });
      await using txn = await connect(cluster, { apiVersion, dataMode: "txn" });
      await using raw = await connect(cluster, { apiVersion, dataMode: "raw" });
      // The encoded bounds are padded with zeros, so they sort after "dir/" and after "index/".
      const keys = ["dir/", "dir/cache", "hits/home", "index/", "index/1"];
      const columnFamilies = apiVersion === 1 ? [raw.raw, raw.raw.columnFamily("write")] : [raw.raw];
      for (const columnFamily of columnFamilies) await columnFamily.batchPut(keys.map((key) => [key, "1"]));
      await txn.ranges[method]({ start: "dir/", end: "index/" });
      for (const columnFamily of columnFamilies) {
        assert.deepEqual(
          await columnFamily.sub("", { key: codec.utf8 }).scanKeys({}).toArray(),
          apiVersion === 1 ? ["dir/", "index/1"] : keys,
        );
      }
    });
  }
}
