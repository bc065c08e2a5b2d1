// SPDX-License-Identifier: Apache-2.0
// The collections in `entries.json`. Running this file in Deno prints that fixture.

import { type Client, codec, connect } from "../../../mod.ts";
import { hex } from "../../../src/bytes/hex.ts";
import { type Collection, defineCollection, type NoIndexes } from "../../../src/collection/mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { schemaOf } from "../../helpers/function_schema.ts";

interface Note {
  readonly title: string;
  readonly upgrades: number;
}
type Notes = Collection<typeof codec.utf8, codec.Codec<Note>, NoIndexes, { byTitle: (note: Note) => string }>;

export const FORMATS = ["json", "structured"] as const;
export const VERSIONS = [1, 2, 10];

export function notesOf(format: typeof FORMATS[number], version: number): Notes {
  const upgrades = Array.from(
    { length: version - 1 },
    () => (note: Note) => ({ ...note, upgrades: note.upgrades + 1 }),
  );
  const value = codec[format](schemaOf((note: Note) => note), { upgrades });
  return defineCollection({
    prefix: `${format}/`,
    key: codec.utf8,
    value,
    unique: { byTitle: (note) => note.title },
  });
}

/** Writes one record in each format and version, and returns all entries in hex. */
export async function record(client: Client): Promise<string[][]> {
  await client.transaction(async (txn) => {
    for (const format of FORMATS) {
      for (const version of VERSIONS) {
        await notesOf(format, version).in(txn).put(`${version}`, { title: `é${version}`, upgrades: 0 });
      }
    }
  });
  return (await (await client.snapshot()).scan({}).toArray()).map(({ key, value }) => [hex(key), hex(value)]);
}

if (import.meta.main) {
  const cluster = await Playground.start();
  const client = await connect(cluster);
  console.log(JSON.stringify(await record(client), undefined, 2));
  await client.close();
  await cluster.close();
}
