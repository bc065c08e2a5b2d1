// SPDX-License-Identifier: Apache-2.0
// Fixtures for transaction tests: a playground on a manual clock, and clients with their internal layers
// exposed.

import { assemble, type ClientLayers } from "../../src/client/layers.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { sendToKey } from "../../src/plan/dispatch.ts";
import { Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
import type { ClientOptions } from "../../src/config/client_options.ts";
import { COMMANDS } from "../../src/rpc/commands/table.ts";
import { resolveSettings } from "../../src/config/settings.ts";
import { ManualClock } from "../../src/testing/mod.ts";
import { Transactions } from "../../src/txn/transactions.ts";

export interface TxnFixture extends AsyncDisposable {
  readonly cluster: Playground;
  readonly clock: ManualClock;
  open(options?: ClientOptions): Promise<{ parts: ClientLayers; txns: Transactions }>;
}

export async function startTxnFixture(options: PlaygroundOptions = {}): Promise<TxnFixture> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ stores: 3, dataMode: "txn", clock, seed: 1, ...options });
  const opened: ClientLayers[] = [];
  return {
    cluster,
    clock,
    async open(clientOptions = {}): Promise<{ parts: ClientLayers; txns: Transactions }> {
      const { pd, transport, environment } = cluster.connectOptions();
      const settings = resolveSettings({ environment, ...clientOptions });
      const deadline = Deadline.after(clock, 10_000);
      const parts = await clock.run(assemble({ endpoints: pd, settings, transport }, deadline));
      opened.push(parts);
      return { parts, txns: new Transactions(parts.txn(), {}) };
    },
    async [Symbol.asyncDispose](): Promise<void> {
      for (const parts of opened) await clock.run(parts.close());
      await cluster.close();
    },
  };
}

/** Returns all locked keys in key order. */
export async function lockedKeys(
  { clock }: Pick<TxnFixture, "clock">,
  parts: ClientLayers,
  maxVersion: bigint = 0xffff_ffff_ffff_ffffn,
): Promise<string[]> {
  const { session } = parts.txn();
  const { routing, settings } = session;
  const { environment, observe: observer } = settings;
  const deadline = Deadline.after(clock, 60_000);
  const operation = new Operation("test", { deadline, environment, observer });
  const keys: string[] = [];
  let start: Uint8Array = new Uint8Array(0);
  do {
    const region = await clock.run(routing.regions.locate(start, operation));
    const request = routing.sender.request(COMMANDS.KvScanLock, {
      maxVersion,
      startKey: region.start,
      endKey: region.end,
      limit: 1_000,
    });
    const reply = await clock.run(sendToKey(routing, region.start, { request, operation }));
    keys.push(...reply.locks.map(({ key }) => utf8Decode(key)));
    start = region.end;
  } while (start.length > 0);
  return keys;
}
