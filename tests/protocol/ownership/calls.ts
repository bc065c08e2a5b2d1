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

export type Call<T = Client> = (c: Caller, target: T) => unknown;
type Calls<T = Client> = Readonly<Record<string, Call<T>>>;

/** Prefixes each call's name with `name`, and runs the call on the target that `open` provides. */
function on<T>(
  name: string,
  calls: Calls<T>,
  open: (client: Client, use: (target: T) => unknown) => unknown,
): Calls {
  return Object.fromEntries(
    Object.entries(calls).map(([method, call]): [string, Call] => [
      `${name}.${method}`,
      (c, client) => open(client, (target) => c.read(call(c, target))),
    ]),
  );
}

function inTxn(name: string, calls: Calls<Transaction>, options: BeginOptions = {}): Calls {
  return on(name, calls, async (client, use) => {
    const txn = await client.begin(options);
    try {
      txn.put("c-own", "own write");
      await use(txn);
      await txn.commit();
    } finally {
      await txn[Symbol.asyncDispose]();
    }
  });
}

/** Runs a call three times, so that later runs read from a cache, the write buffer or a held lock. */
function thrice<T>(call: Call<T>): Call<T> {
  return async (c, target) => {
    for (let run = 0; run < 3; run++) await c.read(call(c, target));
  };
}

function* reusingSource(c: Caller): Generator<Entry> {
  for (const letter of "axy") c.call(yield { key: c.key(letter), value: c.value(letter) });
}

function replacing(c: Caller): (old: unknown) => Uint8Array {
  return (old) => {
    c.take(old);
    return c.value("X");
  };
}

const BYTES = { key: codec.bytes, value: codec.bytes };

const READS: Calls<Pick<Reader, "get" | "has" | "batchGet" | "scan" | "scanKeys" | "count">> = {
  get: thrice((c, view) => view.get(c.key("a"))),
  has: (c, view) => view.has(c.key("a")),
  batchGet: thrice(async (c, view) => {
    const found = await view.batchGet(c.keys("abex"));
    c.take(found.keys());
    return [found.has(c.key("b")), found];
  }),
  scan: async (c, view) => {
    await c.read(view.scan(c.range(), { batchSize: 2 }));
    await c.read(view.scan(c.range(), { batchSize: 2, reverse: true, after: c.key("e") }));
  },
  scanKeys: (c, view) => view.scanKeys(c.range(), { batchSize: 1, reverse: true }),
  count: (c, view) => view.count(c.range()),
  toPage: async (c, view) => {
    const { items, cursor } = await c.call(view.scan(c.range(), { limit: 2 })).toPage();
    c.take(items);
    return view.scan(c.range(), { cursor }).pages();
  },
};

const WRITES: Calls<Transaction> = {
  put: async (c, txn) => {
    for (const letter of "xa") c.call(txn.put(c.key(letter), c.value(letter)));
    await c.read(txn.get(c.key("x")));
    await c.read(txn.batchGet(c.keys("ax")));
    await c.read(txn.scan({}, { batchSize: 2 }));
  },
  insert: (c, txn) => c.call(txn.insert(c.key("x"), c.value("X"))),
  delete: (c, txn) => c.call(txn.delete(c.key("a"))),
  update: thrice((c, txn) => txn.update(c.key("a"), replacing(c))),
};

const LOCKS: Calls<Transaction> = {
  lock: (c, txn) => txn.lock(c.keys("ab")),
  getForUpdate: thrice((c, txn) => txn.getForUpdate(c.key("a"))),
  hasForUpdate: (c, txn) => txn.hasForUpdate(c.key("a")),
  batchGetForUpdate: thrice((c, txn) => txn.batchGetForUpdate(c.keys("abx"))),
  scanForUpdate: thrice((c, txn) => txn.scanForUpdate(c.range(), { limit: 4 })),
};

