// SPDX-License-Identifier: Apache-2.0
// `raw.get()` has a fast path, and a general path for clients with an observer. Both must behave the same.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec, connect, TikvError } from "../../../mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";

type Scenario = (client: Client, cluster: Playground) => Promise<unknown>;

/** Returns the result or error of a scenario, with its attempts and virtual duration. */
async function runScenario(scenario: Scenario, options: object): Promise<Record<string, unknown>> {
  const clock = new ManualClock(0);
  const run = async () => {
    await using cluster = await Playground.start({ clock, seed: 1, stores: 3, dataMode: "raw" });
    const requests: unknown[] = [];
    await using client = await connect(cluster, {
      ...options,
      interceptors: [(call, next) => (requests.push([call.operation, call.attempt]), next(call))],
    });
    await client.raw.batchPut([["a", "1"], ["empty", ""]]);
    const outcome = await scenario(client, cluster).then((value) => ({ value }), (error) => ({
      error: TikvError.is(error) ? error.kind : error.name,
      message: error.message,
      context: error.context,
    }));
    return { ...outcome, requests, endedAt: clock.now() };
  };
  return await clock.run(run(), 600_000);
}

const ONE = Uint8Array.of(0x31);
const getWithFault = (effect: ReturnType<typeof fault.delay>, times = 1): Scenario => (client, cluster) => {
  cluster.faults.add({ method: "RawGet", times }, effect);
  return client.raw.get("a");
};

const SCENARIOS: Record<string, [expected: object, Scenario]> = {
  "a value": [{ value: ONE }, (client) => client.raw.get("a")],
  "a missing key": [{ value: undefined }, (client) => client.raw.get("b")],
  "an empty value": [{ value: new Uint8Array(0) }, (client) => client.raw.get("empty")],
  "a codec": [{ value: 1 }, (client) => client.raw.sub("a", { value: codec.json() }).get("")],
  "a codec error": [{ error: "codec" }, (client) => client.raw.sub("", { value: codec.json() }).get("empty")],
  "a reused key": [{ value: ONE }, (client, cluster) => {
    cluster.faults.add({ method: "RawGet", times: 1 }, fault.regionNotFound());
    const key = Uint8Array.of(0x61);
    const value = client.raw.get(key);
    key.fill(0);
    return value;
  }],
  "a new leader": [{ value: ONE }, getWithFault(fault.notLeader())],
  "a stale epoch": [{ value: ONE }, getWithFault(fault.epochNotMatch())],
  "a cut stream": [{ value: ONE }, getWithFault(fault.resetConnection())],
  "a lost response": [{ value: ONE }, getWithFault(fault.dropResponse())],
  "a server error": [{ error: "server" }, getWithFault(fault.requestError("broken"))],
  "a timeout": [{ error: "timeout" }, getWithFault(fault.dropRequest(), 1_000)],
  "an invalid key": [{ error: "TypeError" }, (client) => client.raw.get(5 as never)],
  "a key that is too large": [{ error: "too-large" }, (client) => client.raw.get("k".repeat(100_000))],
  "an unknown option": [{ error: "TypeError" }, (client) => client.raw.get("a", { ttl: 1 } as never)],
  "an abort": [{ error: "AbortError" }, (client, cluster) => {
    cluster.faults.add({ method: "RawGet" }, fault.dropRequest());
    const stop = new AbortController();
    const value = client.raw.with({ signal: stop.signal }).get("a");
    stop.abort();
    return value;
  }],
  "close() during the call": [{ value: ONE }, async (client, cluster) => {
    const [value] = await Promise.all([getWithFault(fault.delay(50))(client, cluster), client.close()]);
    return value;
  }],
  "a closed client": [{ error: "closed" }, (client) => client.close().then(() => client.raw.get("a"))],
};

for (const [name, [expected, scenario]] of Object.entries(SCENARIOS)) {
  test(`the fast and general paths of raw.get() behave the same for ${name}`, async () => {
    const fastPathOutcome = await runScenario(scenario, {});
    assert.deepEqual(fastPathOutcome, { ...fastPathOutcome, ...expected });
    assert.deepEqual(fastPathOutcome, await runScenario(scenario, { observe: () => {} }));
  });
}
