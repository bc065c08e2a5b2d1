// SPDX-License-Identifier: Apache-2.0
// `tikv gc`: how far garbage collection is, and a run of it.

import { type Client, type GcKeep, type GcProgress, TikvError, type Timestamp } from "../mod.ts";
import type { PdGcBarrier } from "../src/pd/mod.ts";
import { UsageError } from "./arguments.ts";
import { durationOf, showDuration, showMoment } from "./duration.ts";
import { showInLine } from "./encoding.ts";
import { withInterrupt } from "./interrupt.ts";
import { type CommandLine, numberOf } from "./options.ts";
import { json, type Print, table } from "./output.ts";
import { Status } from "./progress.ts";
import { timestampOf } from "./store.ts";
import type { ClientWork } from "./work.ts";

/** Shows the safe points and what holds them; with `--keep` or `--ts` it collects. */
export function gc(line: CommandLine): ClientWork {
  const keepMs = durationOf(line, "keep");
  const ts = timestampOf(line);
  if (keepMs !== undefined && ts !== undefined) throw new UsageError("--keep does not go with --ts");
  const upTo = ts ?? (keepMs === undefined ? undefined : { keepMs });
  return async (client, print) => {
    await (upTo === undefined ? show(client, line, print) : collect(client, { line, upTo }, print));
    return 0;
  };
}

async function collect(
  client: Client,
  { line, upTo }: { readonly line: CommandLine; readonly upTo: Timestamp | GcKeep },
  print: Print,
): Promise<void> {
  const waitMs = numberOf(line, "wait-ms");
  const status = new Status();
  const done = await withInterrupt(
    async (signal) => {
      try {
        return await client.gc(upTo, {
          signal,
          ...(waitMs === undefined ? {} : { waitMs }),
          onProgress: (progress) => status.show(stepOf(progress)),
        });
      } finally {
        status.end();
      }
    },
    "nothing is removed before all locks are gone; the same command does what is left",
  );
  if (line.isJson) await print(json(done));
  else {
    const { safePoint, locks, regions, blocker } = done;
    await print(`collected up to ${safePoint} (${showMoment(safePoint)})`);
    await print(`${regions} regions searched, ${locks} locks of older transactions ended`);
    if (blocker !== undefined) await print(`it could not go further: ${blocker}`);
  }
}

function stepOf({ step, regions, locks }: GcProgress): string {
  if (step === "wait") return "waiting for clients to learn the safe point";
  return `resolving locks: ${regions} regions, ${locks} locks`;
}

async function show(client: Client, line: CommandLine, print: Print): Promise<void> {
  const state = await client.pd.gc.state();
  const globalBarriers = await globalBarriersOf(client);
  if (line.isJson) return await print(json({ ...state, globalBarriers }));
  const { txnSafePoint, gcSafePoint, barriers, expiredBarriers = [] } = state;
  await print(table(["safe point", "timestamp", "time"], [
    ["snapshots may begin from", txnSafePoint, showMoment(txnSafePoint)],
    ["old versions are removed up to", gcSafePoint, showMoment(gcSafePoint)],
  ]));
  const all = [
    ...barriers,
    ...expiredBarriers,
    ...globalBarriers.map((each) => ({ ...each, name: `${each.name} (global)` })),
  ];
  if (all.length === 0) return;
  const rows = all.map(({ name, ts, ttlMs }) => [
    showInLine(new TextEncoder().encode(name), "text"),
    ts,
    showMoment(ts),
    ttlMs === Infinity ? "until it is deleted" : ttlMs === 0 ? "expired" : showDuration(ttlMs),
  ]);
  await print(`\n${table(["held back by", "timestamp", "time", "for"], rows)}`);
}

async function globalBarriersOf({ pd }: Client): Promise<readonly PdGcBarrier[]> {
  try {
    const { barriers, expiredBarriers = [] } = await pd.gc.states();
    return [...barriers, ...expiredBarriers];
  } catch (error) {
    // PD before version 9 has none.
    if (TikvError.is(error) && error.kind === "unsupported") return [];
    throw error;
  }
}
