// SPDX-License-Identifier: Apache-2.0
// `tikv import-kv`: imports a Deno KV database from a SQLite file or a KV Connect server.

import process from "node:process";
import { fromBinary } from "@bufbuild/protobuf";
import { SnapshotReadOutputSchema, SnapshotReadStatus } from "../../gen/denokv/datapath_pb.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { ProtoWriter } from "../../src/bytes/writer.ts";
import { DEFAULT_PREFIX } from "../../src/kv/kv.ts";
import type { Mutation } from "../../src/kv/request.ts";
import type { KvData } from "../../src/kv/row.ts";
import { KvStore } from "../../src/kv/store.ts";
import { UsageError } from "../args/arguments.ts";
import type { CommandLine } from "../args/options.ts";
import type { ClientCommand } from "../client/connect.ts";
import { InputError } from "../formats/input.ts";
import { plural } from "../terminal/output.ts";

export function importKv(args: CommandLine): ClientCommand {
  const [source = ""] = args.operands;
  const token = process.env["DENO_KV_ACCESS_TOKEN"];
  const isServer = /^https?:/.test(source);
  if (isServer && token === undefined) {
    throw new UsageError(
      "import-kv needs the token of the server as DENO_KV_ACCESS_TOKEN in its environment",
    );
  }
  return async (client, print) => {
    const store = new KvStore(client, String(args.values.prefix ?? DEFAULT_PREFIX));
    const [existingRows] = await (await store.view()).read([{
      start: new Uint8Array(0),
      end: Uint8Array.of(0xff),
      limit: 1,
    }]);
    if (existingRows !== undefined && existingRows.length > 0 && args.values.replace !== true) {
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
        ? fetchServerEntries(source, token ?? "")
        : readSqliteEntries(source)
    ) {
      const size = key.length + value.data.length;
      if (batch.length === BATCH_ENTRIES || bytes + size > BATCH_BYTES) await write();
      batch.push({ type: "set", key, value, expiry: { expiresAtMs } });
      bytes += size;
    }
    await write();
    await print(plural(entries, "entry"));
    return 0;
  };
}

export interface SourceEntry {
  readonly key: Uint8Array;
  readonly value: KvData;
  /** Unix milliseconds; undefined if the entry does not expire or the source does not report it. */
  readonly expiresAtMs: number | undefined;
}

/** Reads a Deno KV SQLite file in key order. */
async function* readSqliteEntries(path: string): AsyncGenerator<SourceEntry, void, undefined> {
  const { DatabaseSync } = await import("node:sqlite").catch(() => {
    throw new InputError("this runtime cannot read SQLite files: use Deno or Node");
  });
  let rows: Iterable<Record<string, unknown>>;
  try {
    const database = new DatabaseSync(path, { readOnly: true });
    rows = database.prepare("select k, v, v_encoding as encoding, expiration_ms as ends from kv order by k")
      .iterate();
  } catch (error) {
    throw new InputError(
      `"${path}" is not a Deno KV database: ${error instanceof Error ? error.message : error}`,
    );
  }
  for (const { k, v, encoding, ends: expirationMs } of rows) {
    if (!(k instanceof Uint8Array) || !(v instanceof Uint8Array)) {
      throw new InputError(`"${path}" is damaged`);
    }
    const expiresAtMs = Number(expirationMs) > 0 ? Number(expirationMs) : undefined;
    yield { key: k, value: { encoding: Number(encoding), data: v }, expiresAtMs };
  }
}

/** Reads all entries of a KV Connect server, page by page. The protocol does not return expiry times. */
export async function* fetchServerEntries(
  url: string,
  token: string,
): AsyncGenerator<SourceEntry, void, undefined> {
  const authorization = `Bearer ${token}`;
  const metadataBody = await post(url, JSON.stringify({ supportedVersions: [2, 3] }), {
    authorization,
    "content-type": "application/json",
  });
  const { version, databaseId, endpoint, token: dataToken } = readMetadata(url, metadataBody);
  const snapshotReadUrl = `${new URL(endpoint.url, url).href.replace(/\/$/, "")}/snapshot_read`;
  const headers = {
    "authorization": `Bearer ${dataToken}`,
    "content-type": "application/x-protobuf",
    "x-denokv-version": String(version),
    "x-denokv-database-id": databaseId,
  };
  for (let start: Uint8Array = Uint8Array.of(0);;) {
    const page = readPage(await post(snapshotReadUrl, encodePageRequest(start), headers));
    yield* page;
    const lastEntry = page.at(-1);
    if (lastEntry === undefined || page.length < PAGE_ENTRIES) return;
    start = concatBytes(lastEntry.key, Uint8Array.of(0));
  }
}

interface ImportMetadata {
  readonly version: number;
  readonly databaseId: string;
  readonly token: string;
  readonly endpoint: { readonly url: string };
}

function readMetadata(url: string, body: Uint8Array): ImportMetadata {
  try {
    const { endpoints, ...fields } = JSON.parse(new TextDecoder().decode(body));
    const endpoint = endpoints.find(({ consistency }: { consistency: string }) => consistency === "strong");
    if (typeof endpoint.url === "string") return { ...fields, endpoint };
  } catch {
    // Reported below, like any other malformed response.
  }
  throw new InputError(`${url} responds, but not as a KV Connect server`);
}

async function post(
  url: string,
  body: string | Uint8Array,
  headers: Record<string, string>,
): Promise<Uint8Array> {
  const response = await fetch(url, { method: "POST", body: body as BodyInit, headers });
  if (response.ok) return new Uint8Array(await response.arrayBuffer());
  throw new InputError(`${url} returned ${response.status}: ${await response.text()}`);
}

function encodePageRequest(start: Uint8Array): Uint8Array {
  const writer = new ProtoWriter();
  const range = writer.tag(1, 2).fork();
  writer.tag(1, 2).bytes(start).tag(2, 2).bytes(Uint8Array.of(0xff)).tag(3, 0).varint(PAGE_ENTRIES);
  return writer.join(range).finish();
}

function readPage(message: Uint8Array): SourceEntry[] {
  const { ranges: [range], status } = fromBinary(SnapshotReadOutputSchema, message);
  // A refusal has HTTP status 200 and no entries, like the end of the database. A server may omit `status`.
  if (range === undefined || status > SnapshotReadStatus.SR_SUCCESS) {
    throw new InputError(
      "the server refused a read, so the import is incomplete: run it again with --replace",
    );
  }
  return range.values.map(({ key, value: data, encoding }) => ({
    key,
    value: { encoding, data },
    expiresAtMs: undefined,
  }));
}

const PAGE_ENTRIES = 500;

const BATCH_ENTRIES = 500;
const BATCH_BYTES = 700_000;
