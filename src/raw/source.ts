// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../async/time/clock.ts";
import type { Operation } from "../async/operation/operation.ts";
import { encodeAll } from "../async/time/time_slice.ts";
import type { KeyMap } from "../bytes/key_map.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { checkCallOptions } from "../config/checks.ts";
import { assertKeySize } from "../plan/size_limits.ts";
import { runShards } from "../plan/shard.ts";
import {
  createNestedScanContext,
  createScanContext,
  type LoadPage,
  requestBounds,
  scanPages,
  toEntries,
} from "../plan/scan.ts";
import type { ScanRequest } from "../plan/scan_options.ts";
import { type ByteSource, createReadNames, type PageOpener, type ReadNames } from "../plan/typed_reader.ts";
import { STALE } from "../region/send.ts";
import { SCAN_RAW_ENTRIES } from "../rpc/commands/entry_scans.ts";
import type { CallOptions, Entry } from "../types.ts";
import { getValues } from "./batch.ts";
import { getValue } from "./point.ts";
import { computeChecksum } from "./range.ts";
import { type RawScope, runCall, scanScope } from "./scope.ts";
import { assertNoPairError } from "./server_error.ts";

/** The byte-level reads of a raw view. */
export class RawSource implements ByteSource {
  readonly names: ReadNames = NAMES;
  readonly clock: Clock;
  readonly #scope: RawScope;

  constructor(scope: RawScope) {
    this.#scope = scope;
    this.clock = scope.session.settings.environment.clock;
  }

  get(key: Uint8Array, name: string, options: CallOptions | undefined): Promise<Uint8Array | undefined> {
    checkCallOptions(options);
    const scope = this.#scope;
    assertKeySize(scope.session.settings, key);
    return runCall(scope, name, { options, work: (operation) => getValue(scope, key, operation) });
  }

  batchGet<T>(
    keys: Iterable<T>,
    encode: (key: T) => Uint8Array,
    options: CallOptions | undefined,
  ): Promise<KeyMap<Uint8Array | undefined>> {
    checkCallOptions(options);
    const scope = this.#scope;
    const encodedKeys = encodeAll(
      keys,
      (key) => assertKeySize(scope.session.settings, encode(key)),
      this.clock,
    );
    return runCall(scope, NAMES.batchGet, {
      options,
      work: async (operation) => await getValues(scope, await encodedKeys, operation),
    });
  }

  scan(scan: ScanRequest): PageOpener {
    const scope = scanScope(this.#scope);
    return (limit, timing) => {
      const start = { name: scan.name, options: scan, defaults: scope.defaults };
      return scanPages(
        { ...scan, limit },
        pageLoader(scope, scan),
        createScanContext(scope.session, start, timing),
      );
    };
  }

  async count(range: KeyRange, options: CallOptions | undefined): Promise<number | undefined> {
    checkCallOptions(options);
    const scope = this.#scope;
    // `RawChecksum` always reads the default column family.
    if ((scope.columnFamily ?? "") !== "") return undefined;
    const { totalKeys } = await runCall(scope, NAMES.count, {
      options,
      work: (operation) => computeChecksum(scope, range, operation),
    });
    return Number(totalKeys);
  }
}

/** Returns the first entries of each range, in request order. */
export async function scanRanges(
  scope: RawScope,
  scans: readonly ScanRequest[],
  operation: Operation,
): Promise<Entry[][]> {
  const shards = scans.map((scan) => ({ scan, entries: [] as Entry[] }));
  await runShards(shards, async ({ scan, entries }, rangeOperation) => {
    const scanContext = createNestedScanContext(scope.session, rangeOperation);
    for await (const page of scanPages(scan, pageLoader(scope, scan), scanContext)) entries.push(...page);
    return undefined;
  }, { operation, concurrency: scope.session.routing.concurrency });
  return shards.map(({ entries }) => entries);
}

function pageLoader({ session, columnFamily }: RawScope, scan: ScanRequest): LoadPage<Entry> {
  const { routing: { sender }, settings } = session;
  return async (page, operation) => {
    const request = sender.request(SCAN_RAW_ENTRIES, {
      ...requestBounds(page.range, scan.reverse, settings),
      limit: page.limit,
      keyOnly: scan.isKeysOnly,
      reverse: scan.reverse,
      cf: columnFamily,
    });
    const response = await sender.send(page.region, request, operation);
    if (response === STALE) return STALE;
    assertNoPairError("RawScan", response.kvs.find(({ error }) => error !== undefined)?.error);
    return toEntries(response.kvs, settings);
  };
}

const NAMES = createReadNames("raw");
