// SPDX-License-Identifier: Apache-2.0

import { type Client, connect, type ConnectOptions } from "../../mod.ts";
import { ManualClock, Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
// Preload modules that the client imports lazily: virtual time must not advance during an import.
import "../../src/changes/feed_streams.ts";
import "../../src/changes/reader.ts";

/** An emulated cluster and a client on a manual clock. Disposal closes the cluster and all its clients. */
export interface VirtualCluster extends AsyncDisposable {
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly client: Client;
  /** Connects another client. */
  open(options?: ConnectOptions): Promise<Client>;
  sleep(ms: number): Promise<void>;
}

/** Starts three stores by default. Adds no observer or interceptor, so that calls keep their fast paths. */
export async function startVirtualCluster(
  { clock = new ManualClock(), ...options }: PlaygroundOptions & { readonly clock?: ManualClock } = {},
  clientOptions: ConnectOptions = {},
): Promise<VirtualCluster> {
  const cluster = await Playground.start({ stores: 3, seed: 1, clock, ...options });
  const clients: Client[] = [];
  const open = async (overrides: ConnectOptions = {}): Promise<Client> => {
    const client = await clock.run(connect(cluster, overrides));
    clients.push(client);
    return client;
  };
  return {
    clock,
    cluster,
    client: await open(clientOptions),
    open,
    sleep: (ms) => new Promise((resolve) => clock.timer(ms, resolve)),
    async [Symbol.asyncDispose](): Promise<void> {
      await clock.run(Promise.all(clients.map((client) => client.close())));
      await clock.run(cluster.close());
    },
  };
}

/** Runs `body` on a new cluster, and advances the clock whenever `body` waits for a timer. */
export async function withVirtualCluster(
  body: (fixture: VirtualCluster) => Promise<unknown>,
  ...options: Parameters<typeof startVirtualCluster>
): Promise<void> {
  await using fixture = await startVirtualCluster(...options);
  await fixture.clock.run(body(fixture));
}

export interface AdapterFixture extends VirtualCluster {
  readonly warnings: string[];
  /** Counts the TSO and store requests that `work` sends. */
  countRpcs(work: () => Promise<unknown>): Promise<[timestamps: number, storeRequests: number]>;
}

/** Runs a test of an adapter or collection in virtual time, on one store. */
export async function withAdapterFixture(
  body: (fixture: AdapterFixture) => Promise<void>,
  options: ConnectOptions = {},
): Promise<void> {
  // Ahead of the real clock; otherwise `get()` would treat every entry as possibly expired.
  const clock = new ManualClock(Date.UTC(2200, 0));
  const warnings: string[] = [];
  let [timestamps, requests] = [0, 0];
  await using base = await startVirtualCluster({ clock, stores: 1, dataMode: "txn" }, {
    ...options,
    observe: (event) => {
      if (event.type === "warning") warnings.push(event.message);
      if (event.type === "timestamps") timestamps++;
      if (event.type === "rpc" && event.method.startsWith("Kv")) requests++;
    },
  });
  const countRpcs: AdapterFixture["countRpcs"] = async (work) => {
    [timestamps, requests] = [0, 0];
    await work();
    return [timestamps, requests];
  };
  await clock.run(body({ ...base, warnings, countRpcs }), 3_600_000);
}

// Preload modules that the client imports lazily: virtual time must not advance during an import.

export interface VirtualTimeFixture extends VirtualCluster {
  /** Warnings from all clients. */
  readonly warnings: readonly string[];
}

/** Like `withVirtualCluster()`, on a transactional cluster whose clients record their warnings. */
export async function inVirtualTime(
  { startMs, ...options }: PlaygroundOptions & { readonly startMs?: number },
  body: (fixture: VirtualTimeFixture) => Promise<void>,
): Promise<void> {
  const clock = new ManualClock(startMs);
  const warnings: string[] = [];
  const recordingOptions: ConnectOptions = {
    observe: (event) => void (event.type === "warning" && warnings.push(event.message)),
  };
  await using base = await startVirtualCluster({ dataMode: "txn", ...options, clock }, recordingOptions);
  const open = (overrides?: ConnectOptions) => base.open({ ...recordingOptions, ...overrides });
  await clock.run(body({ ...base, warnings, open }), 600_000);
}
