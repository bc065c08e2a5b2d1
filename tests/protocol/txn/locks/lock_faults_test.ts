// SPDX-License-Identifier: Apache-2.0
// Injects a fault at each request of a pessimistic transaction. A surviving client must commit and leave no
// lock; after a crash, others must get the keys in bounded time. A fault-free run of each path counts its
// requests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fault } from "../../../../src/playground/mod.ts";
import type { TransactionOptions, Transactions } from "../../../../src/txn/transactions.ts";
import type { Transaction } from "../../../../src/txn/mod.ts";
import {
  locksIn,
  type RecordingClient,
  startTxnFixture,
  type TxnFixture,
} from "../../../helpers/txn_fixture.ts";

const TEXT = new TextDecoder();
const KEYS = ["a", "b", "m", "z"];

const EVENTS = {
  "nothing": () => Promise.resolve(),
  "split": ({ cluster }) => cluster.split("b"),
  "leader-move": async ({ cluster }) => {
    await cluster.transferLeader("a");
    await cluster.transferLeader("z");
  },
  "lost-response": ({ cluster }, method) => {
    cluster.faults.add({ method, times: 1 }, fault.dropResponse());
    return Promise.resolve();
  },
  "lost-request": ({ cluster }, method) => {
    cluster.faults.add({ method, times: 1 }, fault.dropRequest());
    return Promise.resolve();
  },
  "cut-executed": ({ cluster }, method) => {
    cluster.faults.add({ method, times: 1 }, fault.resetConnection({ isExecuted: true }));
    return Promise.resolve();
  },
  "locks-lost": ({ cluster }) => {
    cluster.losePessimisticLocks("a");
    return Promise.resolve();
  },
} as const satisfies Record<string, (fixture: TxnFixture, method: string) => Promise<void>>;

type EventName = keyof typeof EVENTS;

/** Increments each key. `interfere` adds ten to "a" in another transaction, once. */
type Path = (txn: Transaction, interfere: () => Promise<void>) => Promise<void>;

const PATHS: Readonly<Record<string, { readonly run: Path; readonly options?: TransactionOptions }>> = {
  "single keys with fair locking": {
    run: async (txn, interfere) => {
      await interfere();
      for (const key of KEYS) txn.put(key, increment(await txn.getForUpdate(key)));
    },
  },
  "single keys without fair locking": {
    options: { fairLocking: false },
    run: async (txn, interfere) => {
      await interfere();
      for (const key of KEYS) txn.put(key, increment(await txn.getForUpdate(key)));
    },
  },
  "a batch of keys": {
    run: async (txn, interfere) => {
      await interfere();
      const lockedValues = await txn.batchGetForUpdate(KEYS);
      for (const key of KEYS) txn.put(key, increment(lockedValues.get(key)));
    },
  },
  "in a retried statement": {
    run: (txn, interfere) =>
      txn.statement(async () => {
        const values = await txn.batchGet(KEYS);
        await interfere();
        for (const key of KEYS) {
          await txn.lock([key]);
          txn.put(key, increment(values.get(key)));
        }
      }, { current: true }),
  },
  "the writes of a statement": {
    run: (txn, interfere) =>
      txn.statement(async () => {
        const values = await txn.batchGet(KEYS);
        await interfere();
        for (const key of KEYS) txn.put(key, increment(values.get(key)));
      }, { current: true }),
  },
};

interface FaultPoint {
  readonly path: (typeof PATHS)[string];
  readonly event: EventName;
  /** Zero-based index of the request that the event precedes. */
  readonly eventAt: number;
  /** The client crashes after this many requests. */
  readonly crashesAfter: number;
}

