// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { systemEnvironment } from "../../src/async/time/clock.ts";
import { connect } from "../../src/client/connect.ts";
import type { ClientEvent } from "../../src/observe/events.ts";
import { Playground } from "../../src/playground/mod.ts";
import { type ClientOptions, resolveSettings } from "../../src/config/settings.ts";

test("[CFG-001] [CFG-002] [CFG-009] [CFG-012] [CFG-014] [CFG-017] [CFG-022] [CFG-026] resolveSettings() fills in the defaults of TiKV and client-go", () => {
  const { observe, environment, addressMap, ...defaults } = resolveSettings();
  assert.equal(typeof observe, "function");
  assert.equal(environment, systemEnvironment);
  assert.equal(addressMap.size, 0);
  assert.deepEqual(defaults, {
    timeoutMs: 20_000,
    attemptTimeoutMs: 5_000,
    longAttemptTimeoutMs: 60_000,
    connectTimeoutMs: 10_000,
    closeTimeoutMs: 5_000,
    pdTimeoutMs: 3_000,
    connectionsPerStore: 4,
    maxBatchSize: 128,
    batchPolicy: "none",
    maxBatchWaitMs: 1,
    batchWaitSize: 8,
    overloadThreshold: 200,
    compression: "none",
    maxInFlightRequests: 16_384,
    admissionControl: true,
    maxPendingCalls: 65_536,
    regionConcurrency: 32,
    regionCacheBytes: 67_108_864,
    regionCacheTtlMs: 600_000,
    storeLivenessTimeoutMs: 1_000,
    tsoConcurrency: 1,
    tsoBatchWaitMs: 0,
    regionsRefreshMs: 0,
    storesRefreshMs: 60_000,
    keepAliveMs: 10_000,
    keepAliveTimeoutMs: 3_000,
    idleCloseMs: 180_000,
    windowBytes: 4_194_304,
    maxResponseBytes: 67_108_864,
    maxKeyBytes: 8_192,
    maxEntryBytes: 8_388_608,
    commitBatchBytes: 16_384,
    asyncCommitMaxKeys: 256,
    asyncCommitMaxKeyBytes: 4_096,
    asyncCommitWindowMs: 2_000,
    maxTransactionTtlMs: 3_600_000,
    lockBackoffMs: 10,
    resolveLockLiteThreshold: 512,
    scanPageBytes: 1_048_576,
    slowCallMs: Infinity,
    hungRequestMs: 3_000,
    localLatches: 0,
    gcSchedule: undefined,
    isolation: "snapshot",
    apiVersion: "v1",
    dataMode: undefined,
    keyspace: undefined,
    labels: new Map(),
    tls: undefined,
    resolveAddress: undefined,
    interceptors: [],
    tracer: undefined,
    dials: undefined,
    requestTrace: undefined,
    allowForwarding: false,
    tsoFollowerProxy: false,
    resourceGroup: undefined,
    resourceControl: false,
    revealKeys: false,
    waitForPd: false,
    pdCircuitBreaker: undefined,
    expectClusterId: undefined,
    controlTransport: undefined,
  });
});

test("[REG-019] pdCircuitBreaker uses client-go's defaults and requires errorPercent", () => {
  assert.deepEqual(resolveSettings({ pdCircuitBreaker: { errorPercent: 20 } }).pdCircuitBreaker, {
    errorPercent: 20,
    windowMs: 30_000,
    minCallsPerSecond: 10,
    coolDownMs: 10_000,
    probes: 1,
  });
  const assertRejected = (breaker: unknown, error: typeof TypeError | typeof RangeError): void =>
    assert.throws(() => resolveSettings({ pdCircuitBreaker: breaker as never }), error);
  assertRejected({}, TypeError);
  assertRejected({ errorPercent: 0 }, RangeError);
  assertRejected({ errorPercent: 101 }, RangeError);
  assertRejected({ errorPercent: 50, probes: 0 }, RangeError);
  assertRejected({ errorPercent: 50, window: 1 }, TypeError);
});

test("[CFG-035] resolveSettings() returns frozen settings and copies the caller's objects", () => {
  const interceptors = [async () => await undefined];
  const addressMap = { "a:1": "b:2" };
  const settings = resolveSettings({ interceptors, addressMap });
  assert.ok(Object.isFrozen(settings));
  interceptors.pop();
  delete (addressMap as Record<string, string>)["a:1"];
  assert.equal(settings.interceptors.length, 1);
  assert.equal(settings.addressMap.get("a:1"), "b:2");
});

test("[KS-001] [RAW-022] resolveSettings() accepts each API version, and a keyspace implies V2", () => {
  const api = (options: ClientOptions): unknown[] => {
    const { apiVersion, keyspace } = resolveSettings(options);
    return [apiVersion, keyspace];
  };
  assert.deepEqual(api({ apiVersion: 1 }), ["v1", undefined]);
  assert.deepEqual(api({ apiVersion: "v1" }), ["v1", undefined]);
  assert.deepEqual(api({ apiVersion: "v1ttl" }), ["v1ttl", undefined]);
  assert.deepEqual(api({ apiVersion: 2 }), ["v2", "DEFAULT"]);
  assert.deepEqual(api({ apiVersion: 2, keyspace: "orders" }), ["v2", "orders"]);
  assert.deepEqual(api({ apiVersion: "v2", keyspace: "orders" }), ["v2", "orders"]);
  assert.deepEqual(api({ keyspace: "orders" }), ["v2", "orders"]);
});

