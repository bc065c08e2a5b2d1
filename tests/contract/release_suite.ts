// SPDX-License-Identifier: Apache-2.0
// A rolling deployment: two application releases write to one collection concurrently, while migrations run
// and crash.

import assert from "node:assert/strict";
import { type Client, codec, type Reader } from "../../mod.ts";
import { UniqueIndexError } from "../../src/collection/mod.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import {
  entriesOf,
  FIRST_SCHEMA,
  normalize,
  SECOND_SCHEMA,
  storedEntries,
  UPGRADES,
  type User,
  type Users,
  usersWith,
} from "../helpers/user_releases.ts";
import { forEachSeed } from "../simulation/seeds.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";

const UNVERSIONED_USERS = usersWith(codec.json<User>());
const V1_USERS = usersWith(codec.json(FIRST_SCHEMA));
const V2_USERS = usersWith(codec.json(SECOND_SCHEMA, { upgrades: UPGRADES }));
const KEYS = Array.from({ length: 30 }, (_, i) => `u${i}`);
/** Records that are only ever incremented. */
const COUNTERS = ["c0", "c1", "c2"];

export function releaseSuite(backend: Backend): void {
  contract(
    backend,
    "indexes match the records while two application releases write and a migration crashes",
    {},
    async (fixture) => {
      const outcomes = new Set<string>();
      await forEachSeed(2, (seed) => deploy(fixture, seed, outcomes));
      assert.deepEqual([...outcomes].sort(), ["crash", "duplicate", "invalid", "newer"]);
    },
  );
}

async function deploy(fixture: Fixture, seed: number, outcomes: Set<string>): Promise<void> {
  const { client } = fixture;
  const within = `${fixture.prefix}${seed}/`;
  const visits = new Map(COUNTERS.map((key) => [key, 0]));
  const snapshot = async (): Promise<Reader> => (await client.snapshot()).sub(within);

  const write = async (users: Users, random: SeededRandom): Promise<void> => {
    const key = random.pick(random.int(5) === 0 ? COUNTERS : KEYS);
    const action = visits.has(key) ? "visit" : random.pick(["put", "put", "visit", "delete"]);
    const email = random.pick(["", `${random.int(8)}@x`, `${random.int(8)}@X`, `${key}@X`]) || undefined;
    const user = { name: random.pick(["Ada", " Bob ", "Cy", ""]), email };
    try {
      await client.transaction(async (root) => {
        const txn = root.sub(within);
        const isNewer = users !== V2_USERS &&
          (await txn.getForUpdate(`user/${key}`))?.[0] === "v".charCodeAt(0);
        const collection = users.in(txn);
        if (action === "put") await collection.put(key, user);
        else if (action === "delete") await collection.delete(key);
        else await collection.update(key, (old) => old && { ...old, visits: (old.visits ?? 0) + 1 });
        assert.ok(!isNewer, "the first release overwrote version 2");
      }, { mode: random.pick(["optimistic", "pessimistic"] as const), maxAttempts: 100, timeoutMs: 60_000 });
      if (visits.has(key)) visits.set(key, (visits.get(key) ?? 0) + 1);
    } catch (error) {
      if (error instanceof UniqueIndexError) outcomes.add("duplicate");
      else if (error instanceof codec.DecodeError) outcomes.add(users === V2_USERS ? "invalid" : "newer");
      else if (!(error instanceof codec.ValidationError && user.name === "")) throw error;
    }
  };
  let writers = 0;
  const writeMany = async (users: Users, count: number): Promise<void> => {
    const random = new SeededRandom(seed * 100 + writers++);
    for (let i = 0; i < count; i++) {
      await write(users, random);
      if (i % 5 === 4) await assertConsistent(await snapshot());
    }
  };
  let cursor: string | undefined;
  const migrate = async (migrator: Client): Promise<void> => {
    await V2_USERS.migrate(migrator, {
      within,
      cursor,
      timeoutMs: 60_000,
      onProgress: (progress) => cursor = progress.cursor,
    });
  };
  const migrateWithCrashes = async (): Promise<void> => {
    const random = new SeededRandom(seed);
    for (const bound of [4, 12, 24]) {
      // After the simulated crash, the client sends no more requests, not even a rollback.
      let remaining = 1 + random.int(bound);
      const crashingClient = await fixture.connect({
        interceptors: [async (call, next) => {
          const response = remaining-- > 0 ? await next(call) : undefined;
          if (remaining <= 0) throw new Error("crashed");
          return response;
        }],
      });
      await migrate(crashingClient).catch((error) => {
        if (remaining > 0) throw error;
        outcomes.add("crash");
      });
      await crashingClient.close({ timeoutMs: 1 });
      await assertConsistent(await snapshot());
    }
    await migrate(client);
  };

  await client.transaction(async (txn) => {
    const collection = UNVERSIONED_USERS.in(txn.sub(within));
    await collection.put("untouched", { name: "", email: "untouched@X" });
    await Promise.all(
      [...KEYS, ...COUNTERS].map((key, i) =>
        collection.put(key, { name: i % 4 === 3 && i < KEYS.length ? "" : " N", email: `${key}@X` })
      ),
    );
  });
  await Promise.all([writeMany(UNVERSIONED_USERS, 10), writeMany(V1_USERS, 10)]);
  await Promise.all([writeMany(V1_USERS, 30), writeMany(V2_USERS, 30), migrateWithCrashes()]);
  await writeMany(V1_USERS, 5);

  // The first release has stopped. The operator migrates again and deletes the records that failed to
  // migrate.
  const { skipped } = await V2_USERS.migrate(client, { within });
  await assertConsistent(await snapshot());
  if (skipped.some(({ key }) => key === "untouched")) outcomes.add("invalid");
  for (const { key } of skipped) await client.transaction((txn) => V2_USERS.in(txn.sub(within)).delete(key));
  const view = await snapshot();
  const records = await V2_USERS.in(view).scan({}).toArray();
  assert.deepEqual(
    await storedEntries(view),
    records.flatMap(({ key, value }) => entriesOf(key, value)).sort(),
  );
  for (const [key, count] of visits) {
    assert.equal((await V2_USERS.in(view).get(key))?.visits ?? 0, count, "lost update");
  }
  const finalRun = await V2_USERS.migrate(client, { within });
  assert.deepEqual(finalRun, {
    entries: records.length,
    rewritten: 0,
    added: 0,
    removed: 0,
    failed: 0,
    skipped: [],
  });
}

/**
 * Asserts that each index has exactly one entry per record, for either its stored or its normalized value.
 */
async function assertConsistent(view: Reader): Promise<void> {
  const remaining = new Set(await storedEntries(view));
  for (
    const { key, value } of await view.sub("user/", { key: codec.utf8, value: codec.utf8 }).scan({}).toArray()
  ) {
    const stored: User = JSON.parse(value.replace(/^v2:/, ""));
    const variants = value.startsWith("v2:") || stored.name === "" ? [stored] : [stored, normalize(stored)];
    for (const index of ["byEmail", "byName", "byRole"]) {
      const allowed = variants.map((variant) =>
        entriesOf(key, variant).find((entry) => entry.startsWith(index))
      );
      const indexEntry = allowed.find((entry) => entry !== undefined && remaining.has(entry));
      assert.ok(allowed.includes(indexEntry), `${key} is missing from ${index}: ${value}`);
      remaining.delete(indexEntry ?? "");
    }
  }
  assert.deepEqual([...remaining], [], "stale index entries");
}
