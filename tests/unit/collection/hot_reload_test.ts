// SPDX-License-Identifier: Apache-2.0
// After a hot reload, the reloaded modules use a client that the original modules created.

import assert from "node:assert/strict";
import { cp, mkdir, mkdtemp, rm, symlink } from "node:fs/promises";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { codec } from "../../../mod.ts";
import type * as collection from "../../../src/collection/mod.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";

const ROOT = resolve(import.meta.dirname ?? ".", "../../..");

test("collections and TransactionDetails from reloaded modules work with an existing client", async () => {
  await mkdir(join(ROOT, ".cache"), { recursive: true });
  const copy = await mkdtemp(join(ROOT, ".cache", "reload-"));
  try {
    await cp(join(ROOT, "src"), join(copy, "src"), { recursive: true });
    await symlink(join(ROOT, "gen"), join(copy, "gen"), "junction");
    const urlOf = (path: string): string => pathToFileURL(join(copy, "src", path)).href;
    const { defineCollection, UniqueIndexError }: typeof collection = await import(
      urlOf("collection/mod.ts")
    );
    const { TransactionDetails } = await import(urlOf("txn/transaction/details.ts"));
    const names = defineCollection({
      prefix: "n/",
      key: codec.utf8,
      value: codec.utf8,
      unique: { byName: (name) => name },
    });
    await withAdapterFixture(async ({ client, warnings }) => {
      const details = new TransactionDetails();
      await client.transaction(async (txn) => {
        await assert.rejects(
          Promise.all(["a", "b"].map((key) => names.in(txn).put(key, "same"))),
          UniqueIndexError,
        );
        txn.put("n/old", "x".repeat(9_000));
      }, { details });
      assert.equal(details.attempts, 1);
      assert.equal(await (await client.snapshot({ details: details.reads })).has("n/a"), true);
      assert.equal((await names.reindex(client)).skipped?.[0]?.key, "old");
      assert.match(warnings.join(), /cannot be indexed/);
    });
  } finally {
    await rm(copy, { recursive: true });
  }
});
