// SPDX-License-Identifier: Apache-2.0
// The adapters, called as their packages call them. The gate's own tests do not install those packages, so the
// base classes are empty; `tests/integrations/` runs the real ones.

import assert from "node:assert/strict";
import { promisify } from "node:util";
import { type Client, TikvError } from "../../../mod.ts";
import { defineSessionStore, type StoredSession } from "../../../src/adapters/express_session.ts";
import { createKeyvStore, type KeyvStore } from "../../../src/adapters/keyv.ts";
import { defineLevel } from "../../../src/adapters/level.ts";
import { createNextCacheHandler, type NextCacheHandler } from "../../../src/adapters/next_cache.ts";
import { defineRateLimiter } from "../../../src/adapters/rate_limiter.ts";
import { createUnstorageDriver, type UnstorageDriver } from "../../../src/adapters/unstorage.ts";
import { utf8Decode, utf8Encode } from "../../../src/bytes/utf8.ts";
import type { Simulation } from "../simulation.ts";
import { sample } from "../workers.ts";
import { Outcomes } from "./journal.ts";
import { eventually, perClient, type Workload } from "./workload.ts";

const KEYS = ["a", "b", "c"];

export class AdaptersWorkload implements Workload {
  readonly splitKeys = ["a/keyv/b", "a/level/b", "a/storage/b"];
  readonly hotPrefix = "a/";
  readonly #sim: Simulation;
  readonly #of = perClient(openAdapters);
  readonly #registers: Readonly<Record<"keyv" | "level" | "storage" | "session", Registers>>;
  readonly #consumptions = new Outcomes();
  readonly #points: number[] = [];
  readonly #lastEvents = new Map<string, string>();

  constructor(sim: Simulation) {
    this.#sim = sim;
    const create = (): Registers => new Registers(sim);
    this.#registers = { keyv: create(), level: create(), storage: create(), session: create() };
  }

  async start(client: Client): Promise<void> {
    await this.#of(client).storage.watch((event, key) => this.#lastEvents.set(key, event));
  }

  async step(client: Client): Promise<void> {
    const run = this.#sim.random.pick([
      this.#keyv,
      this.#level,
      this.#storage,
      this.#session,
      this.#limiter,
      this.#next,
    ]);
    // Concurrent writes of one client are merged into one transaction.
    const calls = Array.from(
      { length: this.#sim.random.pick([1, 1, 3]) },
      () => run.call(this, this.#of(client)),
    );
    await Promise.allSettled(calls);
    await Promise.all(calls);
  }

  async check(client: Client): Promise<void> {
    const adapters = this.#of(client);
    for (const registers of Object.values(this.#registers)) registers.check();
    const total = (await adapters.limiter._get("user"))?.points ?? 0;
    const [applied, unknown] = [this.#consumptions.count("applied"), this.#consumptions.count("unknown")];
    assert.ok(total >= applied && total <= applied + unknown, `${total} points after ${applied} calls`);
    assert.equal(new Set(this.#points).size, this.#points.length, "two calls consumed the same point");
    for (const key of [...KEYS, "removable"]) {
      const exists = await adapters.storage.hasItem(key);
      await eventually(
        this.#sim,
        `the last event of ${key} matches its state`,
        () => (this.#lastEvents.get(key) === "update") === exists,
      );
    }
    await adapters.storage.dispose();
  }

  async #keyv({ keyv }: Adapters): Promise<void> {
    await this.#registers.keyv.write((keys, value) =>
      keyv.setMany(keys.map((key) => ({ key, value, ttl: 3_600_000 })))
    );
    await this.#registers.keyv.read(() => keyv.getMany<string>(KEYS));
  }

  async #level({ level }: Adapters): Promise<void> {
    await this.#registers.level.write((keys, value) =>
      level._batch(keys.map((key) => ({ type: "put", key: utf8Encode(key), value: utf8Encode(value) })))
    );
    await this.#registers.level.read(async () =>
      (await level._getMany(KEYS.map((key) => utf8Encode(key)), {})).map((value) =>
        value && utf8Decode(value)
      )
    );
  }

  async #storage({ storage }: Adapters): Promise<void> {
    await (this.#sim.random.int(2) === 0
      ? storage.removeItem("removable")
      : storage.setItem("removable", "1"));
    await this.#registers.storage.write((keys, value) =>
      storage.setItems(keys.map((key) => ({ key, value })))
    );
    await this.#registers.storage.read(async () =>
      (await storage.getItems(KEYS.map((key) => ({ key })))).map(({ value }) => value ?? undefined)
    );
  }

  /** `touch()` rewrites a session, and must neither restore older data nor a destroyed session. */
  async #session({ session }: Adapters): Promise<void> {
    const cookie = { expires: new Date(this.#sim.clock.wallNow() + 3_600_000 + 60_000 * this.#sim.tick()) };
    const kind = this.#sim.random.int(4);
    if (kind < 2) await session.touch("id", { cookie });
    else if (kind === 2) {
      await this.#registers.session.write(() => session.destroy("id"), { keys: ["a"], isDelete: true });
    } else {await this.#registers.session.write((_, value) => session.set("id", { cookie, value }), {
        keys: ["a"],
      });}
    await this.#registers.session.read(async () => [(await session.get("id"))?.value]);
  }

  async #limiter({ limiter }: Adapters): Promise<void> {
    this.#points.push((await this.#consumptions.track(() => limiter._upsert("user", 1, 86_400_000))).points);
  }

  /** An invalidation must hold, whatever other invalidations of its tags run concurrently. */
  async #next({ next }: Adapters): Promise<void> {
    const tags = sample(this.#sim, KEYS, 2);
    // The adapter compares these times with the real clock.
    const calledAt = Date.now();
    await next.updateTags(tags);
    for (const tag of tags) {
      assert.ok(await next.getExpiration([tag]) >= calledAt, `the invalidation of ${tag} was lost`);
    }
  }
}

