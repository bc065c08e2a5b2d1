// SPDX-License-Identifier: Apache-2.0
// The public calls that take or return bytes. Keys "a" to "e" exist, with values "A" to "E".

import {
  type Client,
  codec,
  type Entry,
  keyAfter,
  type KeyExistsError,
  prefixEnd,
  Rpc,
} from "../../../mod.ts";
import { createKeyvStore } from "../../../src/adapters/keyv.ts";
import { createUnstorageDriver } from "../../../src/adapters/unstorage.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import { openKv } from "../../../src/kv/mod.ts";
import type { BeginOptions, Reader, Transaction } from "../../../src/txn/mod.ts";
import type { Caller } from "./caller.ts";

export { connect } from "../../../mod.ts";

export type Call<T = Client> = (caller: Caller, target: T) => unknown;
type Calls<T = Client> = Readonly<Record<string, Call<T>>>;

/** Prefixes each call's name with `name`, and runs the call on the target that `open` provides. */
function callsOn<T>(
  name: string,
  calls: Calls<T>,
  open: (client: Client, callback: (target: T) => unknown) => unknown,
): Calls {
  return Object.fromEntries(
    Object.entries(calls).map(([method, call]): [string, Call] => [
      `${name}.${method}`,
      (caller, client) => open(client, (target) => caller.read(call(caller, target))),
    ]),
  );
}

function inTxn(name: string, calls: Calls<Transaction>, options: BeginOptions = {}): Calls {
  return callsOn(name, calls, async (client, callback) => {
    const txn = await client.begin(options);
    try {
      txn.put("c-own", "own write");
      await callback(txn);
      await txn.commit();
    } finally {
      await txn[Symbol.asyncDispose]();
    }
  });
}

/** Runs a call three times, so that later runs read from a cache, the write buffer or a held lock. */
function repeatThreeTimes<T>(call: Call<T>): Call<T> {
  return async (caller, target) => {
    for (let run = 0; run < 3; run++) await caller.read(call(caller, target));
  };
}

function* reusingSource(caller: Caller): Generator<Entry> {
  for (const letter of "axy") caller.call(yield { key: caller.key(letter), value: caller.value(letter) });
}

function makeUpdater(caller: Caller): (old: unknown) => Uint8Array {
  return (old) => {
    caller.consumeResult(old);
    return caller.value("X");
  };
}

const BYTES = { key: codec.bytes, value: codec.bytes };

const READS: Calls<Pick<Reader, "get" | "has" | "batchGet" | "scan" | "scanKeys" | "count">> = {
  get: repeatThreeTimes((caller, view) => view.get(caller.key("a"))),
  has: (caller, view) => view.has(caller.key("a")),
  batchGet: repeatThreeTimes(async (caller, view) => {
    const values = await view.batchGet(caller.keys("abex"));
    caller.consumeResult(values.keys());
    return [values.has(caller.key("b")), values];
  }),
  scan: async (caller, view) => {
    await caller.read(view.scan(caller.range(), { batchSize: 2 }));
    await caller.read(view.scan(caller.range(), { batchSize: 2, reverse: true, after: caller.key("e") }));
  },
  scanKeys: (caller, view) => view.scanKeys(caller.range(), { batchSize: 1, reverse: true }),
  count: (caller, view) => view.count(caller.range()),
  toPage: async (caller, view) => {
    const { items, cursor } = await caller.call(view.scan(caller.range(), { limit: 2 })).toPage();
    caller.consumeResult(items);
    return view.scan(caller.range(), { cursor }).pages();
  },
};

const WRITES: Calls<Transaction> = {
  put: async (caller, txn) => {
    for (const letter of "xa") caller.call(txn.put(caller.key(letter), caller.value(letter)));
    await caller.read(txn.get(caller.key("x")));
    await caller.read(txn.batchGet(caller.keys("ax")));
    await caller.read(txn.scan({}, { batchSize: 2 }));
  },
  insert: (caller, txn) => caller.call(txn.insert(caller.key("x"), caller.value("X"))),
  delete: (caller, txn) => caller.call(txn.delete(caller.key("a"))),
  update: repeatThreeTimes((caller, txn) => txn.update(caller.key("a"), makeUpdater(caller))),
};

const LOCKS: Calls<Transaction> = {
  lock: (caller, txn) => txn.lock(caller.keys("ab")),
  getForUpdate: repeatThreeTimes((caller, txn) => txn.getForUpdate(caller.key("a"))),
  hasForUpdate: (caller, txn) => txn.hasForUpdate(caller.key("a")),
  batchGetForUpdate: repeatThreeTimes((caller, txn) => txn.batchGetForUpdate(caller.keys("abx"))),
  scanForUpdate: repeatThreeTimes((caller, txn) => txn.scanForUpdate(caller.range(), { limit: 4 })),
};

