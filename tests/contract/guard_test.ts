// SPDX-License-Identifier: Apache-2.0
// User code that runs inside a call (interceptors, tracers) cannot hang the call, break it or mask its
// result.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type ConnectOptions } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { hasKind } from "../helpers/error_kind.ts";
import { withVirtualCluster } from "../helpers/virtual_cluster.ts";

async function withClient(
  options: ConnectOptions,
  work: (client: Awaited<ReturnType<typeof connect>>, cluster: Playground) => Promise<void>,
): Promise<void> {
  const cluster = await Playground.start({ stores: 1 });
  const client = await connect(cluster, options);
  try {
    await work(client, cluster);
  } finally {
    await client.close();
    await cluster.close();
  }
}

const HANGING_INTERCEPTOR: ConnectOptions = { interceptors: [() => new Promise<never>(() => {})] };

test("[RPC-021] a call times out even if an interceptor never settles", async () => {
  await withVirtualCluster(async ({ open }) => {
    const client = await open(HANGING_INTERCEPTOR);
    await assert.rejects(client.raw.get("k", { timeoutMs: 300 }), hasKind("timeout"));
    await assert.rejects(client.raw.put("k", "v", { timeoutMs: 300 }), hasKind("undetermined"));
  });
});

test("[RPC-021] abort and close() cancel a call that is blocked in an interceptor", async () => {
  await withClient(HANGING_INTERCEPTOR, async (client) => {
    const controller = new AbortController();
    const reason = new Error("enough");
    const abortedGet = client.raw.get("k", { signal: controller.signal });
    const closedGet = client.raw.get("k");
    const rejections = Promise.all([
      assert.rejects(abortedGet, (error) => error === reason),
      assert.rejects(closedGet, hasKind("closed")),
    ]);
    controller.abort(reason);
    await client.close();
    await rejections;
  });
});

test("[RPC-021] an interceptor that returns undefined causes a misuse error", async () => {
  await withClient({ interceptors: [() => Promise.resolve(undefined)] }, async (client) => {
    await assert.rejects(client.raw.get("k"), hasKind("misuse"));
  });
});

test("a tracer that throws does not fail the call", async () => {
  const fail = (): never => {
    throw new Error("the tracer is broken");
  };
  const brokenSpan = { setAttribute: fail, recordException: fail, setStatus: fail, end: fail };
  for (const startSpan of [fail, () => brokenSpan]) {
    await withClient({ tracer: { startSpan } }, async (client) => {
      await client.raw.put("k", "v");
      assert.equal(new TextDecoder().decode(await client.raw.get("k")), "v");
    });
  }
});

test("[RAW-011] deleteRange() rejects explicitly undefined bounds", async () => {
  await withClient({}, async (client) => {
    await client.raw.put("k", "v");
    await assert.rejects(client.raw.deleteRange({ start: undefined, end: undefined }), TypeError);
    assert.ok(await client.raw.has("k"));
    await client.raw.deleteRange({});
    assert.ok(!await client.raw.has("k"));
  });
});

test("[RAW-017] an atomic deleteRange() is not retried after a lost response, but a plain one is", async () => {
  await withClient({}, async (client, cluster) => {
    cluster.faults.add({ method: "RawDeleteRange", times: 1 }, fault.resetConnection({ isExecuted: true }));
    await assert.rejects(client.raw.atomic().deleteRange({ prefix: "k" }), hasKind("undetermined"));
    cluster.faults.add({ method: "RawDeleteRange", times: 1 }, fault.resetConnection({ isExecuted: true }));
    await client.raw.deleteRange({ prefix: "k" });
  });
});

test("a corrupt batch response fails with a protocol error", async () => {
  await withClient({}, async (client, cluster) => {
    await client.raw.put("k", "v");
    cluster.faults.add({ method: "RawGet", times: 1 }, fault.corrupt());
    await assert.rejects(client.raw.get("k"), (error) => {
      assert.doesNotMatch(String(error), /the caller cancelled/);
      return hasKind("protocol")(error);
    });
  });
});

test("faults.add() rejects invalid rules", async () => {
  await withClient({}, (_, cluster) => {
    const add = (match: object, effect: unknown = fault.dropResponse()): void => {
      cluster.faults.add(match, effect as ReturnType<typeof fault.dropResponse>);
    };
    assert.throws(() => add({ metod: "RawGet" }), TypeError);
    assert.throws(() => add({ times: -1 }), RangeError);
    assert.throws(() => add({ probability: 5 }), RangeError);
    assert.throws(() => add({ method: "RawGet" }, null), TypeError);
    return Promise.resolve();
  });
});
