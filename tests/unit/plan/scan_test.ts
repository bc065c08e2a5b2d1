// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { compareBytes } from "../../../src/bytes/compare.ts";
import { contains, type KeyRange } from "../../../src/bytes/key_range.ts";
import { utf8Decode, utf8Encode } from "../../../src/bytes/utf8.ts";
import { resolveSettings } from "../../../src/config/settings.ts";
import { TikvError } from "../../../src/errors.ts";
import { runOperation } from "../../../src/observe/lifecycle.ts";
import {
  type LoadPage,
  type PageRequest,
  runNestedPage,
  type ScanContext,
  scanPages,
} from "../../../src/plan/scan.ts";
import { checkScanOptions, type ScanRequest } from "../../../src/plan/scan_options.ts";
import { mapEach, ScanResult } from "../../../src/plan/scan_result.ts";
import type { Pages } from "../../../src/plan/typed_reader.ts";
import { STALE } from "../../../src/region/send.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { Operation } from "../../../src/async/operation/operation.ts";
import { InFlightCalls } from "../../../src/async/operation/in_flight_calls.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import type { Entry } from "../../../src/types.ts";
import { FakeRegions, untilAborted } from "../../helpers/fake_regions.ts";

const clock = new ManualClock();

function keysOf(count: number): Uint8Array[] {
  return Array.from({ length: count }, (_, i) => utf8Encode(`k${String(i).padStart(5, "0")}`));
}

function rangeOf(start: string, end: string): KeyRange {
  return { start: utf8Encode(start), end: utf8Encode(end) };
}

type Overrides = Partial<ScanRequest & ScanContext & { load: LoadPage<Entry> }>;

interface Table {
  readonly regions: FakeRegions;
  readonly requests: { range: string; limit: number }[];
  read(page: PageRequest, isReverse: boolean): Entry[];
  scan(options?: Overrides): Pages;
}

/** Builds a fake table that is split into regions and records its page requests. */
function createTable(
  { boundaries = [], keys, valueBytes = 0 }: {
    readonly boundaries?: readonly string[];
    readonly keys: readonly Uint8Array[];
    readonly valueBytes?: number;
  },
): Table {
  const regions = new FakeRegions(boundaries, () => undefined);
  const requests: { range: string; limit: number }[] = [];
  const value = new Uint8Array(valueBytes);
  const read = ({ range, limit }: PageRequest, isReverse: boolean): Entry[] => {
    requests.push({ range: `${utf8Decode(range.start)}-${utf8Decode(range.end)}`, limit });
    const results = keys.filter((key) => contains(range, key)).sort(compareBytes);
    if (isReverse) results.reverse();
    return results.slice(0, limit).map((key) => ({ key, value }));
  };
  const scan = (options: Overrides = {}) => {
    const request = {
      ...checkScanOptions({}),
      name: "scan",
      range: rangeOf("", ""),
      isKeysOnly: false,
      ...options,
    };
    const { load = (page) => Promise.resolve(read(page, request.reverse)) } = options;
    return scanPages(request, load, {
      pageBytes: 1024 * 1024,
      regions,
      signal: undefined,
      runPage: (signal, load) =>
        runNestedPage(
          new Operation("scan", {
            deadline: Deadline.after(clock, 1_000, signal),
            environment: { clock, random: new SeededRandom(1) },
          }),
          load,
        ),
      ...options,
    });
  };
  return { regions, requests, read, scan };
}

async function drain(pages: AsyncIterable<readonly Entry[]>): Promise<string[]> {
  const results: string[] = [];
  for await (const page of pages) {
    assert.ok(page.length > 0, "a page is never empty");
    for (const { key } of page) results.push(utf8Decode(key));
  }
  return results;
}

test("[RAW-012] a scan crosses regions, including empty ones, and stops at the end of its range", async () => {
  const table = createTable({ boundaries: ["b", "c", "d"], keys: ["a", "a2", "d1", "e"].map(utf8Encode) });
  assert.deepEqual(await drain(table.scan({ range: rangeOf("a", "e") })), ["a", "a2", "d1"]);
  assert.deepEqual(table.requests.map(({ range }) => range), ["a-b", "b-c", "c-d", "d-e"]);
});

