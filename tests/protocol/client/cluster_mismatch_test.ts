// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../src/client/client.ts";
import { connect } from "../../../src/client/connect.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import type { Transport } from "../../../src/rpc/transport.ts";
import { ManualClock } from "../../../src/testing/mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { ScriptedStore } from "../../helpers/scripted_store.ts";

/** A client whose transport routes some store addresses to a second cluster. */
class Fixture implements AsyncDisposable {
  readonly clock = new ManualClock();
  /** The addresses that are routed to the second cluster. */
  readonly foreign = new Set<string>();
  readonly #clusters: Playground[] = [];
  #client: Client | undefined;

  static async start(): Promise<Fixture> {
    const fixture = new Fixture();
    const { clock } = fixture;
    for (const clusterId of [7n, 8n]) {
      fixture.#clusters.push(await Playground.start({ clock, clusterId, seed: 1, stores: 2 }));
    }
    const [localTransport, foreignTransport] = fixture.#clusters.map((cluster) =>
      cluster.connectOptions().transport
    );
    const transportFor = (address: string): Transport =>
      (fixture.foreign.has(address) ? foreignTransport : localTransport) as Transport;
    const transport: Transport = {
      unary: (endpoint, ...rest) => transportFor(endpoint.address).unary(endpoint, ...rest),
      stream: (endpoint, ...rest) => transportFor(endpoint.address).stream(endpoint, ...rest),
      connect: (endpoint, deadline) => transportFor(endpoint.address).connect(endpoint, deadline),
      closeAddress: (...args) => {
        localTransport?.closeAddress(...args);
        foreignTransport?.closeAddress(...args);
      },
      close: async () => {
        await localTransport?.close();
        await foreignTransport?.close();
      },
    };
    fixture.#client = await clock.run(connect(fixture.cluster, { transport }));
    return fixture;
  }

  get cluster(): Playground {
    return this.#clusters[0] ?? assert.fail("there is no cluster");
  }

  get client(): Client {
    return this.#client ?? assert.fail("there is no client");
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.clock.run(promise);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.run(this.client.close());
    for (const cluster of this.#clusters) await cluster.close();
  }
}

test("batched and unary calls to a store of another cluster fail immediately with cluster-mismatch, not undetermined", async () => {
  await using fixture = await Fixture.start();
  const { client, cluster } = fixture;
  for (const { address } of cluster.stores()) fixture.foreign.add(address);
  const before = fixture.clock.now();
  const calls: readonly Promise<unknown>[] = [
    client.raw.get("k"),
    client.raw.put("k", "v"),
    client.raw.atomic().put("k", "v"),
    client.raw.atomic().putIfAbsent("k", "v"),
    client.raw.batchPut([["a", "1"], ["z", "2"]]),
  ];
  for (const call of calls) call.catch(() => {});
  for (const call of calls) await rejectsKind(fixture.run(call), "cluster-mismatch");
  assert.ok(fixture.clock.now() - before < 100, `it took ${fixture.clock.now() - before} ms`);
});

test("the client reaches a store at its new address after another cluster takes over the old address", async () => {
  await using fixture = await Fixture.start();
  const { client, cluster } = fixture;
  await fixture.run(client.raw.put("k", "1"));
  const { leader } = cluster.regionOf("k");
  const storeId = leader?.storeId ?? assert.fail("there is no leader");
  const address = cluster.stores().find(({ id }) => id === storeId)?.address ?? "";
  await cluster.readdressStore(storeId);
  fixture.foreign.add(address);
  await fixture.run(client.raw.put("k", "2", { timeoutMs: 2_000 }));
  assert.notEqual(await fixture.run(client.raw.get("k")), undefined);
});

for (const status of [{ code: GRPC.CANCELLED, message: "" }, { code: GRPC.INVALID_ARGUMENT, message: "x" }]) {
  const { code } = status;
  test(`if BatchCommands ends with status ${code}, a unary probe detects a cluster ID mismatch`, async () => {
    for (const isForeign of [true, false]) {
      const store = new ScriptedStore({
        rejectWith: status,
        unary: (call, message) => {
          assert.equal(call.path, "/tikvpb.Tikv/RawGet");
          // The probe has the same context and no key.
          assert.deepEqual([...message], [0x0a, 2, 0x30, 1]);
          if (isForeign) call.end({ code: GRPC.INVALID_ARGUMENT, message: MISMATCH_MESSAGE });
          else (call.send(new Uint8Array()), call.end());
        },
      });
      const context = new Uint8Array([0x30, 1]);
      const calls = [
        store.send("RawGet", { key: new Uint8Array([1]) }, { context }),
        store.send("RawPut", { key: new Uint8Array([1]), value: new Uint8Array([1]) }, { context }),
      ];
      for (const call of calls) {
        const error = await rejectsKind(call, isForeign ? "cluster-mismatch" : "connection");
        assert.equal((error as { isMaybeExecuted?: boolean }).isMaybeExecuted, !isForeign);
      }
      assert.equal(store.unaryCalls.length, 1);
    }
  });
}

const MISMATCH_MESSAGE = "the cluster id of the request does not match the TiKV cluster";
