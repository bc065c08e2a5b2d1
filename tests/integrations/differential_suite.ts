// SPDX-License-Identifier: Apache-2.0
// Compares the adapters with their packages' in-memory stores. `PACKAGES` is the install directory.

import { createRequire } from "node:module";
import process from "node:process";
import { after } from "node:test";
import { promisify } from "node:util";
import { defineSessionStore } from "../../src/adapters/express_session.ts";
import { defineLevel } from "../../src/adapters/level.ts";
import { defineRateLimiter } from "../../src/adapters/rate_limiter.ts";
import { createUnstorageDriver } from "../../src/adapters/unstorage.ts";
import type { SeededRandom } from "../../src/testing/mod.ts";
import { openCluster } from "./cluster.ts";
import { differential, randomList, type Untyped } from "./differential.ts";
import { compareKeyv } from "./keyv_differential.ts";

const require = createRequire(`${process.env["PACKAGES"]}/`);
const { client, prefix, close } = await openCluster();
after(close);

const HOUR_MS = 3_600_000;

for (const variant of [{}, { sharesStore: true, serialization: false, checkExpired: false, ttl: HOUR_MS }]) {
  compareKeyv(require("keyv").default, { client, prefix }, variant);
}

for (const mount of ["", "a"]) {
  const { createStorage } = require("unstorage");
  const key = (r: SeededRandom): string => r.pick(["a:b", "a/b/c", "a:bc", "a:é", "ab", "a:b?query"]);
  const value = (r: SeededRandom): unknown => r.pick(["", "text", "5", 0, false, null, { deep: [1] }]);
  const options = (r: SeededRandom): object => r.pick([{}, { ttl: 0 }, { ttl: 3_600 }]);
  differential(`unstorage mounted at "${mount}"`, {
    open: (id) => [
      createStorage().mount(mount, createUnstorageDriver(client, { prefix: prefix + id })),
      createStorage().mount(mount, require("unstorage/drivers/memory")()),
    ],
    steps: {
      setItem: (s, r) =>
        Promise.all([...randomList(r, () => s.setItem(key(r), value(r), options(r))), s.getItem(key(r))]),
      setItems: (s, r) => s.setItems(randomList(r, () => ({ key: key(r), value: value(r) })), options(r)),
      setItemRaw: (s, r) => s.setItemRaw(key(r), r.pick([value(r), new Map([[1, 2n]]), undefined])),
      getItem: (s, r) => Promise.all([s.getItem(key(r)), s.getItemRaw(key(r)), s.hasItem(key(r))]),
      getItems: (s, r) => s.getItems(randomList(r, () => key(r))),
      removeItem: (s, r) => s.removeItem(key(r), { removeMeta: r.pick([true, false]) }),
      setMeta: (s, r) => s.setMeta(key(r), { tag: r.int(9) }),
      // The memory driver has no TTL.
      getMeta: async (s, r) => ({ ...await s.getMeta(key(r)), ttl: undefined }),
      getKeys: async (s, r) =>
        (await s.getKeys(r.pick(["", "a", "a:b"]), r.pick([{}, { maxDepth: 1 }]))).sort(),
      clear: (s, r) => s.clear(r.pick(["", "a", "a:b", "x"])),
    },
    close: (s) => s.dispose(),
  });
}

for (
  const [option, encodings] of Object.entries({
    keysBeginWith: {},
    prefix: { keyEncoding: "hex", valueEncoding: "json" },
  })
) {
  const TikvLevel = defineLevel(require("abstract-level"));
  const { MemoryLevel } = require("memory-level");
  const key = (r: SeededRandom): string => r.pick(["00", "0000", "61", "6100", "62", "ff", "ffff"]);
  const operation = (r: SeededRandom): object => ({
    type: r.pick(["put", "put", "del"]),
    key: key(r),
    value: r.pick(["", "x", "é"]),
  });
  const range = (r: SeededRandom): object => ({
    ...r.pick([{}, {}, { gt: key(r) }, { gte: key(r) }]),
    ...r.pick([{}, {}, { lt: key(r) }, { lte: key(r) }]),
    reverse: r.pick([true, false]),
    limit: r.pick([-1, Infinity, 0, 1, 3]),
  });
  const step =
    (run: (db: Untyped, r: SeededRandom) => unknown) => (databases: Untyped[], r: SeededRandom): unknown =>
      run(r.pick(databases), r);
  const open = async (firstDb: Untyped, secondDb: Untyped): Promise<Untyped[]> => {
    const databases = [firstDb, secondDb, firstDb.sublevel("sub", encodings)];
    for (const db of databases) await db.open();
    return databases;
  };
  differential(`Level with ${option}`, {
    open: async (id) => {
      const openAt = (name: string): object =>
        new TikvLevel(client, { ...encodings, [option]: prefix + id + name });
      return [
        await open(openAt("a/"), openAt("b/")),
        await open(new MemoryLevel(encodings), new MemoryLevel(encodings)),
      ];
    },
    steps: {
      put: step((db, r) => Promise.all(randomList(r, () => db.put(key(r), `v${r.int(99)}`)))),
      batch: step((db, r) => Promise.all(randomList(r, () => db.batch(randomList(r, () => operation(r)))))),
      get: step((db, r) =>
        Promise.all([db.get(key(r)), db.getMany(randomList(r, () => key(r))), db.has(key(r))])
      ),
      clear: step((db, r) => db.clear(range(r))),
      iterate: step((db, r) =>
        Promise.all([
          db.keys(range(r)).all(),
          db.values(range(r)).all(),
          db.iterator({ values: false }).all(),
        ])
      ),
      seek: step(async (db, r) => {
        const iterator = db[r.pick(["iterator", "keys"])](range(r));
        const first = await iterator.next();
        iterator.seek(key(r));
        return [first, await iterator.nextv(2), await iterator.all()];
      }),
      snapshot: step(async (db, r) => {
        const snapshot = db.snapshot();
        await db.del(key(r));
        return await db.iterator({ snapshot }).all().finally(() => snapshot.close());
      }),
    },
    close: (databases) => Promise.all(databases.map((db: Untyped) => db.close())),
  });
}

