// SPDX-License-Identifier: Apache-2.0
// `tikv dump`: prints a range as JSON Lines.

import { type Client, connect, type Entry, type RangeInput, type Raw } from "../../mod.ts";
import { toRange } from "../../src/bytes/key_range.ts";
import { UsageError } from "../args/arguments.ts";
import { MAX_DATE_MS } from "../args/duration.ts";
import {
  type CommandLine,
  getNumberOption,
  getPdAddresses,
  isApiV1,
  loadConnectOptions,
  parseRange,
} from "../args/options.ts";
import { warnOfOmissions } from "../backup/omissions.ts";
import { areMvccKeys, dataModeHint } from "../client/data_mode.ts";
import { createDataStore, getRawClient, parseTsOption, supportsTtl } from "../client/data_store.ts";
import { type DumpLine, type Encodings, toDumpLine } from "../formats/export_format.ts";
import { formatJson, type Print } from "../terminal/output.ts";
import { scanWithGcBarrier } from "../transfer/held_scan.ts";

/**
 * Prints a range, stopping if the output pipe closes. Throws if the range has only data of the other mode,
 * because an empty dump could be mistaken for a valid backup.
 */
export async function dump(client: Client, args: CommandLine, print: Print): Promise<0> {
  const limit = getNumberOption(args, "limit");
  const range = parseRange(args) ?? {};
  const dataStore = createDataStore(client, args);
  const pages = args.values.txn === true
    ? scanWithGcBarrier(client, range, { ts: parseTsOption(args), limit })
    : (await dataStore.scan(range, { limit })).pages();
  let ttlClient: Client | undefined;
  let isFirstPage = true;
  try {
    for await (const page of pages) {
      if (isFirstPage && areMvccKeys(page)) await rejectOtherMode(args, range);
      if (isFirstPage) ttlClient = await connectTtlClient(client, args);
      isFirstPage = false;
      const lines = ttlClient === undefined
        ? page.map((entry) => toDumpLine(entry, args))
        : await linesWithTtl(getRawClient(ttlClient, args), page, args);
      if (lines.length > 0) await print(lines.map(formatJson).join("\n"));
    }
  } finally {
    if (ttlClient !== client) await ttlClient?.close();
  }
  if (isFirstPage) await rejectOtherMode(args, range);
  if (args.values.txn === true && limit === undefined) {
    await warnOfOmissions(client, toRange(range), { action: "dumped" });
  }
  return 0;
}

/** Returns a client that can read TTLs; undefined with `--no-ttl` or without TTL support. */
async function connectTtlClient(client: Client, args: CommandLine): Promise<Client | undefined> {
  if (args.values["no-ttl"] === true) return undefined;
  const options = await loadConnectOptions(args);
  if (!await supportsTtl(client, args)) return undefined;
  if (!isApiV1(options)) return client;
  return await connect(getPdAddresses(args), { ...options, apiVersion: "v1ttl", dataMode: "raw" });
}

/** RawScan returns no TTL, so this sends RawGetKeyTTL per key. Keys deleted since the scan are omitted. */
async function linesWithTtl(raw: Raw, page: readonly Entry[], encodings: Encodings): Promise<DumpLine[]> {
  const lines: DumpLine[] = [];
  for (let i = 0; i < page.length; i += TTL_READ_CONCURRENCY) {
    const now = Date.now();
    const batchLines = await Promise.all(
      page.slice(i, i + TTL_READ_CONCURRENCY).map(async (entry) => {
        const ttl = await raw.ttl(entry.key);
        if (ttl === undefined) return [];
        const ttlExpiresAt = ttl === Infinity
          ? undefined
          : new Date(Math.min(now + 1_000 * ttl, MAX_DATE_MS)).toISOString();
        return [{ ...toDumpLine(entry, encodings), ttlExpiresAt }];
      }),
    );
    lines.push(...batchLines.flat());
  }
  return lines;
}

async function rejectOtherMode(args: CommandLine, range: RangeInput): Promise<void> {
  const hint = await dataModeHint(args, range);
  if (hint !== undefined) throw new UsageError(`nothing is dumped, but ${hint}`);
}

const TTL_READ_CONCURRENCY = 512;
