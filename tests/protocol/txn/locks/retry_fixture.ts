// SPDX-License-Identifier: Apache-2.0
// Callers of `client.transaction()` on several clients, in virtual time with 2 ms per store request.

import { STORE_METHODS } from "../../../../bench/workloads/contention_run.ts";
import { CODECS, type Counters } from "../../../../bench/workloads/contention_workloads.ts";
import type { Client, ConnectOptions, TransactionOptions } from "../../../../mod.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { type ClientFixture, startClientFixture } from "../client_fixture.ts";

export async function start(options: ConnectOptions = {}): Promise<ClientFixture> {
  const fixture = await startClientFixture(options, { splitKeys: ["h"] });
  fixture.cluster.faults.add({ method: STORE_METHODS }, fault.delay(2));
  return fixture;
}

export function run<T>(
  client: Client,
  body: (txn: Counters) => Promise<T> | T,
  options?: TransactionOptions,
): Promise<T> {
  return client.transaction((txn) => body(txn.sub("", CODECS)), options);
}

export function times<T>(count: number, work: (index: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, index) => work(index)));
}

export async function openClients(fixture: ClientFixture, count: number): Promise<(index: number) => Client> {
  const clients = [fixture.client];
  while (clients.length < count) clients.push(await fixture.open());
  return (index) => clients[index % count] as Client;
}

/** Repeats `call` in several callers until `work` ends, and returns the latency of the slowest call. */
export async function slowestDuring(
  { clock, run, sleep }: ClientFixture,
  { callers, call }: { readonly callers: number; readonly call: (caller: number) => Promise<unknown> },
  work: () => Promise<unknown>,
): Promise<number> {
  let [isDone, slowestMs] = [false, 0];
  const load = times(callers, async (caller) => {
    while (!isDone) {
      const startedAt = clock.now();
      await call(caller);
      slowestMs = Math.max(slowestMs, clock.now() - startedAt);
    }
  });
  await run(Promise.all([load, sleep(100).then(work).finally(() => isDone = true)]));
  return slowestMs;
}
