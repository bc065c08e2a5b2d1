// SPDX-License-Identifier: Apache-2.0
// Writers, a follower and a trimmer of one log, and a checker of the entries that the follower received. Runs
// on any cluster.

import { type Client, codec, TikvError, type Transaction, type TransactionOptions } from "../../mod.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { parseHex } from "../../src/bytes/hex.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { defineLog, type LogEntry } from "../../src/log/mod.ts";
import type { SeededRandom } from "../../src/testing/mod.ts";

interface Event {
  /** The transaction, and the index of the append within it. */
  readonly id: string;
  /** The last entry of a transaction that was acknowledged before this one began. */
  readonly follows?: string | undefined;
  /** The value of the shared counter after its increment. */
  readonly count?: number | undefined;
}

const EVENTS = codec.json<Event>();
const MARKER_CODECS = { key: codec.utf8, value: codec.json<string[]>() };
export const WINDOW_MS = 1_000;

export class LogWorkload {
  readonly received: LogEntry<Event>[] = [];
  readonly acknowledged: string[] = [];
  /** The number of attempts that exceeded `windowMs`. */
  late = 0;
  /** The positions that each further follower has received. */
  readonly #others: string[][];
  readonly #random: SeededRandom;
  readonly #prefix: string;
  readonly #isNaive: boolean;
  readonly #log;
  #transactions = 0;

  /** With `isNaive`, the negative control, keys come from the start timestamp and no commit is rejected. */
  constructor(random: SeededRandom, { prefix = "", isNaive = false, followers = 1 }) {
    this.#others = Array.from({ length: followers - 1 }, () => []);
    this.#random = random;
    this.#prefix = prefix;
    this.#isNaive = isNaive;
    this.#log = defineLog({ prefix: `${prefix}i/`, value: EVENTS, windowMs: WINDOW_MS });
  }

  /** Runs one transaction, which also stores the IDs of its entries under an ordinary key. */
  async step(client: Client): Promise<void> {
    const random = this.#random;
    const name = String(++this.#transactions);
    const follows = this.acknowledged.at(-1);
    const ids = Array.from({ length: 1 + random.int(3) }, (_, index) => `${name}.${index}`);
    const [counts, hasSavepoint, hasStatement] = [
      random.int(3) === 0,
      random.int(4) === 0,
      random.int(3) === 0,
    ];
    const markerPrefix = `${this.#prefix}${random.pick(["j", "j", "b", "p"])}/`;
    const options: TransactionOptions = {
      ...random.pick(
        [{}, { pessimisticAfter: 1 }, { mode: "pessimistic" }, { isolation: "serializable" }] as const,
      ),
      commit: random.pick(["auto", "auto", "1pc", "async", "2pc"] as const),
      onCommit: ({ error }) => void (String(error).includes("windowMs") && this.late++),
    };
    await client.transaction(async (txn) => {
      const body = async (): Promise<void> => {
        const counter = txn.sub(this.#prefix, { value: codec.json<number>() });
        const count = counts ? await counter.increment("j") : undefined;
        for (const [index, id] of ids.entries()) this.#append(txn, index, { id, follows, count });
        txn.sub(markerPrefix, MARKER_CODECS).put(name, ids);
      };
      if (hasStatement) await txn.statement(body, { current: txn.mode === "pessimistic" });
      else await body();
      if (!hasSavepoint) return;
      const savepoint = txn.savepoint();
      this.#append(txn, ids.length, { id: `${name}.undone` });
      txn.rollbackTo(savepoint);
    }, options);
    this.acknowledged.push(...ids);
  }

  /** Runs all followers until the signal aborts. */
  async follow(client: Client, signal: AbortSignal): Promise<void> {
    const others = this.#others.map(async (positions) => {
      for (;;) {
        for await (const { position } of this.#log.follow(client, { after: positions.at(-1), signal })) {
          positions.push(position);
          if (this.#random.int(200) === 0) break;
        }
      }
    });
    await Promise.all([this.#followAndTrim(client, signal), ...others]).catch((error) => {
      if (!signal.aborted) throw error;
    });
  }

  /** Occasionally trims the entries that every follower has received, and resumes from its position. */
  async #followAndTrim(client: Client, signal: AbortSignal): Promise<void> {
    for (;;) {
      const after = this.received.at(-1)?.position;
      for await (const entry of this.#log.follow(client, { after, signal, pollMs: 100 })) {
        this.received.push(entry);
        if (this.#random.int(20) === 0) break;
      }
      const [through] = [this.received.at(-1)?.position, ...this.#others.map((list) => list.at(-1))].map((
        position,
      ) => position ?? "").sort();
      if (!through) continue;
      await this.#log.trim(client, { through, signal }).catch(
        (error) => {
          if (!TikvError.is(error)) throw error;
        },
      );
    }
  }

  /**
   * Waits until the follower has passed every committed entry and returns the anomalies. No commit may be in
   * flight.
   */
  async check(client: Client, sleep: (ms: number) => Promise<void>): Promise<string[]> {
    // Prewrites of abandoned commits can succeed until their window ends.
    await sleep(WINDOW_MS + 100);
    await client.transaction((txn) => this.#log.in(txn).append({ id: "end" }));
    while (this.received.at(-1)?.value.id !== "end") await sleep(100);
    const end = this.received.at(-1)?.position;
    while (this.#others.some((positions) => positions.at(-1) !== end)) await sleep(100);
    const snapshot = await client.snapshot();
    const committed = new Set(["end"]);
    for (const letter of ["j", "b", "p"]) {
      for await (const { value } of snapshot.sub(`${this.#prefix}${letter}/`, MARKER_CODECS).scan({})) {
        for (const id of value) committed.add(id);
      }
    }
    const anomalies: string[] = [];
    const expected = this.received.map(({ position }) => position).join();
    for (const [index, positions] of this.#others.entries()) {
      if (positions.join() !== expected) anomalies.push(`diverged ${index}`);
    }
    const visited = new Set<string>();
    let last = { position: "", count: 0, id: "" };
    for (const { position, value: { id, follows, count } } of this.received) {
      const [name, index = "0"] = id.split(".");
      if (!committed.has(id)) anomalies.push(`phantom ${id}`);
      if (visited.has(id)) anomalies.push(`duplicate ${id}`);
      const isSplit = index !== "0" && last.id !== `${name}.${Number(index) - 1}`;
      const isEarly = (follows !== undefined && !visited.has(follows)) || (count ?? Infinity) < last.count;
      if (position <= last.position || isSplit || isEarly) anomalies.push(`misordered ${id}`);
      visited.add(id);
      last = { position, id, count: count ?? last.count };
    }
    for (const id of new Set([...committed, ...this.acknowledged])) {
      if (!visited.has(id)) anomalies.push(`lost ${id}`);
    }
    return anomalies;
  }

  #append(txn: Transaction, index: number, event: Event): void {
    if (!this.#isNaive) return this.#log.in(txn).append(event);
    const ts = txn.startTs + (BigInt(WINDOW_MS) << 18n);
    const position = parseHex(((ts << 32n) + BigInt(index)).toString(16).padStart(24, "0"));
    const key = concatBytes(utf8Encode(`${this.#prefix}i/\x02`), position);
    txn.put(key, concatBytes(Uint8Array.of(1), EVENTS.encode(event)));
  }
}
