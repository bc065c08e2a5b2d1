// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { ErrorSchema } from "../../../gen/errorpb_pb.ts";
import { ErrorType, PD } from "../../../gen/pdpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { equalBytes } from "../../../src/bytes/compare.ts";
import type { FaultTarget } from "../../../src/playground/mod.ts";
import { fault, ManualClock, Playground, SeededRandom } from "../../../src/playground/mod.ts";
import { Faults } from "../../../src/playground/faults.ts";
import { Health } from "../../../gen/grpc/health/v1/health_pb.ts";
import { bytes, contextFor, leaderAddress, openStream, unary } from "../../helpers/gen_client.ts";

function target(overrides: Partial<FaultTarget> = {}): () => FaultTarget {
  return () => ({
    method: "RawGet",
    storeId: 1n,
    member: undefined,
    regionId: 2n,
    keys: [bytes("k")],
    ...overrides,
  });
}

function newFaults(): Faults {
  return new Faults(new SeededRandom(1));
}

test("a rule applies only to matching requests", () => {
  const rows = [
    [{}, {}, true],
    [{ method: "RawGet" }, {}, true],
    [{ method: ["RawPut", "RawGet"] }, {}, true],
    [{ method: "RawPut" }, {}, false],
    [{ storeId: 1n }, {}, true],
    [{ storeId: 2n }, {}, false],
    [{ storeId: 1n }, { storeId: undefined, member: "pd-1" }, false],
    [{ member: "pd-1" }, { member: "pd-1" }, true],
    [{ regionId: 3n }, {}, false],
    [{ key: "k" }, {}, true],
    [{ key: "x" }, {}, false],
    [{ key: "k" }, { keys: [bytes("r\0\0\x01k")] }, true],
  ] as const;
  for (const [match, overrides, isHit] of rows) {
    const faults = newFaults();
    faults.add(match, fault.dropResponse());
    assert.equal(faults.plan(target(overrides)) !== undefined, isHit, JSON.stringify(Object.keys(match)));
  }
});

test("a rule honors skip and times, and counts its hits", () => {
  const faults = newFaults();
  const rule = faults.add({ skip: 1, times: 2 }, fault.dropResponse());
  const hits = [1, 2, 3, 4].map(() => faults.plan(target()) !== undefined);
  assert.deepEqual(hits, [false, true, true, false]);
  assert.deepEqual([rule.hits, rule.isActive], [2, false]);
});

test("disposing of a rule removes it", () => {
  const faults = newFaults();
  {
    using rule = faults.add({}, fault.dropResponse());
    assert.equal(rule.isActive, true);
    assert.notEqual(faults.plan(target()), undefined);
  }
  assert.equal(faults.plan(target()), undefined);
});

test("a rule with a probability matches about that fraction of calls, deterministically for a seed", () => {
  const run = () => {
    const faults = newFaults();
    const rule = faults.add({ probability: 0.3 }, fault.dropResponse());
    for (let i = 0; i < 1_000; i++) faults.plan(target());
    return rule.hits;
  };
  assert.equal(run(), run());
  assert.equal(run() > 250 && run() < 350, true);
});

test("the delays of all matching rules add up, and only the first non-delay fault is applied", () => {
  const faults = newFaults();
  faults.add({}, fault.delay(5));
  const first = faults.add({}, fault.staleCommand());
  const second = faults.add({}, fault.dropResponse());
  faults.add({}, fault.delay(7));
  const plan = faults.plan(target());
  assert.equal(plan?.delayMs, 12);
  assert.equal(plan?.effect?.type, "region-error");
  assert.deepEqual([first.hits, second.hits], [1, 0]);
});

test("every region error in errorpb can be injected as a fault", () => {
  const injectableErrors = new Set<string>();
  for (const makeFault of Object.values(fault) as (() => unknown)[]) {
    const effect = makeFault();
    if (typeof effect !== "object" || effect === null || !("error" in effect)) continue;
    const { error } = effect as { error: unknown };
    if (typeof error !== "function") continue;
    for (const [name, value] of Object.entries(create(ErrorSchema, error(target()())))) {
      if (typeof value === "object" && value !== null) injectableErrors.add(name);
    }
  }
  const expectedErrors = ErrorSchema.fields.filter(({ fieldKind }) => fieldKind === "message").map((
    { localName },
  ) => localName);
  assert.deepEqual([...injectableErrors].sort(), expectedErrors.sort());
});