/** Runs one fault point and returns the number of requests sent. */
async function runFaultPoint({ path, event, eventAt, crashesAfter }: FaultPoint): Promise<number> {
  await using fixture = await startTxnFixture({ splitKeys: ["m"] });
  const { clock } = fixture;
  const other = await fixture.open({ timeoutMs: 60_000 });
  await clock.run(other.txns.run((txn) => {
    for (const key of KEYS) txn.put(key, "0");
  }));
  let isArmed = false;
  let requests = 0;
  const neverSettles = new Promise<never>(() => {});
  const writer = await fixture.open({
    interceptors: [async (call, next) => {
      if (!isArmed) return await next(call);
      const requestIndex = requests++;
      if (requestIndex >= crashesAfter) return await neverSettles;
      if (requestIndex === eventAt) await EVENTS[event](fixture, call.method);
      const response = await next(call);
      return requests > crashesAfter ? await neverSettles : response;
    }],
  });
  // Warms the connections and region cache, so that only the transaction's requests are counted.
  await clock.run(writer.txns.run(async (txn) => void await txn.batchGet(KEYS)));
  isArmed = true;
  let hasInterfered = false;
  const interfere = async (): Promise<void> => {
    if (hasInterfered) return;
    hasInterfered = true;
    await addTen(other.txns);
  };
  const options: TransactionOptions = { ...path.options, mode: "pessimistic", timeoutMs: 60_000 };
  const txnPromise = writer.txns.run((txn) => path.run(txn, interfere), options);
  txnPromise.catch(() => {});
  const outcome = await clock.run(Promise.race([
    txnPromise.then(() => "committed", (error) => error.kind as string),
    new Promise<string>((resolve) => clock.timer(90_000, () => resolve("open"))),
  ]));
  const values = await clock.run(readAll(other.txns), 60_000);
  const label = JSON.stringify({ event, eventAt, crashesAfter, end: outcome, values });
  if (!hasInterfered) await clock.run(addTen(other.txns));
  const after = ["11", "1", "1", "1"];
  const before = [hasInterfered ? "10" : "0", "0", "0", "0"];
  if (crashesAfter === Infinity) assert.equal(outcome, "committed", label);
  if (outcome === "committed") assert.deepEqual(values, after, label);
  else assert.ok([after, before].some((expected) => expected.join() === values.join()), label);
  // A new transaction must get the locks within their TTL.
  await clock.run(
    other.txns.run((txn) => txn.lock(KEYS), { mode: "pessimistic", timeoutMs: 60_000 }),
    60_000,
  );
  await clock.advance(30_000);
  if (crashesAfter === Infinity) {
    assert.deepEqual(await locksIn(fixture, other as RecordingClient, ["a", "b", "z"]), [], label);
  }
  return requests;
}

function increment(value: Uint8Array | undefined): string {
  return String(Number(TEXT.decode(value)) + 1);
}

async function addTen(txns: Transactions): Promise<void> {
  await txns.run(async (txn) => txn.put("a", String(Number(TEXT.decode(await txn.get("a"))) + 10)));
}

async function readAll(txns: Transactions): Promise<string[]> {
  return await txns.run(async (txn) => {
    const values = await txn.batchGet(KEYS);
    return KEYS.map((key) => TEXT.decode(values.get(key)));
  });
}

let pointCount = 0;

for (const [name, path] of Object.entries(PATHS)) {
  for (const event of Object.keys(EVENTS) as EventName[]) {
    test(`[TXN-116] [TXN-121] pessimistic locking is atomic with a fault at each request (${name}, ${event})`, async () => {
      const totalRequests = await runFaultPoint({ path, event, eventAt: 0, crashesAfter: Infinity });
      assert.ok(totalRequests > 0);
      for (let eventAt = 0; eventAt < (event === "nothing" ? 1 : totalRequests); eventAt++) {
        const requests = await runFaultPoint({ path, event, eventAt, crashesAfter: Infinity });
        pointCount++;
        // Without an event, the client crashes after every request; with an event, after every fourth.
        const step = event === "nothing" ? 1 : 4;
        for (let crashesAfter = eventAt % step; crashesAfter < requests; crashesAfter += step) {
          await runFaultPoint({ path, event, eventAt, crashesAfter });
          pointCount++;
        }
      }
    });
  }
}

test("more than 500 fault points were run", () => {
  console.log(`${pointCount} fault points were run`);
  assert.ok(pointCount > 500);
});
