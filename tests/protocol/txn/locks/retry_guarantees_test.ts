// SPDX-License-Identifier: Apache-2.0
// What a retry of `client.transaction()` guarantees, and what one caller can cost the others, in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { rateOf, runVirtual } from "../../../../bench/workloads/contention_run.ts";
import {
  type Counters,
  type Pick,
  PLANS,
  VARIANTS,
} from "../../../../bench/workloads/contention_workloads.ts";
import { Rpc, type TransactionOptions } from "../../../../mod.ts";
import { utf8Decode } from "../../../../src/bytes/utf8.ts";
import type { PessimisticLockBody } from "../../../../src/rpc/commands/bodies.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { SeededRandom } from "../../../../src/testing/mod.ts";
import { MAX_BATCH_MS } from "../../../../src/txn/contention/pre_locks.ts";
import { openClients, run, slowestDuring, start, times } from "./retry_fixture.ts";

for (const clients of [1, 4, 16]) {
  test(`16 callers on ${clients} clients that check a stock and then update it sell exactly the stock`, async () => {
    await using fixture = await start();
    const clientOf = await openClients(fixture, clients);
    await fixture.run(run(fixture.client, (txn) => {
      for (let bin = 10; bin < 30; bin++) txn.put(`bin/${bin}`, 2n);
    }));
    const sell = async (txn: Counters): Promise<boolean> => {
      assert.equal(txn.mode, "optimistic");
      for await (const { key, value } of txn.scan({ prefix: "bin/" })) {
        if (value > 0n) return await txn.update(key, (count = 0n) => count - 1n) !== undefined;
      }
      return false;
    };
    let sold = 0;
    await fixture.run(times(16, async (caller) => {
      while (await run(clientOf(caller), sell)) sold++;
    }));
    assert.equal(sold, 40);
  });
}

for (
  const [name, options, connectOptions] of [
    ["maxAttempts: 3", { maxAttempts: 3 }, {}],
    ['mode: "optimistic"', { mode: "optimistic" }, {}],
    ["pessimisticAfter: 10", { pessimisticAfter: 10 }, {}],
    ["pipelined", { pipelined: true }, {}],
    ["localLatches", {}, { localLatches: 2_048 }],
  ] as const
) {
  test(`retries queue with ${name}, so that 64 callers on one key all commit`, async () => {
    await using fixture = await start(connectOptions);
    await fixture.run(times(64, async () => {
      for (let call = 0; call < 3; call++) await run(fixture.client, (txn) => txn.increment("hot"), options);
    }));
    assert.equal(await fixture.run(run(fixture.client, (txn) => txn.get("hot"))), 192n);
  });
}

for (const [rows, clients] of [[40, 1], [40, 2], [300, 1], [300, 2], [5_000, 2]] as const) {
  test(`a callback that scans and rewrites ${rows} busy rows commits, with ${clients} clients`, async () => {
    await using fixture = await start();
    const clientOf = await openClients(fixture, clients);
    const random = new SeededRandom(rows);
    await fixture.run(run(fixture.client, (txn) => {
      for (let row = 0; row < rows; row++) txn.put(`row/${row}`, 0n);
    }));
    let [increments, attempts] = [0n, 0];
    const call = async (): Promise<void> => {
      const key = `row/${random.int(rows)}`;
      await run(fixture.client, (txn) => txn.increment(key));
      increments++;
      await fixture.sleep(10);
    };
    await slowestDuring(fixture, { callers: 8, call }, () =>
      run(clientOf(1), async (txn) => {
        attempts++;
        await txn.increment("period");
        for await (const { key, value } of txn.scan({ prefix: "row/" })) txn.put(key, value + 1n);
      }));
    const values = await fixture.run(run(fixture.client, (txn) => txn.scan({ prefix: "row/" }).toArray()));
    assert.equal(values.reduce((sum, { value }) => sum + value, 0n), BigInt(rows) + increments);
    assert.ok(attempts <= 4, `${attempts} attempts`);
  });
}

