// SPDX-License-Identifier: Apache-2.0
// `tikv top`: live store activity.

import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { physicalMsOf, TikvError } from "../../mod.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import type { Pd, PdStore, PdStoreReport } from "../../src/pd/mod.ts";
import { formatDuration } from "../args/duration.ts";
import type { CommandLine } from "../args/options.ts";
import { formatInline } from "../formats/encoding.ts";
import { InterruptedError, withInterrupt } from "../terminal/interrupt.ts";
import { formatJson, formatTable, type Print } from "../terminal/output.ts";
import { formatMegabytes } from "../terminal/progress.ts";

/** Stores send heartbeats every 10 seconds, at different times. This interval shows each promptly. */
const REDRAW_MS = 2_000;
/** Three missed store heartbeats. */
const HEARTBEAT_TIMEOUT_MS = 35_000;

/** Redraws until Ctrl-C. Prints once with `--json`, or if stdout is not a terminal. */
export async function top(pd: Pd, args: CommandLine, print: Print): Promise<void> {
  if (process.stdout.isTTY !== true || args.isJson) {
    const sample = await sampleCluster(pd);
    return await print(args.isJson ? formatJson(sample) : renderFrame(sample, {}));
  }
  try {
    await withInterrupt(async (signal) => {
      for (;;) {
        try {
          // Some terminals report a size of 0.
          const { rows, columns } = process.stdout;
          const frame = renderFrame(await sampleCluster(pd), {
            rows: rows || undefined,
            columns: columns || undefined,
          });
          await print(
            `${CURSOR_HOME}${frame.replaceAll("\n", `${ERASE_TO_END_OF_LINE}\n`)}${ERASE_TO_END_OF_SCREEN}`,
          );
        } catch (error) {
          // Keep running through a PD outage, and show the error.
          if (!TikvError.is(error)) throw error;
          await print(
            `${CURSOR_HOME}${formatInline(utf8Encode(error.message), "text")}${ERASE_TO_END_OF_LINE}`,
          );
        }
        await sleep(REDRAW_MS, undefined, { signal }).catch(() => {});
        signal.throwIfAborted();
      }
    });
  } catch (error) {
    if (!(error instanceof InterruptedError)) throw error;
  }
}

/** One sample of the cluster state. The field names are part of the `--json` output. */
export interface ClusterSample {
  readonly clusterId: bigint;
  readonly time: Date;
  readonly pdLeader: string | undefined;
  readonly pdMembers: number;
  /** The age of the transaction safe point; undefined if GC has never run. */
  readonly historyMs: number | undefined;
  readonly stores: readonly (PdStore & { readonly silentMs: number | undefined })[];
}

async function sampleCluster(pd: Pd): Promise<ClusterSample> {
  const [members, listedStores, timestamp, { txnSafePoint }] = await Promise.all([
    pd.members(),
    pd.stores(),
    pd.timestamp(),
    pd.safePoints.state(),
  ]);
  const nowMs = physicalMsOf(timestamp);
  const stores = await Promise.all(listedStores.map(async (store) => await pd.store(store.id) ?? store));
  return {
    clusterId: pd.clusterId,
    time: new Date(nowMs),
    pdLeader: members.find(({ isLeader }) => isLeader)?.name,
    pdMembers: members.length,
    historyMs: txnSafePoint === 0n ? undefined : nowMs - physicalMsOf(txnSafePoint),
    stores: stores.map((store) => {
      const silentMs = store.report && nowMs - store.report.at.getTime();
      return {
        ...store,
        silentMs: silentMs !== undefined && silentMs > HEARTBEAT_TIMEOUT_MS ? silentMs : undefined,
      };
    }),
  };
}

/** Renders one screen, with the busiest stores first. */
export function renderFrame(
  { clusterId, time, pdLeader, pdMembers, historyMs, stores }: ClusterSample,
  { rows = Infinity, columns = Infinity }: {
    readonly rows?: number | undefined;
    readonly columns?: number | undefined;
  },
): string {
  const safePointLabel = historyMs === undefined ? "" : `   history of ${formatDuration(historyMs)}`;
  const header = `cluster ${clusterId}   ${time.toISOString()}   ` +
    `PD leader ${
      pdLeader === undefined ? "unknown" : escapeText(pdLeader)
    }, ${pdMembers} in all${safePointLabel}`;
  const sortedStores = [...stores].sort((a, b) => queryRateOf(b) - queryRateOf(a) || Number(a.id - b.id));
  const body = formatTable(
    ["store", "address", "state", "regions", "disk", "read", "written", "queries", "slowness"],
    sortedStores.map((store) => {
      // Hide the stale rates of a store that has stopped sending heartbeats.
      const storeStats = store.silentMs === undefined ? store.report : undefined;
      return [
        store.id,
        escapeText(store.address),
        formatState(store),
        store.report?.regions,
        formatDiskUsage(store.report),
        storeStats && `${formatMegabytes(perSecond(storeStats, storeStats.readBytes))}/s`,
        storeStats && `${formatMegabytes(perSecond(storeStats, storeStats.writtenBytes))}/s`,
        storeStats && `${Math.round(perSecond(storeStats, storeStats.queries))}/s`,
        storeStats?.slowScore,
      ];
    }),
  ).split("\n");
  const lines = [header, "", ...body];
  // Reserve the last line for the cursor.
  const maxLines = Math.max(5, rows - 1);
  if (lines.length > maxLines) {
    const hiddenCount = lines.splice(maxLines - 1).length;
    lines.push(`… ${hiddenCount} more stores`);
  }
  return lines.map((text) => text.slice(0, columns)).join("\n");
}

function formatState({ state, silentMs, report }: ClusterSample["stores"][number]): string {
  if (silentMs !== undefined) return `silent for ${formatDuration(silentMs)}`;
  if (state === "offline") return "moves its data away";
  return report?.isBusy === true ? "busy" : state;
}

function queryRateOf({ report, silentMs }: ClusterSample["stores"][number]): number {
  return report === undefined || silentMs !== undefined ? 0 : perSecond(report, report.queries);
}

function perSecond({ intervalMs }: PdStoreReport, count: number): number {
  return intervalMs === 0 ? 0 : count / intervalMs * 1_000;
}

function formatDiskUsage(report: PdStoreReport | undefined): string | undefined {
  if (report === undefined || report.capacityBytes === 0) return undefined;
  const { capacityBytes, availableBytes } = report;
  return `${Math.round(100 * (1 - availableBytes / capacityBytes))} % of ${
    Math.round(capacityBytes / 1e9)
  } GB`;
}

/** Escapes terminal control characters in names that come from the cluster. */
function escapeText(text: string): string {
  return formatInline(utf8Encode(text), "text");
}

const CURSOR_HOME = "\x1b[H";
const ERASE_TO_END_OF_LINE = "\x1b[K";
const ERASE_TO_END_OF_SCREEN = "\x1b[J";