test("resolveSettings() throws TypeError for wrong types and RangeError for wrong values", () => {
  for (const [index, [options, expected]] of INVALID_OPTIONS.entries()) {
    assert.throws(() => resolveSettings(options as ClientOptions), expected, `row ${index}`);
  }
});

test("every option rejects null, so that a null keyspace cannot select the default one", async () => {
  await using cluster = await Playground.start();
  const { observe: _, dials: __, ...defaults } = resolveSettings();
  const names = [...Object.keys(defaults), "observe", "logger", "signal", "transport"];
  for (const name of names) {
    const connectPromise = connect(cluster, { [name]: null }).then((client) => client.close());
    await assert.rejects(connectPromise, { name: "TypeError", message: /null/ }, name);
  }
});

test("addressMap and labels accept a Map, even from another realm", () => {
  const { addressMap, labels } = resolveSettings({
    addressMap: runInNewContext('new Map([["a:1", "b:2"]])'),
    labels: new Map([["zone", "z"]]) as unknown as Record<string, string>,
  });
  assert.deepEqual(addressMap, new Map([["a:1", "b:2"]]));
  assert.deepEqual(labels, new Map([["zone", "z"]]));
});

test("resolveSettings() suggests the closest name for an unknown option", () => {
  const messageOf = (options: object): string => {
    try {
      resolveSettings(options);
    } catch (error) {
      return (error as Error).message;
    }
    return "";
  };
  assert.match(messageOf({ timeout: 5 }), /unknown option "timeout", did you mean "timeoutMs"/);
  assert.match(messageOf({ keySpace: "a" }), /did you mean "keyspace"/);
  assert.match(messageOf({ tls: { servername: "a" } }), /did you mean "serverName"/);
  assert.match(messageOf({ ca: "pem" }), /unknown option "ca", did you mean "tls\.ca"/);
  assert.match(
    messageOf({ tls: { passphrase: "a" } }),
    /"passphrase", expected "ca", "cert", "key", "serverName"/,
  );
  assert.doesNotMatch(messageOf({ zzzzzzzzzzzz: 1 }), /did you mean/);
});

test("observe and logger both receive events", () => {
  const received: string[] = [];
  const { observe } = resolveSettings({
    observe: (event) => received.push(event.type),
    logger: {
      debug: () => received.push("debug"),
      info: () => received.push("info"),
      warn: () => received.push("warn"),
      error: () => received.push("error"),
    },
  });
  const events: ClientEvent[] = [
    { type: "warning", message: "odd" },
    { type: "pd-leader", address: "pd:2379" },
    { type: "rpc", method: "RawGet", address: "s:1", durationMs: 1, isError: false },
  ];
  for (const event of events) observe(event);
  assert.deepEqual(received, ["warn", "warning", "info", "pd-leader", "rpc"]);
});

const INVALID_OPTIONS: readonly [options: unknown, expected: ErrorConstructor][] = [
  [{ unknown: 1 }, TypeError],
  [[], TypeError],
  ["http://pd:2379", TypeError],
  [{ timeoutMs: "5" }, TypeError],
  [{ timeoutMs: 0 }, RangeError],
  [{ timeoutMs: -1 }, RangeError],
  [{ timeoutMs: NaN }, RangeError],
  [{ timeoutMs: Infinity }, RangeError],
  [{ connectTimeoutMs: -5 }, RangeError],
  [{ closeTimeoutMs: -5 }, RangeError],
  [{ connectionsPerStore: 0 }, RangeError],
  [{ connectionsPerStore: 1.5 }, RangeError],
  [{ connectionsPerStore: 4n }, TypeError],
  [{ maxBatchSize: -1 }, RangeError],
  [{ maxBatchSize: NaN }, RangeError],
  [{ maxResponseBytes: 2 ** 32 }, RangeError],
  [{ maxKeyBytes: 0 }, RangeError],
  [{ apiVersion: 3 }, RangeError],
  [{ apiVersion: "v3" }, RangeError],
  [{ apiVersion: true }, TypeError],
  [{ apiVersion: 1, keyspace: "orders" }, TypeError],
  [{ apiVersion: 2, keyspace: 7 }, TypeError],
  [{ apiVersion: 2, keyspace: "" }, RangeError],
  [{ tls: true }, TypeError],
  [{ tls: { ca: 5 } }, TypeError],
  [{ tls: { cert: "pem" } }, TypeError],
  [{ tls: { reload: "pem" } }, TypeError],
  [{ addressMap: "a:1" }, TypeError],
  [{ addressMap: { "a:1": 5 } }, TypeError],
  [{ addressMap: { "a": "b:1" } }, RangeError],
  [{ addressMap: { "a:1": "http://b:1" } }, RangeError],
  [{ addressMap: { "a:1": "b:0" } }, RangeError],
  [{ addressMap: { "a:65536": "b:1" } }, RangeError],
  [{ addressMap: new Set(["a:1"]) }, TypeError],
  [{ resolveAddress: {} }, TypeError],
  [{ observe: console }, TypeError],
  [{ logger: {} }, TypeError],
  [{ tracer: {} }, TypeError],
  [{ labels: "zone" }, TypeError],
  [{ labels: ["zone"] }, TypeError],
  [{ labels: { zone: 1 } }, TypeError],
  [{ interceptors: () => {} }, TypeError],
  [{ interceptors: [1] }, TypeError],
  [{ expectClusterId: 5 }, TypeError],
  [{ expectClusterId: -5n }, RangeError],
  [{ environment: 5 }, TypeError],
  [{ environment: { clock: systemEnvironment.clock } }, TypeError],
  [{ controlTransport: {} }, TypeError],
  [{ revealKeys: 1 }, TypeError],
  [{ waitForPd: "yes" }, TypeError],
];
