// SPDX-License-Identifier: Apache-2.0
// The transactional recipes, imported from their pages, and the guarantees that those pages state.

import assert from "node:assert/strict";
import { type Client, codec, physicalMsOf, type Reader, type Transaction } from "../../../mod.ts";
import type { Log } from "../../../src/log/mod.ts";
import type { Simulation } from "../simulation.ts";
import { Journal } from "./journal.ts";
import { importRecipe } from "./recipe_module.ts";
import { randomCallOptions, type Workload } from "./workload.ts";

const COUNTS = { key: codec.utf8, value: codec.int64 };

const leases = await importRecipe<{
  acquire(client: Client, name: string, options: object): Promise<{ token: number } | undefined>;
  assertHeld(txn: Transaction, lease: object): Promise<void>;
}>("lease.md");

/** No write commits after a takeover, and a new lease is valid for about its duration. */
export class LeaseWorkload implements Workload {
  readonly splitKeys = ["m"];
  readonly hotPrefix = "lease/";
  readonly #sim: Simulation;
  readonly #journal = new Journal<number>();
  readonly #owners = new Map<number, string>();

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  async step(client: Client): Promise<void> {
    const { random } = this.#sim;
    const owner = random.pick(["a", "b", "c"]);
    const lease = await leases.acquire(client, "lease", { owner, durationMs: random.pick([1, 100]) });
    if (lease === undefined) return await this.#sim.sleep(100);
    assert.equal(this.#owners.get(lease.token) ?? owner, owner, "two owners have the same token");
    this.#owners.set(lease.token, owner);
    const write = (txn: Transaction) => leases.assertHeld(txn, lease).then(() => lease.token);
    await this.#journal.run(client, write, randomCallOptions(this.#sim)).catch(
      ignoreMessage("has a new owner"),
    );
  }

  async check(client: Client): Promise<void> {
    const lease = await leases.acquire(client, "last", { owner: "a", durationMs: 1_000 });
    await this.#journal.run(client, (txn) => leases.assertHeld(txn, lease ?? {}).then(() => 0));
    for (const { commitTs, value: token } of (await this.#journal.load(client)).slice(0, -1)) {
      const snapshot = await client.snapshot({ ts: commitTs as never });
      const stored = await snapshot.sub("lease/", { value: codec.json<{ token: number }>() }).get("lease");
      assert.equal(stored?.token, token, "a write committed after a takeover");
    }
    await this.#checkAfterLockWait(client);
  }

  async #checkAfterLockWait(client: Client): Promise<void> {
    // Two holders, so that the first attempt fails and the retry waits.
    const holds = [0, 1].map(async () => {
      const holder = await client.begin({ mode: "pessimistic", timeoutMs: 60_000 });
      await holder.lock(["lease/waited"]);
      await this.#sim.sleep(3_000);
      await holder.rollback();
    });
    await this.#sim.sleep(500);
    await Promise.all([leases.acquire(client, "waited", { owner: "a", durationMs: 2_000 }), ...holds]);
    const snapshot = await client.snapshot();
    const stored = await snapshot.sub("lease/", { value: codec.json<{ expiresAt: number }>() }).get("waited");
    assert.ok((stored?.expiresAt ?? 0) > physicalMsOf(snapshot.ts), "a lease has expired when it is granted");
  }
}

const jobs = await importRecipe<{
  addJob(txn: Transaction, task: string): void;
  takeJob(client: Client): Promise<{ task: string } | undefined>;
  finishJob(txn: Transaction, job: object): Promise<void>;
}>("job-queue.md");

/** The result of every job commits exactly once. */
export class JobQueueWorkload implements Workload {
  readonly splitKeys = ["job/", "k"];
  readonly hotPrefix = "job/";
  readonly #sim: Simulation;
  readonly #journal = new Journal<string>();

  constructor(sim: Simulation) {
    jobs.bind(this.#sim = sim);
  }

  async step(client: Client): Promise<void> {
    const task = String(this.#sim.tick());
    await this.#journal.run(client, (txn) => {
      jobs.addJob(txn, task);
      return task;
    });
    await this.#work(client, { pauseMs: this.#sim.random.int(20) === 0 ? 61_000 : 0 });
  }

