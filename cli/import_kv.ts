// SPDX-License-Identifier: Apache-2.0
// `tikv import-kv`: imports a Deno KV database from a SQLite file or a KV Connect server.

import process from "node:process";
import { DEFAULT_PREFIX } from "../src/kv/kv.ts";
import type { Mutation } from "../src/kv/request.ts";
import { KvStore } from "../src/kv/store.ts";
import { UsageError } from "./arguments.ts";
import { InputError } from "./input.ts";
import { entriesOfFile, entriesOfServer } from "./kv_source.ts";
import type { CommandLine } from "./options.ts";
import type { ClientWork } from "./work.ts";

export function importKv(line: CommandLine): ClientWork {
  const [source = ""] = line.operands;
  const token = process.env["DENO_KV_ACCESS_TOKEN"];
  const isServer = /^https?:/.test(source);
  if (isServer && token === undefined) {
    throw new UsageError(
      "import-kv needs the token of the server as DENO_KV_ACCESS_TOKEN in its environment",
    );
  }
  return async (client, print) => {
    const store = new KvStore(client, String(line.values.prefix ?? DEFAULT_PREFIX));
    const [found] = await (await store.view()).read([{
      start: new Uint8Array(0),
      end: Uint8Array.of(0xff),
      limit: 1,
    }]);
    if (found !== undefined && found.length > 0 && line.values.replace !== true) {
      throw new InputError("the database is not empty: --replace overwrites entries with the same keys");
    }
    let entries = 0;
    let batch: Mutation[] = [];
    let bytes = 0;
    const write = async (): Promise<void> => {
      await store.write({ checks: [], mutations: batch, enqueues: [] });
      entries += batch.length;
      batch = [];
      bytes = 0;
    };
    for await (
      const { key, value, expiresAtMs } of isServer
        ? entriesOfServer(source, token ?? "")
        : entriesOfFile(source)
    ) {
      const size = key.length + value.data.length;
      if (batch.length === BATCH_ENTRIES || bytes + size > BATCH_BYTES) await write();
      batch.push({ type: "set", key, value, expiry: { expiresAtMs } });
      bytes += size;
    }
    await write();
    await print(`${entries} entries`);
    return 0;
  };
}

const BATCH_ENTRIES = 500;
const BATCH_BYTES = 700_000;