export const RAW_CALLS: Calls = {
  ...callsOn<Client["raw"]>("raw", {
    ...READS,
    put: (caller, raw) => raw.put(caller.key("a"), caller.value("X")),
    delete: (caller, raw) => raw.delete(caller.key("a")),
    ttl: (caller, raw) => raw.ttl(caller.key("a")).then((ttl) => ttl === Infinity),
    batchPut: (caller, raw) =>
      raw.batchPut([[caller.key("a"), caller.value("X")], {
        key: caller.key("y"),
        value: caller.value("Y"),
      }]),
    "batchPut of a generator": (caller, raw) => raw.batchPut(reusingSource(caller)),
    load: (caller, raw) => raw.load(reusingSource(caller)),
    batchDelete: (caller, raw) => raw.batchDelete(caller.keys("ae")),
    deleteRange: (caller, raw) => raw.deleteRange({ start: caller.key("b"), end: caller.key("e") }),
    deletePrefix: (caller, raw) => raw.deletePrefix(caller.key("b")),
    batchScan: (caller, raw) => raw.batchScan([caller.range(), caller.range()], { eachLimit: 4 }),
    batchScanKeys: (caller, raw) => raw.batchScanKeys([caller.range()], { eachLimit: 4 }),
    checksum: async (caller, raw) => caller.log.push((await raw.checksum(caller.range())).checksum),
    sub: (caller, raw) => caller.call(raw.sub(caller.key("b"))).scan({}),
    "sub with a custom codec": async (caller, raw) => {
      const view = raw.sub("", { key: { ...codec.bytes }, value: { ...codec.bytes } });
      await caller.read(view.put(caller.key("b"), caller.value("X")));
      await caller.read(view.batchGet(caller.keys("ab")));
      await caller.read(view.scan(caller.range()));
    },
    compareAndSwap: (caller, raw) =>
      raw.atomic().compareAndSwap(caller.key("a"), { expect: caller.value("A"), value: caller.value("X") }),
    putIfAbsent: repeatThreeTimes((caller, raw) =>
      raw.atomic().putIfAbsent(caller.key("x"), caller.value("X"))
    ),
    update: (caller, raw) => raw.atomic().update(caller.key("a"), makeUpdater(caller)),
    increment: (caller, raw) => raw.atomic().sub("", { value: codec.int64 }).increment(caller.key("x")),
    touch: (caller, raw) => raw.atomic().touch(caller.key("a"), 1_000),
  }, (client, callback) => callback(client.raw)),
  "plan.toKeys": async (caller, client) => {
    const plan = client.plan(Rpc.rawPut, { value: caller.value("X") }).toKeys(caller.keys("b"), (keys) => {
      const key = Uint8Array.from(keys[0] ?? []);
      caller.consumeResult(keys);
      return { key };
    });
    for (let run = 0; run < 2; run++) await caller.read(plan.run());
  },
  "plan.toRegionsOf": async (caller, client) => {
    const plan = client.plan(Rpc.rawScan, { limit: 9 }).toRegionsOf(caller.range(), (range) => {
      const body = { startKey: Uint8Array.from(range.start), endKey: Uint8Array.from(range.end) };
      caller.consumeResult(range);
      return body;
    });
    for (let run = 0; run < 2; run++) await caller.read(plan.concurrency(1).run());
  },
  "codec.structured": (caller) => {
    const { encode, decode } = codec.structured();
    const encoded = caller.call(encode([caller.value("X"), Uint16Array.of(1, 2), Uint8Array.of(3).buffer]));
    const [bytes, wordArray, buffer] = caller.call(decode(caller.bytes(encoded))) as [
      unknown,
      unknown,
      ArrayBuffer,
    ];
    return [encoded, bytes, wordArray, new Uint8Array(buffer)];
  },
  "codec.tuple": (caller) => {
    const { encode, decode, rangeOfPrefix } = codec.tuple<Uint8Array[]>();
    return [
      decode(caller.bytes(encode(caller.keys("ab")))),
      rangeOfPrefix([caller.key("a")]),
      rangeOfPrefix([]),
    ];
  },
  "codec.toKeyRange": (caller) =>
    [{}, caller.range(), { prefix: caller.key("a") }].map((range) => codec.toKeyRange(codec.bytes, range)),
  "keyAfter, prefixEnd": (caller) => [keyAfter(caller.key("a")), prefixEnd(caller.key("a"))],
};

