// SPDX-License-Identifier: Apache-2.0
// Scenarios that only this client initiates, with client-go as the other party.

import assert from "node:assert/strict";
import { UndeterminedError } from "../../mod.ts";
import { fault } from "../../src/playground/mod.ts";
import { until } from "../helpers/until.ts";
import { assertContent, type Scenario, write } from "./scenario.ts";
import { contentOf, errorKindOf } from "./txn_client.ts";

const TEXT = new TextDecoder();

export const OUR_SCENARIOS: readonly Scenario[] = [
  {
    name: "commit is undetermined if the store reports an undetermined result for the primary",
    run: async (context) => {
      const { client1, pair, key } = context;
      for (const [commit, method] of [["2pc", "KvCommit"], ["1pc", "KvPrewrite"]] as const) {
        const txn = await client1.begin({ commit });
        await txn.put(key("a"), "new");
        using _rule = pair.cluster.faults.add({ method, key: key("a") }, fault.undeterminedResult());
        assert.equal(await errorKindOf(txn.commit()), "undetermined");
      }
    },
  },
  {
    name: "a current-read statement is retried within its transaction after a write conflict",
    run: async (context) => {
      const { pair: { ours, go }, key } = context;
      await write(go, { [key("a")]: "1", [key("m")]: "1" });
      const txn = (await ours.begin({ mode: "pessimistic" })).inner;
      await txn.lock([key("t")]);
      let runs = 0;
      await txn.statement(async () => {
        const value = Number(TEXT.decode(await txn.get(key("a"))));
        // On the first run, write between the statement's read and its final lock.
        if (++runs === 1) await write(go, { [key("a")]: "10" });
        txn.put(key("a"), String(value + 1));
      }, { current: true });
      assert.equal(runs, 2);
      txn.put(key("t"), "beside");
      await txn.commit();
      await assertContent(context, { a: "11", m: "1", t: "beside" });
    },
  },
  ...([true, false] as const).map((isExecuted): Scenario => ({
    name: `both clients agree on an undetermined commit that ${isExecuted ? "was" : "was not"} executed`,
    run: async (context) => {
      const { pair: { ours, go, cluster }, key } = context;
      await write(go, { [key("a")]: "old", [key("m")]: "old" });
      const txn = (await ours.begin()).inner;
      for (const name of ["a", "m"]) txn.put(key(name), "new");
      const commit = { method: "KvCommit", key: key("a") };
      if (isExecuted) cluster.faults.add({ ...commit, times: 1 }, fault.resetConnection({ isExecuted }));
      using _undetermined = cluster.faults.add(commit, fault.undeterminedResult());
      const error: unknown = await txn.commit().catch((thrown) => thrown);
      assert.ok(error instanceof UndeterminedError, String(error));
      cluster.jumpTso(30_000);
      const readValue = await go.snapshot(await go.timestamp()).get(key("m"));
      assert.equal(readValue, isExecuted ? "new" : "old");
      const status = await error.resolve();
      assert.equal(status.state, isExecuted ? "committed" : "rolled-back");
      if (status.state === "committed") {
        assert.equal(await go.snapshot(status.commitTs).get(key("a")), "new");
        assert.equal(await go.snapshot(status.commitTs - 1n).get(key("a")), "old");
      }
      await assertContent(context, { a: readValue, m: readValue });
    },
  })),
  {
    name: "client-go sees a pipelined transaction only after its commit, by resolving its locks",
    run: async (context) => {
      const { pair: { go, cluster, connectOurs }, key, range } = context;
      // Delay this client's ResolveLock, so that client-go must check the primary's status.
      const { promise: released, resolve: release } = Promise.withResolvers<void>();
      const ours = await connectOurs([async (request, next) => {
        if (request.method === "KvResolveLock") await released;
        return await next(request);
      }]);
      await write(go, { [key("a")]: "old", [key("m")]: "old", [key("t")]: "old" });
      const flushes = cluster.calls.get("KvFlush");
      const txn = await ours.client.begin({ pipelined: { flushBytes: 1 } });
      for (const name of ["a", "m"]) txn.put(key(name), "first");
      await txn.ready();
      for (const name of ["a", "b"]) txn.put(key(name), "second");
      txn.delete(key("t"));
      await txn.ready();
      await until(() => cluster.calls.get("KvFlush") >= flushes + 4, "every region is flushed");
      const oldEntries = ["a", "m", "t"].map((name) => [key(name), "old"]);
      assert.deepEqual(await contentOf(go, range), oldEntries, "before the commit");
      await txn.commit();
      const resolved = cluster.calls.get("KvResolveLock");
      const content = await contentOf(go, range).finally(release);
      assert.deepEqual(content, [[key("a"), "second"], [key("b"), "second"], [key("m"), "first"]]);
      assert.ok(cluster.calls.get("KvResolveLock") > resolved, "client-go resolved the locks");
      await assertContent(context, { a: "second", b: "second", m: "first" });
    },
  },
  {
    name: "a rolled-back pipelined transaction is invisible to client-go and does not block it",
    run: async (context) => {
      const { pair: { ours, go }, key } = context;
      await write(go, { [key("a")]: "old" });
      const txn = await ours.client.begin({ pipelined: { flushBytes: 1 } });
      for (const name of ["a", "m", "t"]) txn.put(key(name), "flushed");
      await txn.ready();
      await txn.rollback();
      await assertContent(context, { a: "old" });
      await write(go, { [key("t")]: "new" });
      await assertContent(context, { a: "old", t: "new" });
    },
  },
];