for (
  const [name, held, timeoutMs, orders] of [
    ["after the counter", "item/held", undefined, 1],
    ["before the counter", "a/held", undefined, 1],
    ["that many orders need", "item/held", undefined, 40],
    ["that many orders with a short timeout need", "item/held", 1_000, 40],
  ] as const
) {
  test(`a locked row ${name} does not stall the other orders`, async () => {
    await using fixture = await start();
    const clientOf = await openClients(fixture, 4);
    const order = (caller: number, item: string, options?: TransactionOptions) =>
      run(
        clientOf(caller),
        async (txn) => [await txn.increment("count"), await txn.increment(item)],
        options,
      );
    const call = (caller: number) => order(caller, `item/${caller}`).then(() => fixture.sleep(100));
    const slowestMs = await slowestDuring(fixture, { callers: 8, call }, async () => {
      const holder = await fixture.client.begin({ mode: "pessimistic" });
      await holder.lock([held]);
      const blocked = times(orders, async (index) => {
        await fixture.sleep(100 * index);
        return await order(0, held, { timeoutMs }).then(() => "committed", (error) => error.kind);
      });
      await fixture.sleep(6_000);
      await holder.rollback();
      assert.deepEqual([...new Set(await blocked)], [timeoutMs === undefined ? "committed" : "timeout"]);
    });
    assert.ok(slowestMs - 100 < 500, `${slowestMs} ms`);
  });
}

test("a pessimistic retry does not keep its pre-locks while its callback waits for a locked row", async () => {
  await using fixture = await start();
  const clientOf = await openClients(fixture, 2);
  const call = (caller: number) =>
    run(clientOf(caller), (txn) => txn.increment("count")).then(() => fixture.sleep(100));
  const slowestMs = await slowestDuring(fixture, { callers: 4, call }, async () => {
    const holder = await fixture.client.begin({ mode: "pessimistic" });
    await holder.lock(["item"]);
    let attempts = 0;
    const order = run(fixture.client, async (txn) => {
      txn.put("count", (await txn.get("count") ?? 0n) + 1n);
      await (++attempts === 1 ? call(1) : txn.increment("item"));
    }, { mode: "pessimistic" });
    await fixture.sleep(6_000);
    await holder.rollback();
    await order;
  });
  assert.ok(slowestMs < 1_500, `${slowestMs} ms`);
});

test("a silent store does not block the pre-locked keys of another store until the timeout", async () => {
  await using fixture = await start();
  const clientOf = await openClients(fixture, 2);
  const call = (caller: number) =>
    run(clientOf(caller), (txn) => txn.increment("count")).then(() => fixture.sleep(50));
  const slowestMs = await slowestDuring(fixture, { callers: 4, call }, async () => {
    let attempts = 0;
    await run(fixture.client, async (txn) => {
      await txn.increment("count");
      await txn.increment("z");
      if (++attempts > 1) return;
      await run(clientOf(1), (other) => other.increment("count"));
      fixture.cluster.faults.add({ method: "KvPessimisticLock", key: "z" }, fault.delay(60_000));
    }).catch((error) => assert.equal(error.kind, "timeout"));
  });
  assert.ok(slowestMs < 6_000, `${slowestMs} ms`);
});

for (const hasRival of [false, true]) {
  const name = hasRival ? "does not overwrite a later commit" : "commits over its own lock";
  test(`a retry whose pre-lock timed out ${name}`, async () => {
    await using fixture = await start();
    const clientOf = await openClients(fixture, 2);
    const { faults } = fixture.cluster;
    const incrementElsewhere = () => run(clientOf(1), (other) => other.increment("count"));
    let attempts = 0;
    await fixture.run(run(fixture.client, async (txn) => {
      await txn.increment("count");
      if (++attempts === 1) {
        await incrementElsewhere();
        faults.add({ method: "KvPessimisticLock" }, fault.dropReply());
        faults.add({ method: "KVPessimisticRollback" }, fault.dropRequest());
      } else if (attempts === 2) {
        faults.clear();
        if (hasRival) await incrementElsewhere();
      }
    }));
    assert.equal(await fixture.run(run(fixture.client, (txn) => txn.get("count"))), hasRival ? 3n : 2n);
  });
}

// The late request locks the key above the other commit, so the commit's own lock request finds no conflict.
// Only the prewrite's `for_update_ts_constraints` does.
test("a pre-lock that is granted after its timeout does not hide a later commit", async () => {
  await using fixture = await start();
  const other = await fixture.open();
  const { faults } = fixture.cluster;
  let attempts = 0;
  await fixture.run(run(fixture.client, async (txn) => {
    await txn.increment("count");
    if (++attempts > 2) return;
    faults.clear();
    await run(other, (rival) => rival.increment("count"));
    if (attempts === 1) return void faults.add({ method: "KvPessimisticLock" }, fault.dropRequest());
    const dropped = fixture.calls.find(({ method }) => method === "KvPessimisticLock")?.request;
    await other.plan(Rpc.kvPessimisticLock, dropped as object).toRegionsOf({ prefix: "count" }, () => ({}))
      .run();
    assert.equal((await other.keyHistory("count")).lock?.startTs, txn.startTs);
  }));
  assert.equal(await fixture.run(run(fixture.client, (txn) => txn.get("count"))), 3n);
});

