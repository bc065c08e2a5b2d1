// SPDX-License-Identifier: Apache-2.0
// Deno KV. Each atomic write also stores its description under its `commitVersionstamp()`. The checker replays
// those in commit order, and compares every check, read, watch and queue delivery with the replay.

import assert from "node:assert/strict";
import { type Client, codec } from "../../../mod.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { decodeExpiring } from "../../../src/expiry/layout.ts";
import { type Kv, type KvEntryMaybe, type KvU64, openKv } from "../../../src/kv/mod.ts";
import { ROW_CODEC } from "../../../src/kv/row.ts";
import type { Simulation } from "../simulation.ts";
import { sample } from "../workers.ts";
import { Outcomes } from "./journal.ts";
import { eventually, perClient, type Workload } from "./workload.ts";

const NAMES = ["a", "b", "c", "d"];
const KEYS = NAMES.map((name) => [name]);

interface Write {
  readonly id: number;
  readonly checks: { readonly name: string; readonly versionstamp: string | null }[];
  readonly sums: string[];
  readonly deletes: string[];
  /** The handler of a poisoned message always throws. */
  readonly message: "none" | "plain" | "poisoned";
}

/** The value and versionstamp of each key. */
type State = string;

export class KvWorkload implements Workload {
  readonly splitKeys = [storedKeyOf("b"), storedKeyOf("d"), "q"];
  readonly hotPrefix = "kv/\x02";
  readonly #sim: Simulation;
  readonly #outcomes = new Outcomes();
  readonly #versionstamps = new Map<number, string>();
  readonly #failedChecks: Write["checks"][] = [];
  /** `after` is the last write that was acknowledged when the read began. */
  readonly #reads: { readonly state: State; readonly after: number | undefined }[] = [];
  readonly #watched: State[] = [];
  readonly #delivered = new Set<number>();
  readonly #handles: Kv[] = [];
  readonly #background: Promise<unknown>[] = [];
  #lastAcknowledged: number | undefined;

