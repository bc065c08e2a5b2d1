// SPDX-License-Identifier: Apache-2.0
// `tikv split` and `tikv scatter`.

import type { Client, RangeInput, RegionId } from "../../mod.ts";
import { compareBytes } from "../../src/bytes/compare.ts";
import { UsageError } from "../args/arguments.ts";
import { type CommandLine, getNumberOption, parseRange } from "../args/options.ts";
import type { ClientCommand } from "../client/connect.ts";
import { checkDataMode } from "../client/data_mode.ts";
import { formatBytes, parseBytes } from "../formats/encoding.ts";
import { formatJson, plural, type Print } from "../terminal/output.ts";

/** The number of regions per ScatterRegion request. */
const SCATTER_BATCH_SIZE = 256;
const SPLIT_ATTEMPTS = 3;

/** Splits regions at the given keys, or divides a range by its data distribution. */
export function split(args: CommandLine): ClientCommand {
  const regions = getNumberOption(args, "regions");
  const megabytes = getNumberOption(args, "region-mb");
  const range = parseRange(args);
  if (regions === undefined && megabytes === undefined) {
    if (range !== undefined) throw new UsageError("split needs --regions N or --region-mb N for a range");
    if (args.operands.length === 0) throw new UsageError("split needs a KEY, or a range and --regions N");
    return (client, print) => splitAt(client, args, print);
  }
  if (args.operands.length > 0) {
    throw new UsageError("split takes KEYs or --regions and --region-mb, not both");
  }
  if (range === undefined) throw new UsageError("split needs a range: --prefix, or --start and --end");
  if (args.values.txn !== true) {
    throw new UsageError("split can divide only a transactional range: pass --txn, or name KEYs");
  }
  if (regions !== undefined && megabytes !== undefined) {
    throw new UsageError("--regions cannot be combined with --region-mb");
  }
  const splitTarget = regions === undefined ? { regionBytes: (megabytes ?? 0) * 1e6 } : { regions };
  return async (client, print) => {
    await checkDataMode(args, { action: "txn-write", range });
    const { boundaries } = await client.ranges.split(range, splitTarget, { scatter: false });
    await printBoundaries(args, boundaries, print);
    return 0;
  };
}

async function splitAt(client: Client, args: CommandLine, print: Print): Promise<0> {
  await checkDataMode(args, { action: args.values.txn === true ? "txn-write" : "raw-split" });
  const keys = args.operands.map((text) => parseBytes(text, args.keyEncoding));
  let pendingKeys: readonly Uint8Array[] = keys;
  for (let attempt = 0; attempt < SPLIT_ATTEMPTS && pendingKeys.length > 0; attempt++) {
    await client.pd.splitRegions(pendingKeys);
    const locatedRegions = await Promise.all(pendingKeys.map((key) => client.pd.region(key)));
    pendingKeys = pendingKeys.filter((key, i) =>
      compareBytes(locatedRegions[i]?.start ?? new Uint8Array(0), key) !== 0
    );
  }
  if (pendingKeys.length > 0) {
    const formattedKeys = pendingKeys.slice(0, 3).map((key) => formatBytes(key, args.keyEncoding)).join(", ");
    throw new Error(
      `PD has not split regions at ${pendingKeys.length} of ${
        plural(keys.length, "key")
      }, such as ${formattedKeys}: retry later`,
    );
  }
  await printBoundaries(args, keys, print);
  return 0;
}

async function printBoundaries(
  args: CommandLine,
  boundaries: readonly Uint8Array[],
  print: Print,
): Promise<void> {
  const formattedKeys = boundaries.map((key) => formatBytes(key, args.keyEncoding));
  if (args.isJson) await print(formatJson({ borders: formattedKeys }));
  else await print([`regions begin at ${plural(formattedKeys.length, "key")}:`, ...formattedKeys].join("\n"));
}

export function scatter(args: CommandLine): ClientCommand {
  const range = parseRange(args) ?? {};
  return async (client, print) => {
    const { regions, failed } = args.values.txn === true
      ? await client.ranges.scatter(range).then((result) => ({
        ...result,
        failed: result.failedRegionIds.length,
      }))
      : await scatterRaw(client, range);
    if (args.isJson) await print(formatJson({ regions, failed }));
    else await print(`${plural(regions - failed, "region is", "regions are")} spread over the stores`);
    if (failed === 0) return 0;
    console.error(
      `(PD could not move ${
        plural(failed, "region: does it", "regions: does each")
      } have all of its replicas? See tikv regions)`,
    );
    return 1;
  };
}

async function scatterRaw(
  client: Client,
  range: RangeInput,
): Promise<{ readonly regions: number; readonly failed: number }> {
  let ids: RegionId[] = [];
  let regions = 0;
  let failed = 0;
  const flush = async (): Promise<void> => {
    failed += (await client.pd.scatterRegions(ids)).failedRegionIds.length;
    regions += ids.length;
    ids = [];
  };
  for await (const { id } of client.pd.regions(range)) {
    if (ids.push(id as RegionId) >= SCATTER_BATCH_SIZE) await flush();
  }
  if (ids.length > 0) await flush();
  return { regions, failed };
}