for (
  const [name, effect] of [["has no leader", fault.notLeader()], ["is busy", fault.serverIsBusy()]] as const
) {
  test(`a retry does not fail before its timeout if the region of its pre-locks ${name}`, async () => {
    await using fixture = await start();
    const clientOf = await openClients(fixture, 2);
    let rule: { readonly hits: number } | undefined;
    await fixture.run(run(fixture.client, async (txn) => {
      await txn.increment("count");
      if (rule !== undefined) return;
      await run(clientOf(1), (other) => other.increment("count"));
      rule = fixture.cluster.faults.add({ method: ["KvPessimisticLock", "KvPrewrite"] }, effect);
      // The outage outlasts the timeout of the pre-locks.
      fixture.clock.timer(2 * MAX_BATCH_MS, () => fixture.cluster.faults.clear());
    }));
    assert.ok(rule !== undefined && rule.hits > 0);
    assert.equal(await fixture.run(run(fixture.client, (txn) => txn.get("count"))), 2n);
  });
}

for (const clients of [1, 2]) {
  test(`a transaction inside a callback does not deadlock with a call that needs both keys (${clients} clients)`, async () => {
    await using fixture = await start();
    const clientOf = await openClients(fixture, clients);
    const startedAt = fixture.clock.now();
    await fixture.run(times(8, async (caller) => {
      const client = clientOf(caller);
      for (let call = 0; call < 10; call++) {
        await run(client, async (txn) => {
          await txn.increment("stock");
          if ((caller + call) % 8 === 0) await txn.increment("id");
          else await run(client, (inner) => inner.increment("id"));
        });
      }
    }));
    assert.ok(fixture.clock.now() - startedAt < 4_000, `${fixture.clock.now() - startedAt} ms`);
    assert.equal(await fixture.run(run(fixture.client, (txn) => txn.get("stock"))), 80n);
  });
}

test("a transaction of another client inside a callback does not wait for a lease", async () => {
  await using fixture = await start();
  const clientOf = await openClients(fixture, 2);
  let slowestMs = 0;
  await fixture.run(times(8, async (caller) => {
    for (let call = 0; call < 4; call++) {
      const startedAt = fixture.clock.now();
      await run(clientOf(caller), async (txn) => {
        await txn.increment("stock");
        if ((caller + call) % 8 === 0) await txn.increment("id");
        else await run(clientOf(caller + 1), (inner) => inner.increment("id"));
      });
      slowestMs = Math.max(slowestMs, fixture.clock.now() - startedAt);
    }
  }));
  assert.ok(slowestMs < 1_000, `${slowestMs} ms`);
});

test("the lease grows for a callback that starts a transaction and is slower than at first", async () => {
  await using fixture = await start();
  const clientOf = await openClients(fixture, 2);
  const call = () =>
    run(clientOf(1), (txn) => txn.increment("hot"), { mode: "pessimistic" }).then(() => fixture.sleep(100));
  let attempts = 0;
  await slowestDuring(fixture, { callers: 1, call }, () =>
    run(fixture.client, async (txn) => {
      await txn.increment("hot");
      await run(fixture.client, (inner) => inner.increment("id"));
      await fixture.sleep(++attempts === 1 ? 200 : 2_000);
    }));
  assert.equal(attempts, 3);
});

test("a transaction inside a callback does not wait for the lease of the keys that both need", async () => {
  await using fixture = await start();
  const startedAt = fixture.clock.now();
  let attempts = 0;
  await fixture.run(run(fixture.client, async (txn) => {
    await txn.increment("hot");
    if (++attempts < 5) await run(fixture.client, (inner) => inner.increment("hot"));
  }));
  assert.deepEqual([attempts, fixture.clock.now() - startedAt < 1_000], [5, true]);
});

for (const mode of ["optimistic", "pessimistic"] as const) {
  for (const method of ["KvPessimisticLock", "KvPrewrite"]) {
    test(`a client that crashes at a retry's ${method} blocks a hot key for about 3 s (${mode})`, async () => {
      await using fixture = await start();
      let [isRetry, isCrashed] = [false, false];
      const never = new Promise<never>(() => {});
      const victim = await fixture.open({
        observe: (event) => void (isRetry ||= event.type === "retry" && event.operation === "transaction"),
        interceptors: [async (call, next) => {
          if (isCrashed) await never;
          const { mutations = [] } = call.request as Partial<PessimisticLockBody>;
          isCrashed = isRetry && call.method === method &&
            mutations.some(({ key }) => utf8Decode(key) === "hot");
          // The lock request is delivered, and the prewrite is not.
          if (isCrashed && method === "KvPessimisticLock") await next(call);
          return await (isCrashed ? never : next(call));
        }],
      });
      const call = () => run(fixture.client, (txn) => txn.increment("hot")).then(() => fixture.sleep(50));
      const slowestMs = await slowestDuring(fixture, { callers: 4, call }, async () => {
        run(victim, async (txn) => {
          txn.put("hot", (await txn.get("hot") ?? 0n) + 1n);
          if (!isRetry) await call();
        }, { mode }).catch(() => {});
        await fixture.sleep(6_000);
      });
      assert.ok(isCrashed);
      assert.ok(slowestMs > 2_000 && slowestMs < 3_200, `${slowestMs} ms`);
    });
  }
}