test("[RAW-013] a reverse scan starts at the end of a bounded or unbounded range", async () => {
  const table = createTable({ boundaries: ["b", "d"], keys: ["", "a", "b", "c", "z"].map(utf8Encode) });
  assert.deepEqual(await drain(table.scan({ reverse: true })), ["z", "c", "b", "a", ""]);
  table.requests.length = 0;
  assert.deepEqual(await drain(table.scan({ reverse: true, range: rangeOf("b", "d") })), ["c", "b"]);
  assert.deepEqual(table.requests.map(({ range }) => range), ["b-d"]);
});

test("[RAW-012] a scan requests only the remaining limit and sends no extra request", async () => {
  const table = createTable({ boundaries: ["k00005"], keys: keysOf(10) });
  assert.deepEqual((await drain(table.scan({ limit: 7 }))).length, 7);
  assert.deepEqual(table.requests.map(({ limit }) => limit), [7, 2]);
});

test("[RAW-012] a page has batchSize entries, and the next starts right after its last key", async () => {
  const table = createTable({ keys: keysOf(5) });
  const sizes: number[] = [];
  for await (const page of table.scan({ batchSize: 2 })) sizes.push(page.length);
  assert.deepEqual(sizes, [2, 2, 1]);
  assert.deepEqual(table.requests.map(({ range }) => range), ["-", "k00001\0-", "k00003\0-"]);
});

test("the page size adapts to the size of the entries", async () => {
  const small = createTable({ keys: keysOf(6000) });
  await drain(small.scan());
  assert.deepEqual(small.requests.map(({ limit }) => limit), [256, 1024, 4096, 10_240]);
  const large = createTable({ keys: keysOf(300), valueBytes: 100_000 });
  await drain(large.scan());
  assert.deepEqual(large.requests.slice(0, 3).map(({ limit }) => limit), [256, 10, 10]);
});

test("an oversized page is retried with half the limit, which caps later pages", async () => {
  const table = createTable({ keys: keysOf(300) });
  const load = (page: PageRequest): Promise<Entry[]> => {
    const entries = table.read(page, false);
    return page.limit > 100
      ? Promise.reject(new TikvError("too-large", "the response is too large"))
      : Promise.resolve(entries);
  };
  assert.equal((await drain(table.scan({ load }))).length, 300);
  assert.deepEqual(table.requests.map(({ limit }) => limit), [256, 128, 64, 64, 64, 64, 64]);
});

test("a scan fails with a too-large error if a single entry exceeds the response limit", async () => {
  const table = createTable({ keys: keysOf(3) });
  const load = (): Promise<Entry[]> =>
    Promise.reject(new TikvError("too-large", "the response is too large"));
  await assert.rejects(
    drain(table.scan({ load })),
    (error) => TikvError.is(error) && error.kind === "too-large",
  );
});

test("[RAW-012] a scan continues without gaps or duplicates after a region split", async () => {
  const table = createTable({ boundaries: ["k00050"], keys: keysOf(100) });
  let isStale = true;
  const load = (page: PageRequest): Promise<Entry[] | typeof STALE> => {
    if (isStale && utf8Decode(page.range.start) === "k00050") {
      isStale = false;
      table.regions.splitAt(["k00050", "k00070"]);
      return Promise.resolve(STALE);
    }
    return Promise.resolve(table.read(page, false));
  };
  assert.equal((await drain(table.scan({ load }))).length, 100);
  assert.deepEqual(table.requests.map(({ range }) => range), ["-k00050", "k00050-k00070", "k00070-"]);
});

test("a scan prefetches exactly one page", async () => {
  const table = createTable({ keys: keysOf(10) });
  const pages = table.scan({ batchSize: 2 });
  await pages.next();
  for (let tick = 0; tick < 20; tick++) await undefined;
  assert.equal(table.requests.length, 2);
  await pages.return();
});

test("exiting a scan early cancels the prefetch", async () => {
  const table = createTable({ keys: keysOf(10) });
  let cancelled = 0;
  const load = async (page: PageRequest, operation: Operation): Promise<Entry[]> => {
    if (page.range.start.length === 0) return table.read(page, false);
    return await untilAborted(operation).finally(() => cancelled++);
  };
  for await (const page of table.scan({ batchSize: 2, load })) {
    assert.equal(page.length, 2);
    break;
  }
  assert.equal(cancelled, 1);
  assert.equal(clock.pendingTimers, 0);
});

