// SPDX-License-Identifier: Apache-2.0

import { type Client, connect, type ConnectOptions } from "../../mod.ts";
import { Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
import { ManualClock } from "../../src/testing/mod.ts";
// Preload modules that the client imports lazily: virtual time must not advance during an import.
import "../../src/changes/feed_streams.ts";
import "../../src/changes/reader.ts";

export interface VirtualTimeFixture {
  readonly cluster: Playground;
  readonly clock: ManualClock;
  readonly client: Client;
  /** Warnings from all clients. */
  readonly warnings: readonly string[];
  open(options?: ConnectOptions): Promise<Client>;
  sleep(ms: number): Promise<void>;
}

/** Runs a test on a transactional playground in virtual time, and closes its clients. */
export async function inVirtualTime(
  { startMs, ...options }: PlaygroundOptions & { readonly startMs?: number },
  body: (fixture: VirtualTimeFixture) => Promise<void>,
): Promise<void> {
  const clock = new ManualClock(startMs);
  await using cluster = await Playground.start({ stores: 3, dataMode: "txn", clock, seed: 1, ...options });
  const clients: Client[] = [];
  const warnings: string[] = [];
  const open = async (overrides: ConnectOptions = {}): Promise<Client> => {
    const client = await connect(cluster, {
      observe: (event) => void (event.type === "warning" && warnings.push(event.message)),
      ...overrides,
    });
    clients.push(client);
    return client;
  };
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => clock.timer(ms, resolve));
  const run = async (): Promise<void> => {
    try {
      await body({ cluster, clock, client: await open(), warnings, open, sleep });
    } finally {
      await Promise.all(clients.map((client) => client.close()));
    }
  };
  await clock.run(run(), 600_000);
}