export const RAW_CALLS: Calls = {
  ...on<Client["raw"]>("raw", {
    ...READS,
    put: (c, raw) => raw.put(c.key("a"), c.value("X")),
    delete: (c, raw) => raw.delete(c.key("a")),
    ttl: (c, raw) => raw.ttl(c.key("a")).then((ttl) => ttl === Infinity),
    batchPut: (c, raw) =>
      raw.batchPut([[c.key("a"), c.value("X")], { key: c.key("y"), value: c.value("Y") }]),
    "batchPut of a generator": (c, raw) => raw.batchPut(reusingSource(c)),
    load: (c, raw) => raw.load(reusingSource(c)),
    batchDelete: (c, raw) => raw.batchDelete(c.keys("ae")),
    deleteRange: (c, raw) => raw.deleteRange({ start: c.key("b"), end: c.key("e") }),
    deletePrefix: (c, raw) => raw.deletePrefix(c.key("b")),
    batchScan: (c, raw) => raw.batchScan([c.range(), c.range()], { eachLimit: 4 }),
    batchScanKeys: (c, raw) => raw.batchScanKeys([c.range()], { eachLimit: 4 }),
    checksum: async (c, raw) => c.log.push((await raw.checksum(c.range())).checksum),
    sub: (c, raw) => c.call(raw.sub(c.key("b"))).scan({}),
    "sub with a custom codec": async (c, raw) => {
      const view = raw.sub("", { key: { ...codec.bytes }, value: { ...codec.bytes } });
      await c.read(view.put(c.key("b"), c.value("X")));
      await c.read(view.batchGet(c.keys("ab")));
      await c.read(view.scan(c.range()));
    },
    compareAndSwap: (c, raw) =>
      raw.atomic().compareAndSwap(c.key("a"), { expect: c.value("A"), value: c.value("X") }),
    putIfAbsent: thrice((c, raw) => raw.atomic().putIfAbsent(c.key("x"), c.value("X"))),
    update: (c, raw) => raw.atomic().update(c.key("a"), replacing(c)),
    increment: (c, raw) => raw.atomic().sub("", { value: codec.int64 }).increment(c.key("x")),
    touch: (c, raw) => raw.atomic().touch(c.key("a"), 1_000),
  }, (client, use) => use(client.raw)),
  "plan.toKeys": async (c, client) => {
    const plan = client.plan(Rpc.rawPut, { value: c.value("X") }).toKeys(c.keys("b"), (keys) => {
      const key = Uint8Array.from(keys[0] ?? []);
      c.take(keys);
      return { key };
    });
    for (let run = 0; run < 2; run++) await c.read(plan.run());
  },
  "plan.toRegionsOf": async (c, client) => {
    const plan = client.plan(Rpc.rawScan, { limit: 9 }).toRegionsOf(c.range(), (range) => {
      const body = { startKey: Uint8Array.from(range.start), endKey: Uint8Array.from(range.end) };
      c.take(range);
      return body;
    });
    for (let run = 0; run < 2; run++) await c.read(plan.concurrency(1).run());
  },
  "codec.structured": (c) => {
    const { encode, decode } = codec.structured();
    const encoded = c.call(encode([c.value("X"), Uint16Array.of(1, 2), Uint8Array.of(3).buffer]));
    const [bytes, words, buffer] = c.call(decode(c.bytes(encoded))) as [unknown, unknown, ArrayBuffer];
    return [encoded, bytes, words, new Uint8Array(buffer)];
  },
  "codec.tuple": (c) => {
    const { encode, decode, rangeOfPrefix } = codec.tuple<Uint8Array[]>();
    return [decode(c.bytes(encode(c.keys("ab")))), rangeOfPrefix([c.key("a")]), rangeOfPrefix([])];
  },
  "codec.toKeyRange": (c) =>
    [{}, c.range(), { prefix: c.key("a") }].map((of) => codec.toKeyRange(codec.bytes, of)),
  "keyAfter, prefixEnd": (c) => [keyAfter(c.key("a")), prefixEnd(c.key("a"))],
};

