// SPDX-License-Identifier: Apache-2.0

import type { RegionId } from "../mod.ts";
import { intersect, toRange } from "../src/bytes/key_range.ts";
import type { Pd, PdHotRegion, PdRegion } from "../src/pd/mod.ts";
import { showBytes } from "./encoding.ts";
import { type CommandLine, numberOf } from "./options.ts";
import { json, type Print, table } from "./output.ts";
import { rangeOf } from "./range.ts";

/** About one screen. */
const HOT_REGION_LIMIT = 20;

/** `tikv regions --top`: prints the hot regions, sorted by bytes per second. */
export async function hotRegions(pd: Pd, line: CommandLine, print: Print): Promise<void> {
  const limit = numberOf(line, "limit") ?? HOT_REGION_LIMIT;
  const range = toRange(rangeOf(line) ?? {});
  const found: { readonly region: PdRegion; readonly traffic: Traffic }[] = [];
  for (const traffic of mergeTraffic(await pd.hotRegions("read"), await pd.hotRegions("write"))) {
    if (found.length >= limit) break;
    // The region may have been merged since the report, or belong to another keyspace.
    const region = await pd.regionById(traffic.regionId as RegionId);
    if (region !== undefined && intersect(region, range) !== undefined) found.push({ region, traffic });
  }
  if (line.isJson) {
    for (const { region: { start, end }, traffic } of found) {
      await print(json({ ...traffic, start: showBytes(start, line.keys), end: showBytes(end, line.keys) }));
    }
    return;
  }
  if (found.length === 0) {
    return console.error("(no region has much traffic; stores report it once a minute)");
  }
  const rows = found.map(({ region: { id, start, end }, traffic }) => [
    id,
    showBytes(start, line.keys),
    end.length === 0 ? "(end)" : showBytes(end, line.keys),
    `store ${traffic.storeId}`,
    `${kilobytes(traffic.readBytesPerSecond)} kB/s`,
    `${kilobytes(traffic.writtenBytesPerSecond)} kB/s`,
    `${Math.round(traffic.queriesPerSecond)}/s`,
  ]);
  await print(table(["region", "start", "end", "leader", "read", "written", "queries"], rows));
}

interface Traffic {
  readonly regionId: bigint;
  readonly storeId: bigint;
  readonly readBytesPerSecond: number;
  readonly writtenBytesPerSecond: number;
  readonly queriesPerSecond: number;
}

function mergeTraffic(read: readonly PdHotRegion[], written: readonly PdHotRegion[]): Traffic[] {
  const all = new Map<bigint, Traffic>();
  for (const [kind, regions] of [["read", read], ["written", written]] as const) {
    for (const { regionId, storeId, bytesPerSecond, queriesPerSecond } of regions) {
      const before = all.get(regionId);
      all.set(regionId, {
        regionId,
        storeId,
        readBytesPerSecond: kind === "read" ? bytesPerSecond : before?.readBytesPerSecond ?? 0,
        writtenBytesPerSecond: kind === "written" ? bytesPerSecond : 0,
        queriesPerSecond: queriesPerSecond + (before?.queriesPerSecond ?? 0),
      });
    }
  }
  const bytesOf = ({ readBytesPerSecond, writtenBytesPerSecond }: Traffic): number =>
    readBytesPerSecond + writtenBytesPerSecond;
  return [...all.values()].sort((a, b) => bytesOf(b) - bytesOf(a) || b.queriesPerSecond - a.queriesPerSecond);
}

function kilobytes(bytes: number): string {
  return (bytes / 1e3).toFixed(1);
}
