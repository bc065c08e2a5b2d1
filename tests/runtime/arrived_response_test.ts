// SPDX-License-Identifier: Apache-2.0
// A write whose response is in the socket buffer succeeds, although its deadline, an abort or `close()` is
// processed first: timers run before I/O.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type CallOptions, type Client, type ClientOptions, connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { createAuthority } from "../helpers/certificates.ts";
import { withGrowingTimeout } from "../helpers/growing_timeout.ts";
import { startHoldingProxy } from "../helpers/holding_proxy.ts";
import { until } from "../helpers/until.ts";

interface Write {
  /** The RPC whose response determines the outcome. */
  readonly method: string;
  readonly run: (client: Client, options: CallOptions) => Promise<unknown>;
  readonly options?: ClientOptions;
  readonly hasTls?: boolean;
  readonly isToPd?: boolean;
}

/** What happens to a call while its response is unread. */
interface Ending {
  readonly hasTimeout?: boolean;
  readonly end: (call: { client: Client; controller: AbortController; timeoutMs: number }) => void;
}

const put: Write = { method: "RawPut", run: (client, options) => client.raw.put("k", "1", options) };
const commit = (method: string, protocol: "1pc" | "async" | "2pc"): Write => ({
  method,
  run: (client, options) =>
    client.transaction((txn) => txn.put(crypto.randomUUID(), "1"), { ...options, commit: protocol }),
});

const WRITES: Record<string, Write> = {
  "put()": put,
  "a unary put()": { ...put, options: { maxBatchSize: 0 } },
  "put() over TLS": { ...put, hasTls: true },
  "a unary put() over TLS": { ...put, hasTls: true, options: { maxBatchSize: 0 } },
  "an intercepted put()": { ...put, options: { interceptors: [(call, next) => next(call)] } },
  "batchPut() to two regions": {
    method: "RawBatchPut",
    run: (client, options) =>
      client.raw.batchPut([{ key: "a", value: "1" }, { key: "z", value: "1" }], options),
  },
  "compareAndSwap()": {
    method: "RawCompareAndSwap",
    run: (client, options) => client.raw.atomic().compareAndSwap("k", { expect: null, value: "1" }, options),
  },
  "a 1PC": commit("KvPrewrite", "1pc"),
  "an async commit": commit("KvPrewrite", "async"),
  "a 2PC": commit("KvCommit", "2pc"),
  "a write to PD": {
    method: "Put",
    isToPd: true,
    run: (client, options) => client.pd.storage.put("k", "1", options),
  },
};

const ENDINGS: Record<string, Ending> = {
  "the event loop is blocked past its deadline": {
    hasTimeout: true,
    end: ({ timeoutMs }) => block(timeoutMs),
  },
  "it is aborted": { end: ({ controller }) => controller.abort() },
  "the event loop is blocked past the timeout of close()": {
    end: ({ client }) => {
      void client.close({ timeoutMs: 20 });
      block(25);
    },
  },
  "the client is closed without a timeout": { end: ({ client }) => void client.close({ timeoutMs: 0 }) },
};

for (const [name, write] of Object.entries(WRITES)) {
  for (const [event, ending] of Object.entries(ENDINGS)) {
    test(`${name} succeeds if its response has arrived when ${event}`, { timeout: 60_000 }, async () => {
      // Repeated also without a timeout, because a busy machine cuts short the wait for I/O in Deno.
      await withGrowingTimeout(200, (ms) => check(write, ending, ending.hasTimeout === true ? ms : 60_000));
    });
  }
}

async function check(write: Write, ending: Ending, timeoutMs: number): Promise<void> {
  const ca = write.hasTls === true ? createAuthority() : undefined;
  const dataMode = write.method.startsWith("Raw") ? "raw" : "txn";
  await using cluster = await Playground.start({
    dataMode,
    ports: { tls: ca?.issue({ ips: ["127.0.0.1"] }) },
  });
  await cluster.split("m");
  const tls = ca && { ca: ca.cert };
  const target = (write.isToPd === true ? cluster.pdAddresses[0] : cluster.stores()[0]?.address) ??
    assert.fail();
  let warmUpCalls = Infinity;
  await using proxy = await startHoldingProxy(target, () => cluster.calls.get(write.method) > warmUpCalls);
  const addressMap = { [target]: proxy.address };
  await using client = await connect(cluster.pdAddresses, { ...write.options, tls, addressMap });
  await using direct = await connect(cluster.pdAddresses, { tls });
  await write.run(client, {});
  await write.run(direct, {});
  warmUpCalls = cluster.calls.get(write.method);

  const controller = new AbortController();
  let isSettled = false;
  const outcome = write.run(client, { timeoutMs, signal: controller.signal })
    .then(() => "succeeded", (error) => error).finally(() => isSettled = true);
  await until(() => proxy.isHolding || isSettled, "the response is held");
  // A later round trip to the same server ends after the proxy has received the whole response.
  await write.run(direct, {});
  const wasPending = await new Promise((resolve) =>
    proxy.release(() => {
      resolve(!isSettled);
      ending.end({ client, controller, timeoutMs });
    })
  );
  assert.deepEqual([wasPending, await outcome], [true, "succeeded"]);
}

function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}