test("[TST-010] faults inject region errors, request errors, gRPC errors and corrupt or lost responses into unary calls", async () => {
  await using cluster = await Playground.start({ clock: new ManualClock() });
  const { transport } = cluster.connectOptions();
  const region = cluster.regionOf("k");
  const call = () => {
    const request = { context: contextFor(region), key: bytes("k"), value: bytes("v") };
    return unary(transport, leaderAddress(cluster, region), Tikv.method.rawPut, request);
  };
  const injectOnce = (effect: Parameters<typeof cluster.faults.add>[1]) =>
    cluster.faults.add({ method: "RawPut", times: 1 }, effect);
  injectOnce(fault.notLeader({ id: 5n, storeId: 9n }));
  assert.equal((await call()).regionError?.notLeader?.leader?.storeId, 9n);
  injectOnce(fault.requestError("out of luck"));
  assert.equal((await call()).error, "out of luck");
  injectOnce(fault.grpcStatus(13, "inside"));
  await assert.rejects(call(), { code: 13, message: /inside/ });
  injectOnce(fault.corrupt());
  await assert.rejects(call(), /premature EOF|invalid/i);
  injectOnce(fault.resetConnection());
  await assert.rejects(call(), { origin: "transport", isMaybeExecuted: true });
  assert.equal((await call()).error, "");
  assert.equal(cluster.calls.get("RawPut"), 6);
});

test("a region error can be injected after the command was executed", async () => {
  await using cluster = await Playground.start({ clock: new ManualClock() });
  const { transport } = cluster.connectOptions();
  const region = cluster.regionOf("k");
  const context = contextFor(region);
  const address = leaderAddress(cluster, region);
  const read = async () =>
    (await unary(transport, address, Tikv.method.rawGet, { context, key: bytes("k") })).value;
  for (const makeFault of [fault.staleCommand, fault.regionNotFound]) {
    for (const isExecuted of [false, true]) {
      const value = bytes(`${makeFault.name} ${isExecuted}`);
      cluster.faults.add({ method: "RawPut", times: 1 }, makeFault({ isExecuted }));
      const response = await unary(transport, address, Tikv.method.rawPut, {
        context,
        key: bytes("k"),
        value,
      });
      assert.notEqual(response.regionError, undefined);
      assert.equal(equalBytes(await read(), value), isExecuted, `${makeFault.name} ${isExecuted}`);
    }
  }
});

test("faults apply to PD streams and health checks", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock });
  const { transport } = cluster.connectOptions();
  const header = { clusterId: cluster.clusterId };
  const pd = "pd-1.playground:2379";
  cluster.faults.add({ method: "Tso", times: 1 }, fault.dropResponse());
  const tso = openStream(transport, pd, PD.method.tso);
  tso.send({ header, count: 5 });
  tso.send({ header, count: 1 });
  assert.equal((await tso.until(1))[0]?.timestamp?.logical, 6n);
  cluster.faults.add({ method: "Tso", times: 1 }, fault.resetConnection());
  tso.send({ header, count: 1 });
  assert.equal((await tso.closed).origin, "transport");
  cluster.faults.add({ method: "QueryRegion", times: 1 }, fault.pdError(ErrorType.NOT_BOOTSTRAPPED));
  const query = openStream(transport, pd, PD.method.queryRegion);
  query.send({ header, keys: [bytes("k")] });
  assert.equal((await query.until(1))[0]?.header?.error?.type, ErrorType.NOT_BOOTSTRAPPED);
  cluster.faults.add({ method: "Check", storeId: 1n }, fault.grpcStatus(14, "not now"));
  await assert.rejects(unary(transport, "store-1.playground:20160", Health.method.check, {}), { code: 14 });
});

test("a fault can target one PD member", async () => {
  await using cluster = await Playground.start({ clock: new ManualClock(), pdMembers: 3 });
  const { transport } = cluster.connectOptions();
  using _rule = cluster.faults.add(
    { method: "GetMembers", member: "pd-2" },
    fault.pdError(ErrorType.NOT_BOOTSTRAPPED, "not yet"),
  );
  const members = (address: string) => unary(transport, address, PD.method.getMembers, {});
  assert.equal((await members("pd-2.playground:2379")).header?.error?.message, "not yet");
  assert.equal((await members("pd-1.playground:2379")).header?.error, undefined);
});
