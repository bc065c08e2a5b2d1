// SPDX-License-Identifier: Apache-2.0
// Scenarios for two clients on one cluster. Each runs twice, with the roles swapped.

import assert from "node:assert/strict";
import { until } from "../helpers/until.ts";
import type { Pair } from "./pair.ts";
import { contentOf, type DriverScanOptions, type Entries, type TxnClientDriver } from "./txn_client.ts";

/** Split keys, relative to a scenario's prefix, that give it three regions. */
export const REGION_STARTS = ["m", "t"];

export interface ScenarioContext {
  readonly client1: TxnClientDriver;
  readonly client2: TxnClientDriver;
  readonly pair: Pair;
  /** Prepends the scenario's prefix. */
  key(name: string): string;
  /** The scenario's key range. */
  readonly range: Required<Pick<DriverScanOptions, "start" | "end">>;
}

export interface Scenario {
  readonly name: string;
  run(context: ScenarioContext): Promise<void>;
}

/** Commits the values and returns the commit timestamp. */
export async function write(
  client: TxnClientDriver,
  values: Readonly<Record<string, string>>,
): Promise<bigint> {
  const txn = await client.begin();
  for (const [key, value] of Object.entries(values)) await txn.put(key, value);
  return (await txn.commit()).commitTs;
}

/** Asserts that both clients read exactly these values. Keys are given without the prefix. */
export async function assertContent(
  { client1, client2, range, key }: ScenarioContext,
  values: Readonly<Record<string, string>>,
): Promise<void> {
  const expected: Entries = Object.entries(values).map(([name, value]) => [key(name), value] as const)
    .sort(([a], [b]) => a < b ? -1 : 1);
  for (const client of [client1, client2]) {
    assert.deepEqual(await contentOf(client, range), expected, `what ${client.name} reads`);
  }
}

/** Calls `start` and resolves once a store has received another request of this method. */
export async function whenCalled(
  { pair }: ScenarioContext,
  method: string,
  start: () => unknown,
): Promise<void> {
  const before = pair.cluster.calls.get(method);
  start();
  await until(() => pair.cluster.calls.get(method) > before, `a call of ${method}`);
}