export const TXN_CALLS: Calls = {
  ...on<Awaited<ReturnType<Client["snapshot"]>>>("snapshot", {
    ...READS,
    getVersioned: thrice((c, view) => view.getVersioned(c.key("a"))),
    batchGetVersioned: thrice((c, view) => view.batchGetVersioned(c.keys("abx"))),
    sub: (c, view) => c.call(view.sub(c.key("b"))).scan({}),
  }, async (client, use) => use(await client.snapshot())),
  ...inTxn("txn", {
    ...READS,
    ...WRITES,
    ...LOCKS,
    increment: (c, txn) => txn.sub("", { value: codec.int64 }).increment(c.key("x")),
    "assertExists, assertNotExists": (c, txn) => {
      c.call(txn.assertExists(c.key("b")));
      c.call(txn.assertNotExists(c.key("x")));
      for (const key of c.keys("bx")) txn.put(key, "X");
    },
    sub: (c, txn) => c.call(txn.sub(c.key("b"))).put("x", "X"),
  }, { mode: "optimistic" }),
  ...inTxn("pessimistic", {
    ...LOCKS,
    scan: async (c, txn) => {
      await txn.lock(c.keys("ab"));
      await c.read(txn.scan({}));
    },
  }, { mode: "pessimistic" }),
  ...inTxn("pipelined", WRITES, { pipelined: { flushBytes: 1 } }),
  "KeyExistsError.key": async (c, client) => {
    const failing = client.transaction((txn) => c.call(txn.insert(c.key("b"), "X")));
    await c.read(failing.catch((error: KeyExistsError) => error.key));
  },
  "keyHistory": async (c, client) => {
    for (const letter of "XY") await client.transaction((txn) => txn.put(c.key("b"), c.value(letter)));
    return (await c.call(client.keyHistory(c.key("b")))).versions.slice(0, 2);
  },
  "locks": async (c, client) => {
    const txn = await client.begin({ mode: "pessimistic" });
    await txn.lock(c.keys("bce"));
    await c.read(client.locks.scan(c.range()));
    const locks = await Array.fromAsync(client.locks.scan({}));
    const resolving = client.locks.resolve(locks);
    c.take(locks);
    c.take((await resolving).waitMs > 0);
    txn.put(c.key("b"), "X");
    const { commitTs } = await txn.commit();
    const outcome = await c.call(client.locks.outcome({ startTs: txn.startTs, primary: c.key("b") }));
    return Object.values(outcome).includes(commitTs);
  },
  "ranges.run": thrice((c, { ranges }) =>
    ranges.run({ start: c.key("a") }, ({ range }) => c.take(range), { concurrency: 1 })
  ),
  "ranges.checksum": async (c, { ranges }) => c.log.push((await ranges.checksum(c.range())).checksum),
  "ranges.split": (c, { ranges, pd }) =>
    ranges.split({ prefix: c.key("b") }, { regions: 1 }).then(() => pd.regions({})),
  "ranges.scatter": async (c, { ranges }) => c.log.push((await ranges.scatter(c.range())).regions),
  "ranges.delete": (c, { ranges }) => ranges.delete({ prefix: c.key("b") }),
  "ranges.destroy": (c, { ranges }) => ranges.unsafeDestroy({ prefix: c.key("b") }),
  "ranges.flashback": async (c, client) => {
    const to = await client.pd.timestamp();
    await client.transaction((txn) => txn.delete(c.key("b")));
    await c.read(client.ranges.flashback({ prefix: c.key("b") }, { to }));
  },
  "warmUp": async (c, client) => c.log.push((await client.warmUp({ ranges: [c.range()] })).regions),
  "changes": async (c, client) => {
    const since = await client.pd.timestamp();
    const feed = c.call(client.changes(c.range(), { since }));
    for (const letter of "XY") {
      await client.transaction((txn) => c.keys("bc").forEach((key) => txn.put(key, c.value(letter))));
    }
    let left = 2;
    for await (const { kind, changes } of feed) {
      c.take(changes);
      if (kind === "transaction" && --left === 0) break;
    }
  },
  "watch": async (c, client) => {
    let left = 2;
    for await (const state of c.call(client.watch(c.keys("bc")))) {
      // The map is updated in place, so reuse only a value that is about to be replaced.
      c.take([state.changed, state.entries.get(c.key("b")), state.entries.has(c.key("c"))]);
      if (--left === 0) break;
      await client.transaction((txn) => txn.put(c.key("b"), "changed"));
    }
  },
  ...on<Client["pd"]>("pd", {
    region: (c, pd) => pd.region(c.key("e")),
    previousRegion: (c, pd) => pd.previousRegion(c.key("e")),
    regions: (c, pd) => pd.regions(c.range(), { pageSize: 1 }),
    split: (c, pd) => pd.splitRegions(c.keys("x")).then(() => pd.regions({})),
    storage: async (c, { storage }) => {
      const afterRevision = (await storage.list({})).revision;
      for (const letter of "bc") await c.read(storage.put(c.key(letter), c.value(letter)));
      await c.read(storage.get(c.key("b")));
      await c.read(storage.list({ start: c.key("b"), end: c.key("d") }));
      for await (const revision of c.call(storage.watch({ prefix: c.key("b") }, { afterRevision }))) {
        c.take(revision);
        break;
      }
      for (const letter of "bc") await c.read(storage.delete(c.key(letter), { withPrevious: true }));
    },
  }, (client, use) => use(client.pd)),
  ...inTxn("layers", {
    collection: async (c, txn) => {
      const unique = { byHead: (value: Uint8Array) => value.subarray(0, 1) };
      const all = c.call(defineCollection({ ...BYTES, prefix: c.bytes("m/"), unique })).in(txn);
      await c.read(all.put(c.key("a"), c.value("A")));
      await c.read(all.insert(c.key("b"), c.bytes("B")));
      await c.read(all.update(c.key("a"), replacing(c)));
      for (const read of Object.values(READS)) await c.read(read(c, all));
      await c.read(all.byHead.get(c.bytes("B")));
      await c.read(all.byHead.scan({ start: [c.bytes("B")] }));
      await c.read(all.delete(c.key("b")));
    },
    expiry: async (c, txn) => {
      const all = c.call(defineExpiring({ ...BYTES, prefix: c.bytes("m/") })).in(txn);
      for (const letter of "abc") c.call(all.put(c.key(letter), c.value(letter)));
      await c.read(all.touch(c.key("a"), { expiresAtMs: 8e12 }));
      await c.read(all.get(c.key("a")));
      await c.read(all.has(c.key("a")));
      await c.read(all.expiresAtMs(c.key("a")));
      await c.read(all.batchGet(c.keys("ab")));
      await c.read(all.scan(c.range(), { batchSize: 1 }));
      c.call(all.delete(c.key("b")));
    },
  }),
  "expiry.get": async (c, client) => {
    const all = defineExpiring({ ...BYTES, prefix: "m/" });
    await client.transaction((txn) => all.in(txn).put(c.key("a"), c.value("A")));
    await c.read(all.get(client, c.key("a")));
  },
  "kv": async (c, client) => {
    const kv = await c.call(openKv(client, { prefix: c.bytes("z/") }));
    try {
      await c.read(kv.set(c.keys("ka"), c.value("A")));
      await c.read(kv.set(c.keys("kb"), { nested: c.value("B") }));
      const atomic = kv.atomic().check({ key: c.keys("kc"), versionstamp: null }).set(
        c.keys("kc"),
        c.value("C"),
      );
      await c.read(c.call(atomic).commit());
      await c.read(kv.get(c.keys("ka")));
      await c.read(kv.getMany([c.keys("ka"), c.keys("ka"), c.keys("kx")]));
      await c.read(kv.delete(c.keys("ka")));
      await c.read(kv.list({ prefix: c.keys("k") }, { batchSize: 1 }));
      let left = 2;
      for await (const entries of c.call(kv.watch([c.keys("kb"), c.keys("kc")]))) {
        c.take(entries);
        if (--left === 0) break;
        await kv.delete(c.keys("kb"));
      }
      await c.read(kv.enqueue(c.value("M")));
      await c.read(new Promise((resolve, reject) => kv.listenQueue(resolve).catch(reject)));
    } finally {
      await kv.close();
      // The key of a leased message has a timestamp, which differs between runs.
      await client.ranges.delete({ prefix: "queue/" });
    }
  },
  "keyv": async (c, client) => {
    const store = createKeyvStore(client, { sweepEveryMs: 0 });
    await c.read(store.set("k", c.value("X")));
    await c.read(store.setMany([{ key: "l", value: c.value("Y") }]));
    return store.getMany(["k", "l"]);
  },
  "unstorage": async (c, client) => {
    const driver = createUnstorageDriver(client, { sweepEveryMs: 0 });
    await c.read(driver.setItemRaw("k", c.value("X")));
    return driver.getItemRaw("k");
  },
};
