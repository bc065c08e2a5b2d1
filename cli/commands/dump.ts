// SPDX-License-Identifier: Apache-2.0
// `tikv dump`: prints a range as JSON Lines.

import { type Client, connect, type Entry, type RangeInput, type Raw } from "../../mod.ts";
import { UsageError } from "../args/arguments.ts";
import { type Encoding, type NamedEncoding, showBytes, tryDecodeUtf8 } from "../formats/encoding.ts";
import { heldScan } from "../transfer/held_scan.ts";
import { type CommandLine, connectOptionsOf, numberOf, pdAddressesOf, rangeOf } from "../args/options.ts";
import { json, type Print } from "../terminal/output.ts";
import { areMvccKeys, otherModeHint } from "../client/data_mode.ts";
import { rawOf, storeOf, supportsTtl, timestampOf } from "../client/data_store.ts";

/**
 * One line of a dump.
 *
 * A string without a backslash is literal. A hex string or one with a backslash has an encoding field. Files
 * from other programs lack these fields, as do older dumps, in which every string is `escaped`.
 */
export interface DumpLine {
  readonly key: string;
  readonly value: string;
  readonly keyEncoding?: NamedEncoding | undefined;
  readonly valueEncoding?: NamedEncoding | undefined;
  /** When a raw entry expires, in ISO 8601. */
  readonly ttlExpiresAt?: string | undefined;
}

/** Formats an entry. Bytes that the requested encoding cannot represent are `escaped`. */
export function dumpLine({ key, value }: Entry, { keys, valuesAs }: Encodings): DumpLine {
  const [keyText, keyEncoding] = encodeField(key, keys);
  const [valueText, valueEncoding] = encodeField(value, valuesAs);
  return { key: keyText, value: valueText, keyEncoding, valueEncoding };
}

export type Encodings = Pick<CommandLine, "keys" | "valuesAs">;

/** Encodes bytes as a string, and returns the encoding too unless the string is literal. */
export function encodeField(
  bytes: Uint8Array,
  requested: Encoding,
): [text: string, encoding?: NamedEncoding] {
  const encoding = requested === "hex" || (requested === "utf8" && tryDecodeUtf8(bytes) !== undefined)
    ? requested
    : "escaped";
  const text = showBytes(bytes, encoding);
  return encoding === "hex" || text.includes("\\") ? [text, encoding] : [text];
}

/**
 * Prints a range, stopping if the output pipe closes. Throws if the range has only data of the other mode,
 * because an empty dump would pass for a backup.
 */
export async function dump(client: Client, line: CommandLine, print: Print): Promise<0> {
  const limit = numberOf(line, "limit");
  const range = rangeOf(line) ?? {};
  const store = storeOf(client, line);
  const pages = line.values.txn === true
    ? heldScan(client, range, { ts: timestampOf(line), limit })
    : (await store.scan(range, { limit })).pages();
  let ttlClient: Client | undefined;
  let isFirst = true;
  try {
    for await (const page of pages) {
      if (isFirst && areMvccKeys(page)) await rejectOtherMode(line, range);
      if (isFirst) ttlClient = await ttlClientOf(client, line);
      isFirst = false;
      const lines = ttlClient === undefined
        ? page.map((entry) => dumpLine(entry, line))
        : await linesWithTtl(rawOf(ttlClient, line), page, line);
      if (lines.length > 0) await print(lines.map(json).join("\n"));
    }
  } finally {
    if (ttlClient !== client) await ttlClient?.close();
  }
  if (isFirst) await rejectOtherMode(line, range);
  return 0;
}

/** A client that can read TTLs; undefined if there are none to read. */
async function ttlClientOf(client: Client, line: CommandLine): Promise<Client | undefined> {
  if (line.values["no-ttl"] === true) return undefined;
  const options = await connectOptionsOf(line);
  if (!await supportsTtl(client, line)) return undefined;
  if ((options.apiVersion ?? 1) !== 1 || options.keyspace !== undefined) return client;
  return await connect(pdAddressesOf(line), { ...options, apiVersion: "v1ttl", dataMode: "raw" });
}

/**
 * RawScan returns no TTL, so this sends RawGetKeyTTL per key. Entries that expired or were deleted since the
 * scan are omitted.
 */
async function linesWithTtl(raw: Raw, page: readonly Entry[], encodings: Encodings): Promise<DumpLine[]> {
  const lines: DumpLine[] = [];
  for (let at = 0; at < page.length; at += TTL_READS) {
    const now = Date.now();
    const found = await Promise.all(
      page.slice(at, at + TTL_READS).map(async (entry) => {
        const ttl = await raw.ttl(entry.key);
        if (ttl === undefined) return [];
        const ttlExpiresAt = ttl === Infinity
          ? undefined
          : new Date(Math.min(now + 1_000 * ttl, MAX_DATE_MS)).toISOString();
        return [{ ...dumpLine(entry, encodings), ttlExpiresAt }];
      }),
    );
    lines.push(...found.flat());
  }
  return lines;
}

async function rejectOtherMode(line: CommandLine, range: RangeInput): Promise<void> {
  const advice = await otherModeHint(line, range);
  if (advice !== undefined) throw new UsageError(`nothing is dumped, but ${advice}`);
}

const TTL_READS = 512;
const MAX_DATE_MS = 8.64e15;
