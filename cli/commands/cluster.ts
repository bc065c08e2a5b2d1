// SPDX-License-Identifier: Apache-2.0
// `tikv regions`, `stores` and `tso`. They use only PD, so they work while the stores are down.

import type { RegionId } from "../../mod.ts";
import { intersect, toRange } from "../../src/bytes/key_range.ts";
import type { Pd, PdHotRegion, PdRegion } from "../../src/pd/mod.ts";
import { logicalOf, physicalMsOf } from "../../src/types.ts";
import { type CommandLine, getNumberOption, parseRange } from "../args/options.ts";
import { formatBytes } from "../formats/encoding.ts";
import { formatJson, formatTable, plural, type Print } from "../terminal/output.ts";

const REGION_LIMIT = 100;

export async function regions(pd: Pd, args: CommandLine, print: Print): Promise<void> {
  if (args.values.top === true) return await hotRegions(pd, args, print);
  const limit = getNumberOption(args, "limit") ?? REGION_LIMIT;
  const results = [];
  for await (const region of pd.regions(parseRange(args) ?? {})) {
    results.push(region);
    if (results.length >= limit) break;
  }
  if (args.isJson) {
    for (const region of results) {
      await print(
        formatJson({
          ...region,
          start: formatBytes(region.start, args.keyEncoding),
          end: formatBytes(region.end, args.keyEncoding),
        }),
      );
    }
    return;
  }
  const rows = results.map((region) => [
    region.id,
    formatBytes(region.start, args.keyEncoding),
    region.end.length === 0 ? "(end)" : formatBytes(region.end, args.keyEncoding),
    `${region.confVer}.${region.version}`,
    region.leader === undefined ? "none" : `store ${region.leader.storeId}`,
    region.peers.map((peer) => `${peer.storeId}${peer.role === "voter" ? "" : `(${peer.role})`}`).join(" "),
  ]);
  await print(formatTable(["region", "start", "end", "epoch", "leader", "stores"], rows));
  if (results.length >= limit) console.error(`(stopped at ${plural(limit, "region")}: see --limit)`);
}

export async function stores(pd: Pd, args: CommandLine, print: Print): Promise<void> {
  const results = await pd.stores();
  if (args.isJson) {
    for (const store of results) {
      await print(formatJson({ ...store, labels: Object.fromEntries(store.labels) }));
    }
    return;
  }
  const rows = results.map((store) => [
    store.id,
    store.address,
    store.state,
    store.version,
    [...store.labels].map(([name, value]) => `${name}=${value}`).join(" "),
  ]);
  await print(formatTable(["store", "address", "state", "version", "labels"], rows));
}

export async function tso(pd: Pd, args: CommandLine, print: Print): Promise<void> {
  const startedAt = performance.now();
  const timestamp = await pd.timestamp();
  const ms = performance.now() - startedAt;
  const physicalMs = physicalMsOf(timestamp);
  const time = new Date(physicalMs).toISOString();
  const logical = logicalOf(timestamp);
  if (args.isJson) await print(formatJson({ timestamp, physicalMs, logical, time, roundTripMs: ms }));
  else await print(`${timestamp}  (${time}, logical ${logical}, ${ms.toFixed(1)} ms)`);
}

/** About one terminal screen of rows. */
const HOT_REGION_LIMIT = 20;

/** `tikv regions --top`: prints the hot regions, sorted by bytes per second. */
export async function hotRegions(pd: Pd, args: CommandLine, print: Print): Promise<void> {
  const limit = getNumberOption(args, "limit") ?? HOT_REGION_LIMIT;
  const range = toRange(parseRange(args) ?? {});
  const results: { readonly region: PdRegion; readonly traffic: Traffic }[] = [];
  for (const traffic of mergeTraffic(await pd.hotRegions("read"), await pd.hotRegions("write"))) {
    if (results.length >= limit) break;
    // The region may have been merged since the report, or belong to another keyspace.
    const region = await pd.regionById(traffic.regionId as RegionId);
    if (region !== undefined && intersect(region, range) !== undefined) results.push({ region, traffic });
  }
  if (args.isJson) {
    for (const { region: { start, end }, traffic } of results) {
      await print(
        formatJson({
          ...traffic,
          start: formatBytes(start, args.keyEncoding),
          end: formatBytes(end, args.keyEncoding),
        }),
      );
    }
    return;
  }
  if (results.length === 0) {
    return console.error("(no region has much traffic; stores report it once a minute)");
  }
  const rows = results.map(({ region: { id, start, end }, traffic }) => [
    id,
    formatBytes(start, args.keyEncoding),
    end.length === 0 ? "(end)" : formatBytes(end, args.keyEncoding),
    `store ${traffic.storeId}`,
    `${formatKilobytes(traffic.readBytesPerSecond)} kB/s`,
    `${formatKilobytes(traffic.writtenBytesPerSecond)} kB/s`,
    `${Math.round(traffic.queriesPerSecond)}/s`,
  ]);
  await print(formatTable(["region", "start", "end", "leader", "read", "written", "queries"], rows));
}

interface Traffic {
  readonly regionId: bigint;
  readonly storeId: bigint;
  readonly readBytesPerSecond: number;
  readonly writtenBytesPerSecond: number;
  readonly queriesPerSecond: number;
}

function mergeTraffic(
  readHotRegions: readonly PdHotRegion[],
  writeHotRegions: readonly PdHotRegion[],
): Traffic[] {
  const trafficByRegion = new Map<bigint, Traffic>();
  for (const [kind, regions] of [["read", readHotRegions], ["written", writeHotRegions]] as const) {
    for (const { regionId, storeId, bytesPerSecond, queriesPerSecond } of regions) {
      const previous = trafficByRegion.get(regionId);
      trafficByRegion.set(regionId, {
        regionId,
        storeId,
        readBytesPerSecond: kind === "read" ? bytesPerSecond : previous?.readBytesPerSecond ?? 0,
        writtenBytesPerSecond: kind === "written" ? bytesPerSecond : 0,
        queriesPerSecond: queriesPerSecond + (previous?.queriesPerSecond ?? 0),
      });
    }
  }
  const totalByteRate = ({ readBytesPerSecond, writtenBytesPerSecond }: Traffic): number =>
    readBytesPerSecond + writtenBytesPerSecond;
  return [...trafficByRegion.values()].sort((a, b) =>
    totalByteRate(b) - totalByteRate(a) || b.queriesPerSecond - a.queriesPerSecond
  );
}

function formatKilobytes(bytes: number): string {
  return (bytes / 1e3).toFixed(1);
}