  async check(client: Client): Promise<void> {
    await this.#sim.sleep(61_000);
    while (await this.#work(client, { pauseMs: 0 }));
    const tasks = (await this.#journal.load(client)).map(({ value }) => [value, 1n] as const);
    const results = await (await client.snapshot()).sub("result/", COUNTS).scan({}).toArray();
    assert.deepEqual(new Map(results.map(({ key, value }) => [key, value])), new Map(tasks));
  }

  async #work(client: Client, { pauseMs }: { readonly pauseMs: number }): Promise<boolean> {
    const job = await jobs.takeJob(client);
    if (job === undefined) return false;
    await this.#sim.sleep(pauseMs);
    await client.transaction(async (txn) => {
      await txn.sub("result/", COUNTS).increment(job.task);
      await txn.sub("finished/", COUNTS).increment("jobs");
      await jobs.finishJob(txn, job);
    }, randomCallOptions(this.#sim)).catch(ignoreMessage("leased to another worker"));
    return true;
  }
}

const counters = await importRecipe<{
  add(txn: Transaction, counter: string, amount: bigint): void;
  total(reader: Reader, counter: string): Promise<bigint>;
  compact(client: Client, counter: string): Promise<number>;
}>("counter.md", (code) => `${code.split("const client =")[0]} export { add, compact, total };`);

/** The total is exact at every snapshot, during concurrent compactions. */
export class CounterWorkload implements Workload {
  readonly splitKeys = ["counter/\x02n\0\x025"];
  readonly hotPrefix = "counter/";
  readonly #journal = new Journal<null>();
  readonly #totals: { readonly ts: bigint; readonly total: bigint }[] = [];

  constructor(sim: Simulation) {
    counters.bind(sim);
  }

  async step(client: Client): Promise<void> {
    await this.#journal.run(client, (txn) => {
      counters.add(txn, "n", 1n);
      return null;
    });
    await counters.compact(client, "n");
    const snapshot = await client.snapshot();
    this.#totals.push({ ts: snapshot.ts, total: await counters.total(snapshot, "n") });
  }

  async check(client: Client): Promise<void> {
    const additions = await this.#journal.load(client);
    for (const { ts, total } of this.#totals) {
      assert.equal(Number(total), additions.filter(({ commitTs }) => commitTs <= ts).length);
    }
  }
}

const files = await importRecipe<{
  upload(client: Client, name: string, body: AsyncIterable<Uint8Array>): Promise<void>;
  download(client: Client, name: string): AsyncGenerator<Uint8Array>;
  remove(txn: Transaction, name: string): Promise<void>;
  cleanUp(client: Client, idleMs: number): Promise<void>;
}>("large-values.md", (code) => code.replace("256 * 1024", "2"));

/** A download returns one whole upload, and `cleanUp()` leaves exactly the chunks of the files. */
export class FilesWorkload implements Workload {
  readonly splitKeys = ["file/", "pending/"];
  readonly hotPrefix = "file/";
  readonly #sim: Simulation;

  constructor(sim: Simulation) {
    files.bind(this.#sim = sim);
  }

  async step(client: Client): Promise<void> {
    const { random } = this.#sim;
    const [name, kind] = [random.pick(["a", "b"]), random.int(6)];
    if (kind === 0) await client.transaction((txn) => files.remove(txn, name));
    else if (kind === 1) await files.cleanUp(client, random.pick([0, 1_000]));
    else await files.upload(client, name, bytesOf(random.int(256))).catch(ignoreMessage("idle for too long"));
    await countChunks(client, name);
  }

  async check(client: Client): Promise<void> {
    await files.upload(client, "a", bytesOf(1));
    await files.cleanUp(client, 0);
    const snapshot = await client.snapshot();
    assert.deepEqual(
      [await snapshot.count({ prefix: "chunk/" }), await snapshot.count({ prefix: "pending/" })],
      [await countChunks(client, "a") + await countChunks(client, "b"), 0],
    );
  }
}

async function* bytesOf(byte: number): AsyncGenerator<Uint8Array> {
  yield new Uint8Array(3).fill(byte);
}

/** Downloads a file, if it exists, and checks its contents. */
async function countChunks(client: Client, name: string): Promise<number> {
  const chunks = await Array.fromAsync(files.download(client, name)).catch(ignoreMessage("No such file"));
  if (chunks === undefined) return 0;
  const bytes = chunks.flatMap((chunk) => [...chunk]);
  assert.deepEqual(bytes, [bytes[0], bytes[0], bytes[0]], "a download is not one whole upload");
  return chunks.length;
}

const consumers = await importRecipe<{
  orders: Log<ReturnType<typeof codec.json<{ item: string }>>>;
  processBatch(
    client: Client,
    name: string,
    handle: (txn: Transaction, entry: { value: { item: string } }) => unknown,
  ): Promise<boolean>;
  trim(client: Client): Promise<number>;
}>("log-consumer.md");

/** Every client runs the same consumer, whose writes commit exactly once per entry and see the producer's. */
export class LogConsumerWorkload implements Workload {
  readonly splitKeys = ["d", "orders/", "p"];
  readonly hotPrefix = "consumer/";
  readonly #sim: Simulation;
  readonly #journal = new Journal<string>();

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  async step(client: Client): Promise<void> {
    const item = String(this.#sim.tick());
    await this.#journal.run(client, (txn) => {
      txn.sub("result/", COUNTS).put(item, 10n);
      consumers.orders.in(txn).append({ item });
      return item;
    });
    await processBatch(client);
    if (this.#sim.random.int(4) === 0) await consumers.trim(client);
  }

  async check(client: Client): Promise<void> {
    await this.#sim.sleep(60_000);
    while (await processBatch(client));
    const items = (await this.#journal.load(client)).map(({ value }) => [value, 11n] as const);
    const snapshot = await client.snapshot();
    const results = await snapshot.sub("result/", COUNTS).scan({}).toArray();
    assert.deepEqual(new Map(results.map(({ key, value }) => [key, value])), new Map(items));
    assert.equal(await snapshot.count({ prefix: "dead/" }), 0);
  }
}

function processBatch(client: Client): Promise<boolean> {
  return consumers.processBatch(
    client,
    "c",
    (txn, { value }) => txn.sub("result/", COUNTS).increment(value.item),
  );
}

/** Returns a rejection handler for an error that a recipe throws by design. */
function ignoreMessage(text: string): (error: unknown) => undefined {
  return (error) => {
    if (!String(error).includes(text)) throw error;
  };
}