test("next() throws if a read is in flight, instead of ending the scan early", async () => {
  const pages = createTable({ keys: keysOf(3) }).scan({ timing: "on-demand", batchSize: 2 });
  const first = pages.next();
  assert.throws(() => pages.next(), /still being read/);
  assert.deepEqual([(await first).value?.length, (await pages.next()).value?.length], [2, 1]);
});

test("return() waits for the in-flight read and does not start another", async () => {
  for (const page of [[], [{ key: new Uint8Array(1), value: new Uint8Array(1) }]]) {
    const table = createTable({ keys: [] });
    table.regions.splitAt(["m"]);
    const response = Promise.withResolvers<Entry[]>();
    let loads = 0;
    const pages = table.scan({ timing: "on-demand", load: () => (loads++, response.promise) });
    const first = pages.next();
    let hasReturned = false;
    const returnPromise = pages.return().then(() => hasReturned = true);
    await new Promise((resolve) => setImmediate(resolve));
    assert.equal(hasReturned, false);
    response.resolve(page);
    await returnPromise;
    assert.deepEqual([(await first).done, (await pages.next()).done, loads], [page.length === 0, true, 1]);
  }
});

test("scanning from a different Cloudflare Workers request fails with a misuse error that includes the operation name", async () => {
  const scopeError = new TikvError("misuse", "Cannot use a client of another request");
  const inFlightCalls = new InFlightCalls();
  inFlightCalls.assertInScope = () => {
    throw scopeError;
  };
  const table = createTable({ keys: keysOf(1) });
  const reported: unknown[] = [];
  const settings = resolveSettings({
    observe: (event) => event.type === "call" && reported.push(event.error),
  });
  const start = { name: "scan", options: undefined, defaults: {} };
  const pages = table.scan({
    runPage: (_, load) => runOperation({ settings, running: inFlightCalls, isAdmitted: true }, start, load),
  });
  await assert.rejects(drain(pages), (error) => TikvError.is(error) && error.context.operation === "scan");
  assert.deepEqual([reported, inFlightCalls.size, table.requests], [["misuse"], 0, []]);
});

test("an abort rejects with its reason even if the next page is prefetched", async () => {
  const table = createTable({ keys: keysOf(10) });
  const stop = new AbortController();
  const reason = new Error("enough");
  const pages = table.scan({ batchSize: 2, signal: stop.signal });
  await pages.next();
  for (let tick = 0; tick < 20; tick++) await undefined;
  stop.abort(reason);
  await assert.rejects(pages.next(), reason);
  assert.equal((await pages.next()).done, true);
  assert.equal(clock.pendingTimers, 0);
});

test("a failed prefetch rejects the next read instead of causing an unhandled rejection", async () => {
  const table = createTable({ keys: keysOf(10) });
  const failure = new TikvError("server", "broken");
  const load = (page: PageRequest): Promise<Entry[]> =>
    page.range.start.length === 0 ? Promise.resolve(table.read(page, false)) : Promise.reject(failure);
  const pages = table.scan({ batchSize: 2, load });
  await pages.next();
  await new Promise((resolve) => setImmediate(resolve));
  await assert.rejects(pages.next(), failure);
});

test("ScanResult is lazy and rescans on each iteration", async () => {
  const table = createTable({ keys: keysOf(3) });
  const result = new ScanResult(() => mapEach(table.scan(), (page) => page));
  assert.equal(table.requests.length, 0);
  assert.equal((await result.toArray()).length, 3);
  const results: Entry[] = [];
  for await (const entry of result) results.push(entry);
  assert.equal(results.length, 3);
  assert.equal(table.requests.length, 2);
});

test("ScanResult yields entries in order for concurrent next() calls", async () => {
  const table = createTable({ keys: keysOf(5) });
  const iterator = new ScanResult(() => mapEach(table.scan({ batchSize: 2 }), (page) => page))
    [Symbol.asyncIterator]();
  const results = await Promise.all([1, 2, 3, 4, 5, 6, 7].map(() => iterator.next()));
  assert.deepEqual(results.map(({ done }) => done), [false, false, false, false, false, true, true]);
  const keys = results.flatMap((result) => result.done === true ? [] : [utf8Decode(result.value.key)]);
  assert.deepEqual(keys, ["k00000", "k00001", "k00002", "k00003", "k00004"]);
});