for (const options of [{}, { ttlMs: HOUR_MS, touchAfterMs: 0 }]) {
  const session = require("express-session");
  const startMs = Date.now();
  const sid = (r: SeededRandom): string => r.pick(["a", "ab", "é"]);
  const data = (r: SeededRandom): object => ({
    cookie: {
      path: r.pick(["/", "/x"]),
      expires: r.pick([null, ...[-1, 2, 3].map((hours) => new Date(startMs + hours * HOUR_MS))]),
    },
    visits: r.int(99),
  });
  // express-session allows null or undefined for a missing session, and an array or an object as the result
  // of `all()`.
  const call = async (store: Untyped, method: string, ...args: unknown[]): Promise<Untyped> =>
    await promisify(store[method]).apply(store, args) ?? null;
  differential(`express-session ${JSON.stringify(options)}`, {
    open: (
      id,
    ) => [
      new (defineSessionStore(session))(client, { ...options, prefix: prefix + id }),
      new session.MemoryStore(),
    ],
    steps: {
      write: (s, r) => Promise.all(randomList(r, () => call(s, r.pick(["set", "touch"]), sid(r), data(r)))),
      request: async (s, r) => {
        const id = sid(r);
        return [await call(s, "get", id), await call(s, "touch", id, data(r)), await call(s, "get", id)];
      },
      destroy: (s, r) => r.int(4) === 0 ? call(s, "clear") : call(s, "destroy", sid(r)),
      all: async (
        s,
      ) => [
        await call(s, "length"),
        Object.values(await call(s, "all")).map((storedSession) => JSON.stringify(storedSession)).sort(),
      ],
    },
    close: (s) => s.close?.(),
  });
}

for (
  const [option, variant] of [["storePrefix", {}], ["prefix", { duration: 0, keyPrefix: "" }], ["prefix", {
    blockDuration: 7_200,
  }]] as const
) {
  const limiters = require("rate-limiter-flexible");
  const options = { points: 4, duration: 3_600, ...variant };
  const hasBlockDuration = "blockDuration" in variant;
  const key = (r: SeededRandom): unknown => r.pick(["a", "ab", 7]);
  const outcome = async (call: Promise<Untyped>): Promise<unknown> => {
    const [isAllowed, res] = await call.then((res) => [true, res], (res) => [false, res]);
    if (res instanceof Error) throw res;
    return res && {
      ...res.toJSON(),
      isAllowed,
      msBeforeNext: res.msBeforeNext < 0 ? -1 : Math.round(res.msBeforeNext / HOUR_MS),
      // When a key becomes blocked, the package's store base class and its memory limiter report different
      // `isFirstInDuration` values.
      ...hasBlockDuration && !isAllowed ? { isFirstInDuration: undefined } : {},
    };
  };
  differential(`the rate limiter with ${option} and ${JSON.stringify(variant)}`, {
    open: (id) => [
      new (defineRateLimiter(limiters))({ ...options, storeClient: client, [option]: prefix + id }),
      new limiters.RateLimiterMemory(options),
    ],
    steps: {
      consume: (l, r) => outcome(l.consume(key(r), r.int(3), r.pick([{}, { customDuration: 10_800 }]))),
      // The base class blocks a key with a second write, which would race with concurrent calls.
      burst: (l, r) =>
        Promise.all(
          randomList(r, () =>
            outcome(l[r.pick(["reward", hasBlockDuration ? "penalty" : "consume"])](key(r), r.int(3)))),
        ),
      get: (l, r) => outcome(l.get(key(r))),
      set: (l, r) => outcome(l.set(key(r), r.int(5), r.pick([0, 7_200]))),
      block: (l, r) => outcome(l.block(key(r), r.pick([0, 7_200]))),
      delete: (l, r) => l.delete(key(r)),
    },
    close: (l) => l.close?.(),
  });
}