interface Write {
  readonly keys: readonly string[];
  /** Undefined for a delete. */
  readonly value: string | undefined;
  readonly startedAt: number;
  /** When it was acknowledged. */
  endedAt: number;
  hasFailed: boolean;
}

/** Writes of two of the three keys at a time, and reads of all. They must be atomic and follow real time. */
class Registers {
  readonly #sim: Simulation;
  readonly #writes: Write[] = [{ keys: KEYS, value: undefined, startedAt: 0, endedAt: 0, hasFailed: false }];
  readonly #reads: { readonly values: (string | undefined)[]; readonly startedAt: number }[] = [];

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  async write(
    send: (keys: readonly string[], value: string) => Promise<unknown>,
    { keys = sample(this.#sim, KEYS, 2), isDelete = false } = {},
  ): Promise<void> {
    const startedAt = this.#sim.tick();
    const value = isDelete ? undefined : `v${startedAt}`;
    const write: Write = { keys, value, startedAt, endedAt: Infinity, hasFailed: false };
    this.#writes.push(write);
    try {
      await send(keys, value ?? "");
      write.endedAt = this.#sim.tick();
    } catch (error) {
      write.hasFailed = TikvError.is(error) && error.kind !== "undetermined";
      throw error;
    }
  }

  async read(send: () => Promise<(string | undefined)[]>): Promise<void> {
    const startedAt = this.#sim.tick();
    this.#reads.push({ values: await send(), startedAt });
  }

  check(): void {
    for (const { values, startedAt } of this.#reads) {
      // The last write is visible in both of its keys.
      assert.ok(
        values.length === 1 || new Set(values).size < values.length,
        `a write is not atomic: ${values}`,
      );
      for (const [index, value] of values.entries()) {
        const writes = this.#writes.filter(({ keys, hasFailed }) =>
          !hasFailed && keys.includes(KEYS[index] as string)
        );
        const isReplaced = ({ endedAt }: Write): boolean =>
          writes.some((later) => later.startedAt > endedAt && later.endedAt < startedAt);
        assert.ok(
          writes.some((write) => write.value === value && !isReplaced(write)),
          `${value} is outdated or was never written`,
        );
      }
    }
  }
}

type Session = StoredSession & { readonly value?: string };

interface LevelHooks {
  _batch(operations: { type: "put"; key: Uint8Array; value: Uint8Array }[]): Promise<void>;
  _getMany(keys: Uint8Array[], options: object): Promise<(Uint8Array | undefined)[]>;
}

interface LimiterHooks {
  _upsert(key: string, points: number, durationMs: number): Promise<{ readonly points: number }>;
  _get(key: string): Promise<{ readonly points: number } | null>;
}

interface Adapters {
  readonly keyv: KeyvStore;
  readonly storage: UnstorageDriver;
  readonly next: NextCacheHandler;
  readonly level: LevelHooks;
  readonly limiter: LimiterHooks;
  readonly session: {
    get(id: string): Promise<Session | null | undefined>;
    set(id: string, session: Session): Promise<void>;
    touch(id: string, session: Session): Promise<void>;
    destroy(id: string): Promise<void>;
  };
}

function openAdapters(client: Client): Adapters {
  const optionsOf = (name: string) => ({ prefix: `a/${name}/`, sweepEveryMs: 0 });
  const sessions = new SessionStore(client, optionsOf("session"));
  return {
    keyv: createKeyvStore(client, optionsOf("keyv")),
    storage: createUnstorageDriver(client, optionsOf("storage")),
    next: createNextCacheHandler(client, optionsOf("next")),
    level: new Level(client, { keyPrefix: "a/level/" }) as unknown as LevelHooks,
    limiter: new Limiter({
      storeClient: client,
      storePrefix: "a/limit/",
      sweepEveryMs: 0,
    }) as unknown as LimiterHooks,
    session: {
      get: promisify(sessions.get.bind(sessions)),
      set: promisify(sessions.set.bind(sessions)),
      touch: promisify(sessions.touch.bind(sessions)),
      destroy: promisify(sessions.destroy.bind(sessions)),
    },
  };
}

class Base {
  readonly points = Infinity;
}

const SessionStore = defineSessionStore({ Store: Base });
const Limiter = defineRateLimiter({ RateLimiterStoreAbstract: Base, RateLimiterRes: Base });
const Level = defineLevel({
  AbstractLevel: Base,
  AbstractIterator: Base,
  AbstractKeyIterator: Base,
  AbstractValueIterator: Base,
  AbstractSnapshot: Base,
});
