// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { channel } from "node:diagnostics_channel";
import { test } from "node:test";
import { connect, type TikvError } from "../../mod.ts";
import { SpanRecorder } from "../../cli/commands/trace/span_recorder.ts";
import { systemClock } from "../../src/async/time/clock.ts";
import { Playground } from "../../src/playground/mod.ts";
import { spanNames } from "../helpers/span_tree.ts";

interface Message {
  readonly operation: string;
  readonly serverPort?: number;
  readonly error?: TikvError;
}

/** Collects one event of a tracing channel until disposed. */
function listen(
  name: string,
  step: "start" | "asyncEnd" | "error",
): Disposable & { readonly messages: Message[] } {
  const messages: Message[] = [];
  const tracingChannel = channel(`tracing:${name}:${step}`);
  const onMessage = (message: unknown): void => void messages.push(message as Message);
  tracingChannel.subscribe(onMessage);
  return { messages, [Symbol.dispose]: () => void tracingChannel.unsubscribe(onMessage) };
}

test("[OBS-052] calls, transactions and connections are published on tracing channels, without keys or values", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {}, dataMode: "txn" });
  const [pd = ""] = cluster.pdAddresses;
  using commands = listen("tikv:command", "start");
  using commandEnds = listen("tikv:command", "asyncEnd");
  using errors = listen("tikv:command", "error");
  using transactions = listen("tikv:transaction", "asyncEnd");
  using dials = listen("tikv:connect", "asyncEnd");
  await using client = await connect(pd);
  const value = await client.transaction(async (txn) => {
    txn.put("secret", "hidden");
    return await txn.get("secret");
  });
  assert.equal(new TextDecoder().decode(value), "hidden");
  await client.transaction((txn) => txn.put("secret", "hidden"));
  await assert.rejects(client.transaction((txn) => txn.insert("secret", "hidden")), { kind: "key-exists" });
  const operations = ["txn.get", "txn.commit", "txn.commit", "txn.commit"];
  assert.deepEqual(commands.messages.map(({ operation }) => operation), operations);
  assert.deepEqual(commandEnds.messages.map(({ operation }) => operation), operations);
  assert.deepEqual(errors.messages.map(({ operation, error }) => [operation, error?.kind]), [
    ["txn.commit", "key-exists"],
  ]);
  assert.deepEqual(transactions.messages.map(({ error }) => error?.kind), [
    undefined,
    undefined,
    "key-exists",
  ]);
  const ports = new Set(dials.messages.map(({ serverPort }) => serverPort));
  assert.ok(ports.has(Number(pd.split(":").at(-1))), [...ports].join());
  assert.equal(ports.size, 2);
  const allMessages = [commands, commandEnds, transactions, dials].map(({ messages }) => messages);
  assert.doesNotMatch(JSON.stringify(allMessages), /secret|hidden/);
});

test("[OBS-050] a dial is a child span of the call that waits for it, and shared streams have no span", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  const tracer = new SpanRecorder();
  await using client = await connect(cluster.pdAddresses, { tracer });
  await client.raw.get("a");
  await client.raw.get("a");
  const [connectSpan, [first, , ...parts] = [], ...laterSpans] = spanNames(tracer.roots);
  assert.deepEqual(connectSpan, ["connect", ["GetMembers", "dial"]]);
  // The second span, which is not checked, is the region lookup.
  assert.deepEqual([first, ...parts], ["raw.get", ["RawGet", "dial"]]);
  assert.deepEqual(laterSpans, [["raw.get", "RawGet"]]);
});

test("a background timer does not inherit the caller's async context", async () => {
  const request = new AsyncLocalStorage<string>();
  // A background timer does not keep the event loop alive.
  const keepAlive = setInterval(() => {}, 1_000);
  const stores = await request.run(
    "mine",
    () =>
      Promise.all(
        [undefined, { background: true }].map((options) =>
          new Promise((resolve) => systemClock.timer(1, () => resolve(request.getStore()), options))
        ),
      ),
  );
  clearInterval(keepAlive);
  assert.deepEqual(stores, ["mine", undefined]);
});
