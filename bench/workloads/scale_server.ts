// SPDX-License-Identifier: Apache-2.0
// A playground on ports with many stores and regions, for `scale_bench.ts`.

import process from "node:process";
import { parseArgs } from "node:util";
import { Playground } from "../../src/playground/mod.ts";
import { regionKey } from "./scale_keys.ts";

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: { stores: { type: "string", default: "200" }, regions: { type: "string", default: "1000000" } },
});
const cluster = await Playground.start({
  stores: Number(options.stores),
  dataMode: "raw",
  // The first region starts at the empty key.
  splitKeys: Array.from({ length: Number(options.regions) - 1 }, (_, index) => regionKey(index + 1)),
  scatterRegions: true,
  ports: {},
});
const { user, system } = process.cpuUsage();
const cpuMs = Math.round((user + system) / 1_000);
const rssMib = Math.round(process.memoryUsage().rss / 2 ** 20);
console.log(`serving ${cluster.pdAddresses.join(",")} ${cpuMs} ${rssMib}`);
process.once("SIGTERM", () => void cluster.close());
