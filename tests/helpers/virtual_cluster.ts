// SPDX-License-Identifier: Apache-2.0

import { type Client, connect, type ConnectOptions } from "../../mod.ts";
import { ManualClock, Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";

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
  const open = async (own: ConnectOptions = {}): Promise<Client> => {
    const client = await clock.run(connect(cluster, own));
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
