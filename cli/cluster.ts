// SPDX-License-Identifier: Apache-2.0
// `tikv regions`, `stores` and `tso`. They use only PD, so they work while the stores are down.

import { logicalOf, physicalMsOf } from "../src/types.ts";
import type { Pd } from "../src/pd/mod.ts";
import { type CommandLine, numberOf } from "./options.ts";
import { showBytes } from "./encoding.ts";
import { hotRegions } from "./hot_regions.ts";
import { json, type Print, table } from "./output.ts";
import { rangeOf } from "./range.ts";

const REGION_LIMIT = 100;

export async function regions(pd: Pd, line: CommandLine, print: Print): Promise<void> {
  if (line.values.top === true) return await hotRegions(pd, line, print);
  const limit = numberOf(line, "limit") ?? REGION_LIMIT;
  const found = [];
  for await (const region of pd.regions(rangeOf(line) ?? {})) {
    found.push(region);
    if (found.length >= limit) break;
  }
  if (line.isJson) {
    for (const region of found) {
      await print(
        json({ ...region, start: showBytes(region.start, line.keys), end: showBytes(region.end, line.keys) }),
      );
    }
    return;
  }
  const rows = found.map((region) => [
    region.id,
    showBytes(region.start, line.keys),
    region.end.length === 0 ? "(end)" : showBytes(region.end, line.keys),
    `${region.confVer}.${region.version}`,
    region.leader === undefined ? "none" : `store ${region.leader.storeId}`,
    region.peers.map((peer) => `${peer.storeId}${peer.role === "voter" ? "" : `(${peer.role})`}`).join(" "),
  ]);
  await print(table(["region", "start", "end", "epoch", "leader", "stores"], rows));
  if (found.length >= limit) console.error(`(stopped at ${limit} regions: see --limit)`);
}

export async function stores(pd: Pd, line: CommandLine, print: Print): Promise<void> {
  const found = await pd.stores();
  if (line.isJson) {
    for (const store of found) await print(json({ ...store, labels: Object.fromEntries(store.labels) }));
    return;
  }
  const rows = found.map((store) => [
    store.id,
    store.address,
    store.state,
    store.version,
    [...store.labels].map(([name, value]) => `${name}=${value}`).join(" "),
  ]);
  await print(table(["store", "address", "state", "version", "labels"], rows));
}

export async function tso(pd: Pd, line: CommandLine, print: Print): Promise<void> {
  const started = performance.now();
  const timestamp = await pd.timestamp();
  const ms = performance.now() - started;
  const physicalMs = physicalMsOf(timestamp);
  const time = new Date(physicalMs).toISOString();
  const logical = logicalOf(timestamp);
  if (line.isJson) await print(json({ timestamp, physicalMs, logical, time, roundTripMs: ms }));
  else await print(`${timestamp}  (${time}, logical ${logical}, ${ms.toFixed(1)} ms)`);
}
