// SPDX-License-Identifier: Apache-2.0
// Compares logs that cover the same time. A copy accumulates earlier versions of the tail, and a backup that
// continues an older copy logs some changes again; neither is another history.

import { open } from "node:fs/promises";
import { join } from "node:path";
import { equalBytes } from "../../src/bytes/compare.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { compareEntries } from "../transfer/compare.ts";
import { spillDirectory } from "../transfer/files.ts";
import { readEntries } from "./files.ts";
import type { Backup, LogFile } from "./manifest.ts";
import { isTail } from "./names.ts";
import { commitTsOf } from "./payloads.ts";
import { ChangeSorter } from "./restored_state.ts";
import { BackupFileError, CHECKSUM_BYTES } from "./segment.ts";
import type { TimestampWindow } from "./windows.ts";

/** Drops each tail that is the beginning of a sealed log or of another tail, without reading those whole. */
export async function withoutPrefixTails(directory: string, logs: readonly LogFile[]): Promise<LogFile[]> {
  const remaining = logs.filter(({ name }) => !isTail(name));
  const hostsByStart = Map.groupBy(remaining, ({ fromTs }) => fromTs);
  const isPrefix = async ({ name, bytes }: LogFile, hosts: readonly LogFile[]): Promise<boolean> => {
    for (const host of hosts) {
      // The checksum of a frame covers all preceding bytes of the file.
      const [a, b] = await Promise.all(
        [name, host.name].map((file) => readChecksum(join(directory, file), bytes)),
      );
      if (a !== undefined && b !== undefined && equalBytes(a, b)) return true;
    }
    return false;
  };
  const ids = new Set<string>();
  for (const tail of logs.filter(({ name }) => isTail(name)).sort((a, b) => b.bytes - a.bytes)) {
    const hosts = hostsByStart.get(tail.fromTs) ?? [];
    if (ids.has(tail.id) || await isPrefix(tail, hosts)) continue;
    remaining.push(tail);
    if (tail.id !== "") ids.add(tail.id);
    // An idle backup leaves many tails without changes at one start. They are cheaper to compare as branches.
    if (tail.entries > 0) hostsByStart.set(tail.fromTs, [...hosts, tail]);
  }
  return remaining;
}

/** Whether two sequences of logs both cover a window, intact and with the same changes. */
export async function haveSameChanges(
  backup: Backup,
  sides: readonly [readonly LogFile[], readonly LogFile[]],
  { fromTs, toTs }: TimestampWindow,
): Promise<boolean> {
  const reachOf = (logs: readonly LogFile[]): bigint =>
    logs.reduce((ts, log) => log.fromTs === ts ? log.toTs : ts, fromTs);
  if (sides.some((logs) => reachOf(logs) < toTs)) return false;
  if (fromTs === toTs || sides.flat().every(({ entries }) => entries === 0)) return true;
  const directory = spillDirectory() ?? backup.directory;
  // A change can appear twice, and the changes of a commit in any order.
  const sorters = [new ChangeSorter(directory), new ChangeSorter(directory)] as const;
  try {
    for (const side of [0, 1] as const) {
      for await (const page of readEntries(backup, sides[side], { untilTs: toTs })) {
        await sorters[side].add(
          page.filter(({ value }) => commitTsOf(value) > fromTs && commitTsOf(value) <= toTs)
            .map(({ key, value }) => ({ key: concatBytes(value.subarray(0, 8), key), value })),
        );
      }
    }
    return (await compareEntries(sorters[0].sorted(), sorters[1].sorted())).size === 0;
  } catch (error) {
    if (!(error instanceof BackupFileError)) throw error;
    return false;
  } finally {
    for (const sorter of sorters) sorter.close();
  }
}

/** Returns the checksum of the frame that ends at `offset`; undefined if the file is unreadable or shorter. */
async function readChecksum(path: string, offset: number): Promise<Uint8Array | undefined> {
  const handle = await open(path).catch(() => undefined);
  try {
    const checksum = new Uint8Array(CHECKSUM_BYTES);
    const result = await handle?.read(checksum, 0, CHECKSUM_BYTES, offset - CHECKSUM_BYTES);
    return result?.bytesRead === CHECKSUM_BYTES ? checksum : undefined;
  } finally {
    await handle?.close();
  }
}
