// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, connect } from "../../mod.ts";
import { Pd } from "../../src/pd/mod.ts";
import { fault, MemoryNetwork, Playground } from "../../src/playground/mod.ts";

/** An untyped call, as from JavaScript. */
type UntypedFunction = (...args: unknown[]) => unknown;

test("every options object rejects an unknown option and suggests the closest name", async () => {
  await using cluster = await Playground.start({ apiVersion: 2, keyspaces: ["orders"] });
  const { pd: addresses, environment, transport } = cluster.connectOptions();
  await using client = await connect(cluster);
  await using pd = await Pd.connect(addresses, { environment, transport });
  await using txn = await client.begin({ mode: "pessimistic" });
  const snapshot = await client.snapshot();
  const { raw, locks } = client;
  const atomic = raw.atomic();
  const barrier = { name: "b", ts: snapshot.ts, ttlMs: 1_000 };

  const calls: Record<string, [wrong: string, meant: string, call: (options: never) => unknown]> = {
    "Playground.start": ["store", "stores", (o) => Playground.start(o)],
    "Playground.start, ports": ["pdport", "pdPort", (ports) => Playground.start({ ports })],
    "Playground.start, limits": ["maxKeyByte", "maxKeyBytes", (limits) => Playground.start({ limits })],
    "Playground.start, tls": ["crt", "cert", (tls) => Playground.start({ ports: { tls } })],
    "cluster.split": ["keySpace", "keyspace", (o) => cluster.split("a", o)],
    "cluster.merge": ["keySpace", "keyspace", (o) => cluster.merge("a", o)],
    "cluster.regionOf": ["encoded", "isEncoded", (o) => cluster.regionOf("a", o)],
    "cluster.transferLeader": ["encoded", "isEncoded", (o) => cluster.transferLeader(1n, 1n, o)],
    "cluster.stopStore": ["electLeaders", "electsLeaders", (o) => cluster.stopStore(1n, o)],
    "cluster.addStore": ["label", "labels", (o) => cluster.addStore(o)],
    "cluster.transferPdLeader": ["electionms", "electionMs", (o) => cluster.transferPdLeader(undefined, o)],
    "cluster.createKeyspace": ["ID", "id", (o) => cluster.createKeyspace("b", o)],
    "cluster.faults.add": ["methods", "method", (o) => cluster.faults.add(o, fault.dropResponse())],
    "fault.resetConnection": ["executed", "isExecuted", (o) => fault.resetConnection(o)],
    "fault.regionNotFound": ["executed", "isExecuted", (o) => fault.regionNotFound(o)],
    "fault.serverIsBusy": ["backOffMs", "backoffMs", (o) => fault.serverIsBusy(o)],
    "MemoryNetwork": ["latency", "latencyMs", (o) => new MemoryNetwork(environment, o)],
    "connect": ["timeout", "timeoutMs", (o) => connect(cluster, o)],
    "connect, tls": ["ceert", "cert", (tls) => connect(cluster, { tls })],
    "Pd.connect": ["timeout", "timeoutMs", (o) => Pd.connect(addresses, o)],
    "pd.with": ["key", "keys", (o) => pd.with(o)],
    "pd.stores": ["timeout", "timeoutMs", (o) => pd.stores(o)],
    "pd.regions": ["pagesize", "pageSize", (o) => pd.regions({}, o)],
    "pd.split": ["scater", "scatter", (o) => pd.splitRegions(["a"], o)],
    "pd.scatter": ["retryLimits", "retryLimit", (o) => pd.scatterRegions([1n], o)],
    "pd.config.load": ["name", "names", (o) => pd.config.load("/x", o)],
    "pd.config.watch": ["signals", "signal", (o) => pd.config.watch("/x", o)],
    "pd.storage.list": ["limits", "limit", (o) => pd.storage.list({}, o)],
    "pd.storage.put": ["lease", "leaseId", (o) => pd.storage.put("/x", "1", o)],
    "pd.storage.watch": ["afterRevison", "afterRevision", (o) => pd.storage.watch({}, o)],
    "pd.keyspaces.get": ["timeout", "timeoutMs", (o) => pd.keyspaces.get("a", o)],
    "client.with": ["timeout", "timeoutMs", (o) => client.with(o)],
    "client.health": ["timeout", "timeoutMs", (o) => client.health(o)],
    "client.isHealthy": ["timeout", "timeoutMs", (o) => client.isHealthy(o)],
    "client.warmUp": ["range", "ranges", (o) => client.warmUp(o)],
    "client.transaction": ["maxAttempt", "maxAttempts", (o) => client.transaction(() => {}, o)],
    "client.begin": ["modes", "mode", (o) => client.begin(o)],
    "client.begin, commitWait": ["untilTS", "untilTs", (commitWait) => client.begin({ commitWait })],
    "client.snapshot": ["prioriti", "priority", (o) => client.snapshot(o)],
    "raw.get": ["timeout", "timeoutMs", (o) => raw.get("a", o)],
    "raw.put": ["ttlSecond", "ttlSeconds", (o) => raw.put("a", "1", o)],
    "raw.batchPut": ["ttlSecond", "ttlSeconds", (o) => raw.batchPut([["a", "1"]], o)],
    "raw.load": ["onprogress", "onProgress", (o) => raw.load([], o)],
    "atomic.update": ["ttlSecond", "ttlSeconds", (o) => atomic.update("a", () => "1", o)],
    "atomic.touch": ["timeout", "timeoutMs", (o) => atomic.touch("a", 1, o)],
    "raw.scan": ["limits", "limit", (o) => raw.scan({}, o)],
    "raw.batchScan": ["eachLimits", "eachLimit", (o) => raw.batchScan([{}], o)],
    "raw.sub": ["values", "value", (o) => raw.sub("a", o)],
    "raw.with": ["columnFamilly", "columnFamily", (o) => raw.with(o)],
    "raw.coprocessor": ["range", "ranges", (o) => raw.coprocessor("p", o)],
    "raw.deleteRange": ["timeout", "timeoutMs", (o) => raw.deleteRange({}, o)],
    "raw.checksum": ["timeout", "timeoutMs", (o) => raw.checksum({}, o)],
    "raw.ttl": ["timeout", "timeoutMs", (o) => raw.ttl("a", o)],
    "atomic.compareAndSwap": ["expects", "expect", (o) => atomic.compareAndSwap("a", o)],
    "atomic.putIfAbsent": ["ttlSecond", "ttlSeconds", (o) => atomic.putIfAbsent("a", "1", o)],
    "txn.get": ["timeout", "timeoutMs", (o) => txn.get("a", o)],
    "txn.scan": ["limits", "limit", (o) => txn.scan({}, o)],
    "txn.insert": ["lasy", "lazy", (o) => txn.insert("a", "1", o)],
    "txn.scanForUpdate": ["skiplock", "skipLocked", (o) => txn.scanForUpdate({}, o)],
    "txn.update": ["wait", "waitMs", (o) => txn.update("a", () => "1", o)],
    "txn.lock": ["waitsMs", "waitMs", (o) => txn.lock(["a"], o)],
    "txn.getForUpdate": ["waitsMs", "waitMs", (o) => txn.getForUpdate("a", o)],
    "txn.batchGetForUpdate": ["waitsMs", "waitMs", (o) => txn.batchGetForUpdate(["a"], o)],
    "txn.statement": ["maxRun", "maxRuns", (o) => txn.statement(() => {}, o)],
    "txn.sub": ["values", "value", (o) => txn.sub("a", o)],
    "txn.commitAfter": ["timeout", "timeoutMs", (o) => txn.commitAfter(1n as never, o)],
    "txn.commit": ["timeout", "timeoutMs", (o) => txn.commit(o)],
    "txn.rollback": ["timeout", "timeoutMs", (o) => txn.rollback(o)],
    "snapshot.get": ["timeout", "timeoutMs", (o) => snapshot.get("a", o)],
    "snapshot.scan": ["sampleSteps", "sampleStep", (o) => snapshot.scan({}, o)],
    "snapshot.sub": ["values", "value", (o) => snapshot.sub("a", o)],
    "locks.resolve": ["onlythese", "onlyThese", (o) => (locks.resolve as UntypedFunction)({}, o)],
    "locks.scan": ["maxTS", "maxTs", (o) => locks.scan({}, o)],
    "client.gc": ["wait", "waitMs", (o) => client.gc({ keepMs: 0 }, o)],
    "client.gc, keepMs": ["keep", "keepMs", (o) => client.gc(o)],
    "client.acquireGcBarrier": ["ttlMS", "ttlMs", (o) => client.acquireGcBarrier(o)],
    "ranges.run": ["regionPerTask", "regionsPerTask", (o) => client.ranges.run({}, () => {}, o)],
    "ranges.delete": ["notifyonly", "notifyOnly", (o) => client.ranges.delete({ prefix: "a" }, o)],
    "ranges.destroy": ["concurency", "concurrency", (o) => client.ranges.unsafeDestroy({ prefix: "a" }, o)],
    "ranges.flashback": ["concurency", "concurrency", (o) => client.ranges.flashback({ prefix: "a" }, o)],
    "ranges.cancelFlashback": [
      "timeout",
      "timeoutMs",
      (o) => client.ranges.cancelFlashback({ prefix: "a" }, o),
    ],
    "pd.gc.setBarrier": ["global", "isGlobal", (o) => client.pd.safePoints.setBarrier(barrier, o)],
    "pd.gc.deleteBarrier": ["global", "isGlobal", (o) => client.pd.safePoints.deleteBarrier("b", o)],
  };

  const misspelled: string[] = [];
  for (const [name, [option, suggestion, call]] of Object.entries(calls)) {
    let message = "no error";
    try {
      await call({ [option]: "x" } as never);
    } catch (error) {
      message = error instanceof TypeError ? error.message : String(error);
    }
    if (!message.endsWith(`unknown option "${option}", did you mean "${suggestion}"`)) {
      misspelled.push(`${name}: ${message}`);
    }
  }
  assert.deepEqual(misspelled, []);
  assert.equal(await raw.sub("", { key: codec.utf8 }).get("a"), undefined);
});
