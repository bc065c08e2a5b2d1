// SPDX-License-Identifier: Apache-2.0
// RawKV under faults: calls fail with the right error kind before their deadline, leak nothing, and leave the
// client usable.

import assert from "node:assert/strict";
import { type Raw, type RawView, TikvError } from "../../mod.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract, type FaultName } from "./backend.ts";
import { rejectsKind } from "../helpers/error_kind.ts";

const TEXT = new TextDecoder();

async function assertUsable(raw: Raw): Promise<void> {
  await raw.put("still", "works");
  assert.equal(TEXT.decode(await raw.get("still")), "works");
}

export function rawFaultsSuite(backend: Backend): void {
  contract(backend, "[RAW-002] [RPC-036] close() fails in-flight and later calls", {
    needs: ["faults"],
  }, async ({ client, prefix, control, connect }) => {
    const other = await connect();
    const raw = other.raw.sub(prefix);
    await raw.put("k", "v");
    control.fail("RawGet", "drop-request", { times: 1 });
    const before = control.calls("RawGet");
    const pending = rejectsKind(raw.get("k"), "closed");
    const scan = raw.scan({});
    await until(() => control.calls("RawGet") > before, "the request arrives");
    await other.close({ timeoutMs: 100 });
    await other.close();
    await pending;
    await rejectsKind(raw.get("k"), "closed");
    await rejectsKind(raw.put("k", "v"), "closed");
    await rejectsKind(raw.batchGet(["k"]), "closed");
    await rejectsKind(scan.toArray(), "closed");
    await rejectsKind(other.pd.timestamp(), "closed");
    await rejectsKind(other.health(), "closed");
    assert.equal(other.isClosed, true);
    await assertUsable(client.raw.sub(prefix));
  });

  contract(backend, "[RAW-002] close() cancels a call during backoff", {
    needs: ["leaderless", "faults"],
  }, async ({ prefix, control, connect }) => {
    const other = await connect();
    await control.dropLeader(prefix);
    const before = control.calls("RawGet");
    const pending = rejectsKind(other.raw.get(prefix), "closed");
    await until(() => control.calls("RawGet") > before, "the first attempt arrives");
    await other.close({ timeoutMs: 100 });
    await pending;
  });

  contract(backend, "[RAW-003] connect() enforces expectClusterId", {}, async ({ client, connect }) => {
    const matchingClient = await connect({ expectClusterId: client.clusterId });
    assert.equal(matchingClient.clusterId, client.clusterId);
    assert.equal(client.pd.clusterId, client.clusterId);
    await rejectsKind(connect({ expectClusterId: client.clusterId + 1n }), "cluster-mismatch");
  });

  contract(
    backend,
    "[BO-004] [REG-055] a read aborted before or after it is sent rejects with the abort reason",
    {
      needs: ["faults"],
    },
    async ({ client, prefix, control }) => {
      const raw = client.raw.sub(prefix);
      const reason = new Error("the caller went away");
      const isAbortReason = (error: unknown): boolean => error === reason;
      await assert.rejects(raw.get("k", { signal: AbortSignal.abort(reason) }), isAbortReason);
      await assert.rejects(raw.scan({}, { signal: AbortSignal.abort(reason) }).toArray(), isAbortReason);
      const stop = new AbortController();
      control.fail("RawGet", "drop-request", { times: 1 });
      const before = control.calls("RawGet");
      const pending = raw.get("k", { signal: stop.signal });
      await until(() => control.calls("RawGet") > before, "the request arrives");
      stop.abort(reason);
      await assert.rejects(pending, isAbortReason);
      const done = new AbortController();
      await raw.put("k", "v", { signal: done.signal });
      done.abort(reason);
      await assertUsable(raw);
    },
  );

  contract(backend, "a write aborted in flight is undetermined, with the abort reason as the cause", {
    needs: ["faults"],
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix);
    await raw.get("k");
    const reason = new Error("the caller went away");
    const stop = new AbortController();
    control.fail("RawPut", "drop-response", { times: 1 });
    const before = control.calls("RawPut");
    const pending = raw.put("k", "v", { signal: stop.signal });
    await until(() => control.calls("RawPut") > before, "the request arrives");
    stop.abort(reason);
    const error = await rejectsKind(pending, "undetermined");
    assert.equal(error.cause, reason);
    assert.equal(TEXT.decode(await raw.get("k")), "v", "the write was applied");
    await assertUsable(raw);
  });

  contract(
    backend,
    "a read that times out fails with a timeout error, and a write with an undetermined error",
    {
      needs: ["faults"],
    },
    async ({ client, prefix, control, clock }) => {
      const raw = client.raw.sub(prefix);
      await raw.get("k");
      const options = { timeoutMs: 1_000 };
      const timeOut = (method: string, call: () => Promise<unknown>): Promise<unknown> => {
        control.fail(method, "drop-response", { times: 1 });
        const before = control.calls(method);
        return clock.expire(call, { ...options, isReady: () => control.calls(method) > before });
      };
      const error = await rejectsKind(timeOut("RawGet", () => raw.get("k", options)), "timeout");
      assert.equal(error.context.operation, "raw.get");
      await rejectsKind(timeOut("RawPut", () => raw.put("k", "v", options)), "undetermined");
      await rejectsKind(timeOut("RawBatchPut", () => raw.batchPut([["k", "v"]], options)), "undetermined");
      await rejectsKind(timeOut("RawPut", () => raw.with(options).put("k", "v")), "undetermined");
      await assertUsable(raw);
    },
  );

  for (const faultName of ["cut", "cut-executed"] as const satisfies readonly FaultName[]) {
    contract(backend, `reads and puts are retried when the connection breaks (${faultName})`, {
      needs: ["faults"],
    }, async ({ client, prefix, control }) => {
      const raw = client.raw.sub(prefix);
      await raw.put("k", "1");
      control.fail("RawGet", faultName, { times: 1 });
      assert.equal(TEXT.decode(await raw.get("k")), "1");
      control.fail("RawPut", faultName, { times: 1 });
      await raw.put("k", "2");
      assert.equal(TEXT.decode(await raw.get("k")), "2");
      control.fail("RawBatchPut", faultName, { times: 1 });
      await raw.batchPut([["k", "3"]]);
      control.fail("RawScan", faultName, { times: 1 });
      assert.equal((await raw.scan({}).toArray()).length, 1);
    });
  }

  contract(backend, "[RAW-016] a CAS whose response is lost is undetermined and not retried", {
    needs: ["faults", "atomic"],
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix).atomic();
    await raw.get("k");
    control.fail("RawCompareAndSwap", "cut-executed", { times: 1 });
    const before = control.calls("RawCompareAndSwap");
    await rejectsKind(raw.compareAndSwap("k", { expect: null, value: "1" }), "undetermined");
    assert.equal(control.calls("RawCompareAndSwap"), before + 1);
    assert.equal(TEXT.decode(await raw.get("k")), "1");
    control.fail("RawCompareAndSwap", "epoch-not-match", { times: 2 });
    const { swapped } = await raw.compareAndSwap("k", { expect: "1", value: "2" });
    assert.equal(swapped, true, "a region error is safe to retry");
  });

  contract(backend, "[RAW-017] after a lost response, a plain write is retried but an atomic one is not", {
    needs: ["faults", "atomic"],
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix);
    const writes = {
      RawPut: (view) => view.put("k", "v"),
      RawBatchPut: (view) => view.batchPut([["k", "v"]]),
      RawDelete: (view) => view.delete("k"),
      RawBatchDelete: (view) => view.batchDelete(["k"]),
    } satisfies Record<string, (view: RawView) => Promise<void>>;
    await raw.get("k");
    for (const [method, write] of Object.entries(writes)) {
      control.fail(method, "cut-executed", { times: 1 });
      const before = control.calls(method);
      await rejectsKind(write(raw.atomic()), "undetermined");
      assert.equal(control.calls(method), before + 1, method);
      control.fail(method, "cut-executed", { times: 1 });
      await write(raw);
      assert.equal(control.calls(method), before + 3, method);
    }
  });

  contract(
    backend,
    "[BO-001] [BO-003] [REG-056] [REG-072] calls to a leaderless region fail at their deadline",
    {
      needs: ["leaders", "leaderless", "faults"],
    },
    async ({ client, prefix, control, clock }) => {
      const raw = client.raw.sub(prefix);
      await raw.put("k", "v");
      await control.dropLeader(`${prefix}k`);
      const options = { timeoutMs: 150 };
      const calls: Record<string, () => Promise<unknown>> = {
        RawGet: () => raw.get("k", options),
        RawPut: () => raw.put("k", "v", options),
        RawBatchGet: () => raw.batchGet(["k"], options),
        RawScan: () => raw.scan({}, options).toArray(),
        RawDeleteRange: () => raw.deleteRange({}, options),
      };
      for (const [method, call] of Object.entries(calls)) {
        const before = control.calls(method);
        // The deadline passes after at least one retry.
        const result = clock.expire(call, { ...options, isReady: () => control.calls(method) > before + 1 });
        const error = await rejectsKind(result, "region-unavailable", "timeout", "undetermined");
        assert.equal(error.retry === "call" || error.kind === "undetermined", true);
        assert.ok((error.context.attempts ?? 0) > 0);
      }
      await control.transferLeader(`${prefix}k`);
      await assertUsable(raw);
    },
  );

  contract(backend, "an oversized response fails only its own call", {
    needs: ["faults"],
    client: { maxResponseBytes: 1_000_000 },
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix);
    await raw.put("k", "v");
    control.fail("RawGet", "pad", { times: 1 });
    await rejectsKind(raw.get("k"), "too-large");
    await assertUsable(raw);
  });

  contract(backend, "a corrupt response causes a protocol error or a retry", {
    needs: ["faults"],
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix);
    await raw.put("k", "v");
    control.fail("RawGet", "corrupt", { times: 1 });
    const value = await raw.get("k").catch((error) => error as unknown);
    if (TikvError.is(value)) assert.equal(value.kind, "protocol");
    else assert.equal(TEXT.decode(value as Uint8Array), "v");
    await assertUsable(raw);
  });

  contract(backend, "batchGet() fails if one of its regions is unavailable", {
    needs: ["split", "leaders", "leaderless"],
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix);
    const names = Array.from({ length: 40 }, (_, i) => `k${String(i).padStart(2, "0")}`);
    await control.split(`${prefix}k20`);
    await raw.batchPut(names.map((name): [string, string] => [name, name]));
    await control.dropLeader(`${prefix}k30`);
    await rejectsKind(raw.batchGet(names, { timeoutMs: 200 }), "region-unavailable", "timeout");
    await control.transferLeader(`${prefix}k30`);
    assert.equal((await raw.batchGet(names)).size, 40);
  });

  contract(
    backend,
    "[RAW-001] [REG-018] [CFG-027] [REG-011] [REG-012] [REG-013] health() reports reachable servers and warmUp() loads regions",
    {},
    async ({ client, prefix }) => {
      await client.raw.put(prefix, "v");
      const warmUpResult = await client.warmUp({ ranges: [{ prefix }] });
      assert.ok(warmUpResult.regions >= 1);
      assert.ok(warmUpResult.stores >= 1);
      const health = await client.health();
      assert.equal(health.pd.isReachable, true);
      assert.ok(health.stores.length > 0);
      assert.ok(health.stores.every((store) => store.liveness !== "unreachable"));
      assert.ok(health.cachedRegions >= 1);
    },
  );

  contract(
    backend,
    "isHealthy() requires a majority of stores and an open client",
    { needs: ["stores"] },
    async ({ client, control }) => {
      assert.equal(await client.isHealthy({ timeoutMs: 10_000 }), true);
      const ids = control.storeIds();
      const majority = Math.ceil(ids.length / 2);
      const [last, ...others] = ids.slice(0, majority).toReversed() as [bigint, ...bigint[]];
      for (const id of others) await control.stopStore(id);
      assert.equal(await client.isHealthy({ timeoutMs: 10_000 }), true);
      await control.stopStore(last);
      assert.equal(await client.isHealthy({ timeoutMs: 10_000 }), false);
      for (const id of [last, ...others]) await control.startStore(id);
      const reason = new Error("enough");
      await assert.rejects(
        client.isHealthy({ signal: AbortSignal.abort(reason) }),
        (error) => error === reason,
      );
      await client.close();
      assert.equal(await client.isHealthy(), false);
    },
  );

  contract(backend, "[RAW-024] health() reports a stopped store", { needs: ["stores"] }, async (fixture) => {
    const { client, control } = fixture;
    const [id] = control.storeIds();
    assert.ok(id !== undefined);
    await control.stopStore(id);
    const health = await client.health();
    const unreachableStores = health.stores.filter((store) => store.liveness !== "reachable");
    assert.deepEqual(unreachableStores.map((store) => store.id), [id]);
    await control.startStore(id);
  });

  contract(
    backend,
    "[RAW-025] [OBS-008] raw calls are reported to the tracer, interceptors and observer, and events omit keys",
    {
      needs: ["split"],
    },
    async ({ prefix, control, connect }) => {
      const events: string[] = [];
      const spans: string[] = [];
      const interceptedCalls: string[] = [];
      const observedClient = await connect({
        observe: (event) =>
          events.push(JSON.stringify(event, (_, value) => typeof value === "bigint" ? `${value}` : value)),
        tracer: {
          startSpan: (name) => {
            // Strip the keyspace suffix from the span name.
            spans.push(name.split(" ")[0] ?? "");
            return { setAttribute: () => undefined, end: () => spans.push("end") };
          },
        },
        interceptors: [async (call, next) => {
          interceptedCalls.push(`${call.operation} ${call.method} ${call.attempt}`);
          return await next(call);
        }],
      });
      const raw = observedClient.raw.sub(prefix);
      await raw.put("very-secret-key", "v");
      await control.split(`${prefix}s`);
      await raw.get("very-secret-key");
      assert.deepEqual(spans, ["raw.put", "end", "raw.get", "end"]);
      assert.ok(interceptedCalls.includes("raw.put RawPut 1"), interceptedCalls.join());
      assert.ok(interceptedCalls.some((line) => line.startsWith("raw.get RawGet")), interceptedCalls.join());
      assert.ok(events.some((line) => line.includes('"region-load"')), events.join("\n"));
      assert.ok(!events.join().includes("secret"));
    },
  );
}