export const TXN_CALLS: Calls = {
  ...callsOn<Awaited<ReturnType<Client["snapshot"]>>>("snapshot", {
    ...READS,
    getVersioned: repeatThreeTimes((caller, view) => view.getVersioned(caller.key("a"))),
    batchGetVersioned: repeatThreeTimes((caller, view) => view.batchGetVersioned(caller.keys("abx"))),
    sub: (caller, view) => caller.call(view.sub(caller.key("b"))).scan({}),
  }, async (client, callback) => callback(await client.snapshot())),
  ...inTxn("txn", {
    ...READS,
    ...WRITES,
    ...LOCKS,
    increment: (caller, txn) => txn.sub("", { value: codec.int64 }).increment(caller.key("x")),
    "assertExists, assertNotExists": (caller, txn) => {
      caller.call(txn.assertExists(caller.key("b")));
      caller.call(txn.assertNotExists(caller.key("x")));
      for (const key of caller.keys("bx")) txn.put(key, "X");
    },
    sub: (caller, txn) => caller.call(txn.sub(caller.key("b"))).put("x", "X"),
  }, { mode: "optimistic" }),
  ...inTxn("pessimistic", {
    ...LOCKS,
    scan: async (caller, txn) => {
      await txn.lock(caller.keys("ab"));
      await caller.read(txn.scan({}));
    },
  }, { mode: "pessimistic" }),
  ...inTxn("pipelined", WRITES, { pipelined: { flushBytes: 1 } }),
  "KeyExistsError.key": async (caller, client) => {
    const txnPromise = client.transaction((txn) => caller.call(txn.insert(caller.key("b"), "X")));
    await caller.read(txnPromise.catch((error: KeyExistsError) => error.key));
  },
  "keyHistory": async (caller, client) => {
    for (const letter of "XY") {
      await client.transaction((txn) => txn.put(caller.key("b"), caller.value(letter)));
    }
    return (await caller.call(client.keyHistory(caller.key("b")))).versions.slice(0, 2);
  },
  "locks": async (caller, client) => {
    const txn = await client.begin({ mode: "pessimistic" });
    await txn.lock(caller.keys("bce"));
    await caller.read(client.locks.scan(caller.range()));
    const locks = await Array.fromAsync(client.locks.scan({}));
    const resolvePromise = client.locks.resolve(locks);
    caller.consumeResult(locks);
    caller.consumeResult((await resolvePromise).waitMs > 0);
    txn.put(caller.key("b"), "X");
    const { commitTs } = await txn.commit();
    const outcome = await caller.call(
      client.locks.outcome({ startTs: txn.startTs, primary: caller.key("b") }),
    );
    return Object.values(outcome).includes(commitTs);
  },
  "ranges.run": repeatThreeTimes((caller, { ranges }) =>
    ranges.run({ start: caller.key("a") }, ({ range }) => caller.consumeResult(range), { concurrency: 1 })
  ),
  "ranges.checksum": async (caller, { ranges }) =>
    caller.log.push((await ranges.checksum(caller.range())).checksum),
  "ranges.split": (caller, { ranges, pd }) =>
    ranges.split({ prefix: caller.key("b") }, { regions: 1 }).then(() => pd.regions({})),
  "ranges.scatter": async (caller, { ranges }) =>
    caller.log.push((await ranges.scatter(caller.range())).regions),
  "ranges.delete": (caller, { ranges }) => ranges.delete({ prefix: caller.key("b") }),
  "ranges.destroy": (caller, { ranges }) => ranges.unsafeDestroy({ prefix: caller.key("b") }),
  "ranges.flashback": async (caller, client) => {
    const to = await client.pd.timestamp();
    await client.transaction((txn) => txn.delete(caller.key("b")));
    await caller.read(client.ranges.flashback({ prefix: caller.key("b") }, { to }));
  },
  "warmUp": async (caller, client) =>
    caller.log.push((await client.warmUp({ ranges: [caller.range()] })).regions),
  "changes": async (caller, client) => {
    const since = await client.pd.timestamp();
    const feed = caller.call(client.changes(caller.range(), { since }));
    for (const letter of "XY") {
      await client.transaction((txn) =>
        caller.keys("bc").forEach((key) => txn.put(key, caller.value(letter)))
      );
    }
    let remaining = 2;
    for await (const { kind, changes } of feed) {
      caller.consumeResult(changes);
      if (kind === "transaction" && --remaining === 0) break;
    }
  },
  "watch": async (caller, client) => {
    let remaining = 2;
    for await (const state of caller.call(client.watch(caller.keys("bc")))) {
      // The map is updated in place, so reuse only a value that is about to be replaced.
      caller.consumeResult([
        state.changed,
        state.entries.get(caller.key("b")),
        state.entries.has(caller.key("c")),
      ]);
      if (--remaining === 0) break;
      await client.transaction((txn) => txn.put(caller.key("b"), "changed"));
    }
  },
  ...callsOn<Client["pd"]>("pd", {
    region: (caller, pd) => pd.region(caller.key("e")),
    previousRegion: (caller, pd) => pd.previousRegion(caller.key("e")),
    regions: (caller, pd) => pd.regions(caller.range(), { pageSize: 1 }),
    split: (caller, pd) => pd.splitRegions(caller.keys("x")).then(() => pd.regions({})),
    storage: async (caller, { storage }) => {
      const afterRevision = (await storage.list({})).revision;
      for (const letter of "bc") await caller.read(storage.put(caller.key(letter), caller.value(letter)));
      await caller.read(storage.get(caller.key("b")));
      await caller.read(storage.list({ start: caller.key("b"), end: caller.key("d") }));
      for await (
        const revision of caller.call(storage.watch({ prefix: caller.key("b") }, { afterRevision }))
      ) {
        caller.consumeResult(revision);
        break;
      }
      for (const letter of "bc") {
        await caller.read(storage.delete(caller.key(letter), { withPrevious: true }));
      }
    },
  }, (client, callback) => callback(client.pd)),
  ...inTxn("layers", {
    collection: async (caller, txn) => {
      const unique = { byHead: (value: Uint8Array) => value.subarray(0, 1) };
      const view = caller.call(defineCollection({ ...BYTES, prefix: caller.bytes("m/"), unique })).in(txn);
      await caller.read(view.put(caller.key("a"), caller.value("A")));
      await caller.read(view.insert(caller.key("b"), caller.bytes("B")));
      await caller.read(view.update(caller.key("a"), makeUpdater(caller)));
      for (const read of Object.values(READS)) await caller.read(read(caller, view));
      await caller.read(view.byHead.get(caller.bytes("B")));
      await caller.read(view.byHead.scan({ start: [caller.bytes("B")] }));
      await caller.read(view.delete(caller.key("b")));
    },
    expiry: async (caller, txn) => {
      const view = caller.call(defineExpiring({ ...BYTES, prefix: caller.bytes("m/") })).in(txn);
      for (const letter of "abc") caller.call(view.put(caller.key(letter), caller.value(letter)));
      await caller.read(view.touch(caller.key("a"), { expiresAtMs: 8e12 }));
      await caller.read(view.get(caller.key("a")));
      await caller.read(view.has(caller.key("a")));
      await caller.read(view.expiresAtMs(caller.key("a")));
      await caller.read(view.batchGet(caller.keys("ab")));
      await caller.read(view.scan(caller.range(), { batchSize: 1 }));
      caller.call(view.delete(caller.key("b")));
    },
  }),
  "expiry.get": async (caller, client) => {
    const view = defineExpiring({ ...BYTES, prefix: "m/" });
    await client.transaction((txn) => view.in(txn).put(caller.key("a"), caller.value("A")));
    await caller.read(view.get(client, caller.key("a")));
  },
  "kv": async (caller, client) => {
    const kv = await caller.call(openKv(client, { prefix: caller.bytes("z/") }));
    try {
      await caller.read(kv.set(caller.keys("ka"), caller.value("A")));
      await caller.read(kv.set(caller.keys("kb"), { nested: caller.value("B") }));
      const atomic = kv.atomic().check({ key: caller.keys("kc"), versionstamp: null }).set(
        caller.keys("kc"),
        caller.value("C"),
      );
      await caller.read(caller.call(atomic).commit());
      await caller.read(kv.get(caller.keys("ka")));
      await caller.read(kv.getMany([caller.keys("ka"), caller.keys("ka"), caller.keys("kx")]));
      await caller.read(kv.delete(caller.keys("ka")));
      await caller.read(kv.list({ prefix: caller.keys("k") }, { batchSize: 1 }));
      let remaining = 2;
      for await (const entries of caller.call(kv.watch([caller.keys("kb"), caller.keys("kc")]))) {
        caller.consumeResult(entries);
        if (--remaining === 0) break;
        await kv.delete(caller.keys("kb"));
      }
      await caller.read(kv.enqueue(caller.value("M")));
      await caller.read(new Promise((resolve, reject) => kv.listenQueue(resolve).catch(reject)));
    } finally {
      await kv.close();
      // The key of a leased message has a timestamp, which differs between runs.
      await client.ranges.delete({ prefix: "queue/" });
    }
  },
  "keyv": async (caller, client) => {
    const store = createKeyvStore(client, { sweepEveryMs: 0 });
    await caller.read(store.set("k", caller.value("X")));
    await caller.read(store.setMany([{ key: "l", value: caller.value("Y") }]));
    return store.getMany(["k", "l"]);
  },
  "unstorage": async (caller, client) => {
    const driver = createUnstorageDriver(client, { sweepEveryMs: 0 });
    await caller.read(driver.setItemRaw("k", caller.value("X")));
    return driver.getItemRaw("k");
  },
};
