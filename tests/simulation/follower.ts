// SPDX-License-Identifier: Apache-2.0
// A change feed reader that checks its events against snapshots.

import assert from "node:assert/strict";
import { tmpdir } from "node:os";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { TikvError } from "../../src/errors.ts";
import type { FeedFaults } from "../../src/playground/mod.ts";
import type { ChangeEvent } from "../../src/txn/mod.ts";
import type { Timestamp } from "../../src/types.ts";
import { MARKER_SEPARATOR } from "./recorded.ts";
import type { SimClient, Simulation } from "./simulation.ts";

/**
 * Repeatedly reads some events, closes the feed and resumes from its cursor, until it reaches a target
 * timestamp.
 */
export class Follower {
  readonly #sim: Simulation;
  readonly #reader: SimClient;
  readonly #keys: readonly string[];
  readonly #range: { readonly start: string; readonly end: string };
  readonly #data = new Map<string, string>();
  readonly #waiting: ((error?: unknown) => void)[] = [];
  #cursor: Timestamp | string | undefined;
  #last: readonly [ts: bigint, startTs: bigint] = [0n, 0n];
  #target: bigint | undefined;
  #failure: unknown;
  transactions = 0;
  resolvedEvents = 0;
  readers = 0;

  /** @param keys the workload's keys, excluding marker keys */
  constructor(sim: Simulation, reader: SimClient, keys: readonly string[], range = { start: "", end: "r" }) {
    this.#sim = sim;
    this.#reader = reader;
    this.#keys = keys.filter((key) => key >= range.start && key < range.end);
    this.#range = range;
  }

  /** Resolves once every event up to `ts` has been applied. */
  waitForTs(ts: bigint): Promise<void> {
    this.#target = ts;
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) =>
      this.#waiting.push((error) => error === undefined ? resolve() : reject(error))
    );
  }

  async run(): Promise<void> {
    try {
      while (!this.#isDone) {
        try {
          await this.#readBatch();
        } catch (error) {
          if (TikvError.is(error) && error.kind === "snapshot-too-old") {
            // GC passed the cursor while the feed was closed, so restart from a new snapshot.
            this.#cursor = undefined;
            this.#data.clear();
            continue;
          }
          // An outage may outlast the timeout, and responses may be corrupt.
          const isProtocolError = this.#sim.hasCorruptResponses && TikvError.is(error) &&
            error.kind === "protocol";
          if (!isProtocolError && (!TikvError.is(error) || error.retry !== "call")) throw error;
          await this.#sim.sleep(500);
        }
      }
      for (const resolve of this.#waiting) resolve();
    } catch (error) {
      this.#failure = error;
      for (const reject of this.#waiting) reject(error);
      throw error;
    }
  }

  get #isDone(): boolean {
    return this.#target !== undefined && this.#last[0] >= this.#target;
  }

  async #readBatch(): Promise<void> {
    const { random } = this.#sim;
    if (this.#cursor === undefined) {
      const snapshot = await this.#reader.client.snapshot();
      for (const [key, value] of await snapshot.batchGet(this.#keys)) {
        this.#data.set(utf8Decode(key), utf8Decode(value));
      }
      this.#cursor = snapshot.ts;
    }
    this.readers++;
    let remaining = 1 + random.int(30);
    const maxBufferedBytes = random.pick([1, 1_000, 3_000, 8_000, 1_000_000]);
    const spillDirectory = this.readers % 2 === 0 ? tmpdir() : undefined;
    const options = { since: this.#cursor, maxBufferedBytes, spillDirectory };
    const changes = this.#reader.client.changes(this.#range, options);
    for await (const event of changes) {
      this.#apply(event);
      this.#cursor = event.cursor;
      if (event.kind === "resolved") await this.#compare(event.ts);
      if (random.int(6) === 0) await this.#sim.sleep(random.pick([1, 100, 3_000, 10_000]));
      if (this.#isDone || --remaining === 0) return;
    }
  }

  #apply({ ts, startTs, changes, kind }: ChangeEvent): void {
    const position = [ts, startTs ?? 2n ** 64n] as const;
    const isLater = ts > this.#last[0] || (ts === this.#last[0] && position[1] > this.#last[1]);
    assert.ok(isLater, `${kind} ${position} comes after ${this.#last}`);
    this.#last = position;
    for (const { key, value, oldValue } of changes) {
      const name = utf8Decode(key);
      if (name.includes(MARKER_SEPARATOR)) continue;
      const old = oldValue && utf8Decode(oldValue);
      assert.equal(old, this.#data.get(name), `the old value of ${name} at ${ts} is wrong`);
      if (value === undefined) this.#data.delete(name);
      else this.#data.set(name, utf8Decode(value));
    }
    if (kind === "transaction") this.transactions++;
  }

  async #compare(ts: Timestamp): Promise<void> {
    const snapshot = await this.#reader.client.snapshot({ ts });
    const found = await snapshot.batchGet(this.#keys);
    const stored = [...found].map(([key, value]) => [utf8Decode(key), utf8Decode(value)] as const);
    const applied = [...this.#data].sort(([a], [b]) => a < b ? -1 : 1);
    assert.deepEqual(applied, stored.sort(([a], [b]) => a < b ? -1 : 1), `the data at ${ts} is wrong`);
    this.resolvedEvents++;
  }
}

/** Changes the feed faults at random intervals. */
export async function injectFeedFaults(
  sim: Simulation,
  state: { readonly isStopped: boolean },
): Promise<void> {
  const { random } = sim;
  const randomRate = (): number => random.pick([0, 0, 0.05, 0.3]);
  while (!state.isStopped) {
    const feedFaults: FeedFaults = {
      scanMs: random.pick([0, 0, 20, 2_000]),
      repeats: randomRate(),
      fallbacks: randomRate(),
      freezes: random.pick([0, 0, 0.02]),
      congestions: random.pick([0, 0, 0.05]),
      busy: randomRate(),
    };
    sim.cluster.setFeedFaults(feedFaults);
    await sim.sleep(10_000 * random.next());
  }
}
