// SPDX-License-Identifier: Apache-2.0
// `tikv gc`: shows the GC state, or runs GC.

import {
  type Client,
  type GcProgress,
  type GcResult,
  type GcRetention,
  TikvError,
  type Timestamp,
} from "../../mod.ts";
import { type GcSchedule, runGcSchedule } from "../../src/admin/gc/schedule.ts";
import { systemEnvironment } from "../../src/async/time/clock.ts";
import type { PdGcBarrier } from "../../src/pd/mod.ts";
import { UsageError } from "../args/arguments.ts";
import { formatDuration, formatTime, getDurationOption } from "../args/duration.ts";
import { type CommandLine, getNumberOption, getStringOption } from "../args/options.ts";
import type { ClientCommand } from "../client/connect.ts";
import { parseTsOption } from "../client/data_store.ts";
import type { OptionName } from "../commands.ts";
import { escapeUnprintable, formatInline } from "../formats/encoding.ts";
import { withInterrupt, withShutdown } from "../terminal/interrupt.ts";
import { warn } from "../terminal/log.ts";
import { formatJson, formatTable, plural, type Print } from "../terminal/output.ts";
import { StatusLine } from "../terminal/progress.ts";

/** Shows the safe points and barriers; with `--keep` or `--ts`, runs GC. */
export function gc(args: CommandLine): ClientCommand {
  const keepMs = getDurationOption(args, "keep");
  const ts = parseTsOption(args);
  if (keepMs !== undefined && ts !== undefined) throw new UsageError("--keep cannot be combined with --ts");
  const schedule = getStringOption(args, "every") === undefined
    ? undefined
    : parseGcSchedule(args, "keep", "every");
  if (schedule !== undefined) {
    return (client, print) =>
      withShutdown(async (signal) => {
        await runScheduledGc(client, { ...schedule, args, signal }, print);
        throw signal.reason;
      });
  }
  const target = ts ?? (keepMs === undefined ? undefined : { keepMs });
  return async (client, print) => {
    await (target === undefined ? printGcState(client, args, print) : runGc(client, { args, target }, print));
    return 0;
  };
}

export type CliGcSchedule = Pick<GcSchedule, "keepMs" | "everyMs" | "waitMs">;

export function parseGcSchedule(
  args: CommandLine,
  retentionOption: OptionName,
  intervalOption: OptionName,
): CliGcSchedule {
  const [keepMs, intervalMs = 600_000] = [
    getDurationOption(args, retentionOption),
    getDurationOption(args, intervalOption),
  ];
  if (keepMs === undefined) {
    throw new UsageError(`--${intervalOption} needs --${retentionOption}, the history to keep`);
  }
  if (intervalMs < 1_000 || intervalMs > 20 * 86_400_000) {
    throw new UsageError(`--${intervalOption} must be from 1s to 20d`);
  }
  return { keepMs, everyMs: intervalMs, waitMs: getNumberOption(args, "wait-ms") };
}

/** Runs GC periodically until the signal is aborted, and prints a line per run. */
export async function runScheduledGc(
  client: Client,
  { args, signal, ...schedule }: CliGcSchedule & { readonly args: CommandLine; readonly signal: AbortSignal },
  print: Print,
): Promise<void> {
  // The GC schedule's timers do not keep the process alive.
  const keepAlive = setInterval(() => {}, schedule.everyMs);
  try {
    await runGcSchedule(client, {
      ...schedule,
      signal,
      delayMs: 0,
      environment: systemEnvironment,
      onCollected: (result) => print(args.isJson ? formatJson(result) : formatResult(result).join("; ")),
      warn: (message, cause) => warn(cause instanceof Error ? `${message}: ${cause.message}` : message),
    });
  } finally {
    clearInterval(keepAlive);
  }
}

async function runGc(
  client: Client,
  { args, target }: { readonly args: CommandLine; readonly target: Timestamp | GcRetention },
  print: Print,
): Promise<void> {
  const waitMs = getNumberOption(args, "wait-ms");
  const status = new StatusLine();
  const result = await withInterrupt(
    async (signal) => {
      try {
        return await client.gc(target, {
          signal,
          ...(waitMs === undefined ? {} : { waitMs }),
          onProgress: (progress) => status.show(formatProgress(progress)),
        });
      } finally {
        status.end();
      }
    },
    "no data is removed until all locks are resolved; rerun the command to finish",
  );
  for (const text of args.isJson ? [formatJson(result)] : formatResult(result)) await print(text);
}

function formatResult({ safePoint, locks, regions, blocker }: GcResult): string[] {
  return [
    `collected up to ${safePoint} (${formatTime(safePoint)})`,
    `${plural(regions, "region")} searched, ${
      plural(locks, "lock of an older transaction", "locks of older transactions")
    } ended`,
    ...blocker === undefined ? [] : [`it could not go further: ${escapeUnprintable(blocker)}`],
  ];
}

function formatProgress({ step, regions, locks }: GcProgress): string {
  if (step === "wait") return "waiting for clients to learn the safe point";
  return `resolving locks: ${plural(regions, "region")}, ${plural(locks, "lock")}`;
}

async function printGcState(client: Client, args: CommandLine, print: Print): Promise<void> {
  const state = await client.pd.safePoints.state();
  const globalBarriers = await fetchGlobalBarriers(client);
  if (args.isJson) return await print(formatJson({ ...state, globalBarriers }));
  const { txnSafePoint, gcSafePoint, barriers, expiredBarriers = [] } = state;
  await print(formatTable(["safe point", "timestamp", "time"], [
    ["snapshots may begin from", txnSafePoint, formatTime(txnSafePoint)],
    ["old versions are removed up to", gcSafePoint, formatTime(gcSafePoint)],
  ]));
  const allBarriers = [
    ...barriers,
    ...expiredBarriers,
    ...globalBarriers.map((barrier) => ({ ...barrier, name: `${barrier.name} (global)` })),
  ];
  if (allBarriers.length === 0) return;
  const rows = allBarriers.map(({ name, ts, ttlMs }) => [
    formatInline(new TextEncoder().encode(name), "text"),
    ts,
    formatTime(ts),
    ttlMs === Infinity ? "until it is deleted" : ttlMs === 0 ? "expired" : formatDuration(ttlMs),
  ]);
  await print(`\n${formatTable(["held back by", "timestamp", "time", "for"], rows)}`);
}

/** Returns the global GC barriers, which apply to all keyspaces, including expired ones. */
export async function fetchGlobalBarriers({ pd }: Pick<Client, "pd">): Promise<readonly PdGcBarrier[]> {
  try {
    const { barriers, expiredBarriers = [] } = await pd.safePoints.states();
    return [...barriers, ...expiredBarriers];
  } catch (error) {
    // PD before v9 has no global GC barriers.
    if (TikvError.is(error) && error.kind === "unsupported") return [];
    throw error;
  }
}