test("a lock wait ends when the blocking lock expires, not after a whole wait in TiKV", async () => {
  await using fixture = await start();
  const victim = await fixture.open({
    interceptors: [(call, next) => call.method === "KvTxnHeartBeat" ? new Promise(() => {}) : next(call)],
  });
  const options = { mode: "pessimistic", timeoutMs: 60_000 } as const;
  const startedAt = fixture.clock.now();
  await fixture.run(victim.begin(options).then((txn) => txn.lock(["hot"])));
  await fixture.run(fixture.sleep(15_700));
  await fixture.run(run(fixture.client, (txn) => txn.increment("hot"), options));
  const elapsedMs = fixture.clock.now() - startedAt;
  assert.ok(elapsedMs >= 18_000 && elapsedMs < 18_200, `${elapsedMs} ms`);
});

for (const commit of ["1pc", "async", "2pc"] as const) {
  test(`an abort at any time frees the keys at once (${commit})`, async () => {
    await using fixture = await start();
    const clientOf = await openClients(fixture, 2);
    const keys = commit === "1pc" ? ["a", "b"] : ["a", "z"];
    const body = async (txn: Counters): Promise<void> => {
      for (const key of keys) await txn.increment(key);
    };
    const call = (caller: number) => run(clientOf(caller), body, { commit }).then(() => fixture.sleep(20));
    const outcomes = new Set<string>();
    const slowestMs = await slowestDuring(fixture, { callers: 2, call }, async () => {
      for (let afterMs = 0.5; afterMs < 40; afterMs += 0.5) {
        const controller = new AbortController();
        void fixture.sleep(afterMs).then(() => controller.abort(new RangeError("cancelled")));
        const options = afterMs % 1 === 0 ? { signal: controller.signal } : { timeoutMs: afterMs };
        const outcome = run(fixture.client, body, { ...options, commit });
        outcomes.add(await outcome.then(() => "committed", (error) => error.kind ?? error.name));
        await fixture.sleep(17);
      }
    });
    assert.deepEqual([...outcomes].sort(), ["RangeError", "committed", "timeout", "undetermined"]);
    assert.ok(slowestMs < 400, `${slowestMs} ms`);
    const [first, second] = await fixture.run(
      run(fixture.client, (txn) => Promise.all(keys.map((key) => txn.get(key)))),
    );
    assert.equal(first, second);
  });
}

test("close() right after an abort during async commit frees the keys", async () => {
  await using fixture = await start();
  const controller = new AbortController();
  const client = await fixture.open({
    interceptors: [(call, next) => {
      if (call.method === "KvPrewrite") void fixture.sleep(1).then(() => controller.abort());
      return next(call);
    }],
  });
  const call = run(client, (txn) => ["a", "z"].forEach((key) => txn.put(key, 1n)), {
    signal: controller.signal,
  });
  await assert.rejects(fixture.run(call), { kind: "undetermined" });
  await fixture.run(client.close().then(() => fixture.sleep(10)));
  assert.deepEqual(await fixture.lockedKeys(), []);
});

for (const name of ["counter", "transfer", "zipfian"] as const) {
  for (const [clients, callers] of [[8, 64], [32, 32]] as const) {
    test(`${name}: ${clients} clients with ${callers} callers reach 90% of hand-ordered locking`, async () => {
      const load = { callers, clients, calls: name === "zipfian" ? 640 : 320, regions: 2, seed: 1 } as const;
      const measure = (variant: keyof typeof VARIANTS) =>
        runVirtual((pick: Pick) => VARIANTS[variant](PLANS[name](pick)), load);
      const [result, ordered] = [await measure("default"), await measure("hand-ordered")];
      assert.equal(result.failures, 0);
      assert.ok(rateOf(result) >= 0.9 * rateOf(ordered), `${rateOf(result)} against ${rateOf(ordered)}`);
    });
  }
}