  readonly #kvOf = perClient((client) => {
    const kv = openKv(client, { sweepEveryMs: 0 });
    // Listeners on the first clients, some of which crash with leased messages.
    if (this.#handles.push(kv) <= 3) {
      this.#inBackground(kv.listenQueue((message) => this.#handle(message as Write)));
    }
    return kv;
  });

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  start(client: Client): Promise<void> {
    const watch = async (): Promise<void> => {
      for await (const entries of this.#kvOf(client).watch(KEYS)) this.#watched.push(stateOf(entries));
    };
    this.#inBackground(watch());
    return Promise.resolve();
  }

  async step(client: Client): Promise<void> {
    // Concurrent writes of one client are merged into one transaction.
    const writes = Array.from(
      { length: this.#sim.random.pick([1, 1, 3]) },
      () => this.#write(this.#kvOf(client)),
    );
    await Promise.allSettled(writes);
    await Promise.all(writes);
  }

  async check(client: Client): Promise<void> {
    const kv = this.#kvOf(client);
    const writes = await loadWrites(client, kv);
    this.#outcomes.check(writes.map(({ id }) => id));
    const states = this.#replay(writes);
    assert.equal(stateOf(await kv.getMany(KEYS)), states.at(-1));
    for (const { state, after } of this.#reads) {
      const oldest = writes.findIndex(({ id }) => id === after) + 1;
      assert.ok(states.includes(state, oldest), `a read after write ${after} returned ${state}`);
    }
    await eventually(this.#sim, "the watch has the last state", () => this.#watched.at(-1) === states.at(-1));
    let position = 0;
    for (const state of this.#watched) {
      position = states.indexOf(state, position);
      assert.ok(position >= 0, `the watch returned ${state}, which is not a later state`);
    }
    await this.#checkQueue(client, writes.filter(({ message }) => message !== "none"));
    for (const handle of this.#handles) handle.close();
    await this.#background[0];
  }

  async #write(kv: Kv): Promise<void> {
    const sim = this.#sim;
    const checks: Write["checks"] = [];
    if (sim.random.int(2) === 0) {
      const after = this.#lastAcknowledged;
      const entries = await kv.getMany(KEYS);
      this.#reads.push({ state: stateOf(entries), after });
      for (const { key, versionstamp } of sample(sim, entries, 1 + sim.random.int(2))) {
        checks.push({ name: key[0] as string, versionstamp });
      }
    }
    const sums = sample(sim, NAMES, 2);
    const deletes = sim.random.int(8) === 0 ? sums.splice(1) : [];
    const message = sim.random.pick(["none", "none", "plain", "poisoned"] as const);
    await this.#outcomes.track(async (id) => {
      const write: Write = { id, checks, sums, deletes, message };
      const atomic = kv.atomic().set([0, kv.commitVersionstamp()], write);
      for (const { name, versionstamp } of checks) atomic.check({ key: [name], versionstamp });
      for (const name of sums) atomic.sum([name], 1n);
      for (const name of deletes) atomic.delete([name]);
      if (message !== "none") {
        atomic.enqueue(write, { backoffSchedule: [10], keysIfUndelivered: [[1, id], ["undelivered"]] });
      }
      const result = await atomic.commit();
      if (!result.ok) this.#failedChecks.push(checks);
      else this.#versionstamps.set(this.#lastAcknowledged = id, result.versionstamp);
      return result;
    }, ({ ok }) => ok);
  }

  #handle({ id, message }: Write): void {
    this.#delivered.add(id);
    if (message === "poisoned") throw new Error("The message is poisoned");
  }

  /** Returns the state before the first write, and after each. */
  #replay(writes: readonly StoredWrite[]): State[] {
    const model = new Map<string, { value: { value: bigint }; versionstamp: string }>();
    const [latest, replaced] = [new Map<string, string>(), new Set<string>()];
    const state = (): State =>
      stateOf(NAMES.map((name) => model.get(name) ?? { value: null, versionstamp: null }));
    const states = [state()];
    for (const { id, checks, sums, deletes, versionstamp } of writes) {
      assert.equal(this.#versionstamps.get(id) ?? versionstamp, versionstamp, `the result of write ${id}`);
      for (const check of checks) {
        assert.equal(
          model.get(check.name)?.versionstamp ?? null,
          check.versionstamp,
          `a check of write ${id}`,
        );
      }
      for (const name of [...sums, ...deletes]) {
        assert.ok(
          versionstamp > (latest.get(name) ?? ""),
          `write ${id} decreased the versionstamp of ${name}`,
        );
        latest.set(name, versionstamp);
        replaced.add(`${name} ${model.get(name)?.versionstamp ?? null}`);
        if (deletes.includes(name)) model.delete(name);
        else model.set(name, { value: { value: (model.get(name)?.value.value ?? 0n) + 1n }, versionstamp });
      }
      states.push(state());
    }
    for (const checks of this.#failedChecks) {
      assert.ok(
        checks.some(({ name, versionstamp }) => replaced.has(`${name} ${versionstamp}`)),
        "a valid check failed",
      );
    }
    return states;
  }

  async #checkQueue(client: Client, messages: readonly Write[]): Promise<void> {
    await eventually(this.#sim, "the queue is empty", async () => {
      return await (await client.snapshot()).count({ prefix: "queue/" }) === 0;
    });
    const undelivered = new Set<unknown>();
    for await (const { key } of this.#kvOf(client).list({ prefix: [1] })) undelivered.add(key[1]);
    for (const { id, message } of messages) {
      assert.ok(
        undelivered.has(id) || (message === "plain" && this.#delivered.has(id)),
        `message ${id} was lost`,
      );
    }
    for (const id of [...this.#delivered, ...undelivered]) {
      assert.ok(messages.some((write) => write.id === id), `message ${id} was never enqueued`);
    }
    const { versions } = await client.keyHistory(storedKeyOf("undelivered"));
    const versionstamps = versions.flatMap(({ kind, value }) =>
      kind === "put" && value ? ROW_CODEC.decode(decodeExpiring(value).value).versionstamp : []
    );
    assert.equal(versionstamps.length, undelivered.size, "a message was given up twice");
    assert.deepEqual(
      versionstamps,
      versionstamps.toSorted((a, b) => Number(b - a)),
      "a versionstamp decreased",
    );
  }

  #inBackground(task: Promise<unknown>): void {
    // The tasks of crashed clients fail. `check()` notices if the others stop.
    this.#background.push(task.catch(() => {}));
  }
}

type StoredWrite = Write & { readonly versionstamp: string; readonly commitTs: bigint };

/** Returns the applied writes in commit order. Those of one transaction are in versionstamp order. */
async function loadWrites(client: Client, kv: Kv): Promise<StoredWrite[]> {
  const snapshot = await client.snapshot();
  const writes: StoredWrite[] = [];
  for await (const { key, value, versionstamp } of kv.list<Write>({ prefix: [0] })) {
    assert.equal(key[1], versionstamp);
    const stored = await snapshot.getVersioned(storedKeyOf(0, versionstamp));
    writes.push({ ...value, versionstamp, commitTs: stored?.commitTs ?? 0n });
  }
  return writes.sort((a, b) => Number(a.commitTs - b.commitTs));
}

function stateOf(entries: readonly Pick<KvEntryMaybe<unknown>, "value" | "versionstamp">[]): State {
  return entries.map(({ value, versionstamp }) => `${(value as KvU64 | null)?.value}@${versionstamp}`).join(
    " ",
  );
}

function storedKeyOf(...parts: (string | number)[]): Uint8Array {
  return concatBytes(utf8Encode("kv/"), codec.tuple().encode(parts));
}
