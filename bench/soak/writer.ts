// SPDX-License-Identifier: Apache-2.0
// A writer of the soak test. It owns its keys exclusively, so it can check every result.

import { type Client, type ErrorKind, TikvError } from "../../mod.ts";
import type { SeededRandom } from "../../src/testing/mod.ts";

/** Error kinds that are acceptable during faults. */
const EXPECTED: ReadonlySet<ErrorKind> = new Set<ErrorKind>([
  "undetermined",
  "timeout",
  "connection",
  "region-unavailable",
  "server-busy",
]);

/** Counters over all writers. */
export class SoakStats {
  operations = 0;
  wrong = 0;
  longestMs = 0;
  readonly errors: Record<string, number> = {};

  /** Records a result that violates the model. */
  recordViolation(what: string): void {
    this.wrong++;
    console.error(`WRONG ${what}`);
  }

  /** Counts an error, and records a violation if it is unexpected. */
  recordError(error: unknown, wasAborted: boolean): void {
    const name = TikvError.is(error) ? error.kind : error instanceof Error ? error.name : String(error);
    this.errors[name] = (this.errors[name] ?? 0) + 1;
    const isExpected = TikvError.is(error) ? EXPECTED.has(error.kind) : wasAborted;
    if (!isExpected) this.recordViolation(String(error));
  }
}

export interface SoakContext {
  readonly client: Client;
  readonly stats: SoakStats;
  /** Passed to every call, like a service's shutdown signal. */
  readonly signal: AbortSignal;
}

type Values = Set<string | undefined>;

/** Tracks the possible values of each of its keys; a failed write adds one. */
export class Writer {
  readonly #context: SoakContext;
  readonly #random: SeededRandom;
  readonly #id: number;
  readonly #raw = new Map<string, Values>();
  readonly #txn = new Map<string, Values>();
  #writes = 0;

  constructor(context: SoakContext, id: number, random: SeededRandom) {
    this.#context = context;
    this.#id = id;
    this.#random = random;
  }

  async run(endsAt: number): Promise<void> {
    const { stats, signal } = this.#context;
    while (Date.now() < endsAt) {
      const started = Date.now();
      // Some calls are aborted early.
      const abortsEarly = this.#random.int(20) === 0;
      const own = abortsEarly ? AbortSignal.any([signal, AbortSignal.timeout(this.#random.int(10))]) : signal;
      try {
        await this.#step(own);
        stats.operations++;
      } catch (error) {
        stats.recordError(error, abortsEarly);
      }
      stats.longestMs = Math.max(stats.longestMs, Date.now() - started);
    }
  }

  async #step(signal: AbortSignal): Promise<void> {
    const key = `${this.#prefix()}${this.#random.int(50)}`;
    const choice = this.#random.int(14);
    if (choice < 3) await this.#get(key, signal);
    else if (choice < 6) await this.#put(key, signal);
    else if (choice < 7) await this.#delete(key, signal);
    else if (choice < 8) await this.#swap(key, signal);
    else if (choice < 9) await this.#scan(this.#prefix(), signal);
    else if (choice < 12) await this.#transact(signal);
    else await this.#read(signal);
  }

  #prefix(): string {
    return `w${String.fromCharCode(97 + this.#random.int(26))}/${this.#id}/`;
  }

  #next(): string {
    return `${this.#id}-${this.#writes++}`;
  }

  async #get(key: string, signal: AbortSignal): Promise<void> {
    this.#check(this.#raw, key, await this.#context.client.raw.get(key, { signal }));
  }

  async #put(key: string, signal: AbortSignal): Promise<void> {
    const value = this.#next();
    possibleValues(this.#raw, key).add(value);
    await this.#context.client.raw.put(key, value, { signal });
    this.#raw.set(key, new Set([value]));
  }

  async #delete(key: string, signal: AbortSignal): Promise<void> {
    possibleValues(this.#raw, key).add(undefined);
    await this.#context.client.raw.delete(key, { signal });
    this.#raw.set(key, new Set([undefined]));
  }

  async #swap(key: string, signal: AbortSignal): Promise<void> {
    const possible = possibleValues(this.#raw, key);
    if (possible.size !== 1) return; // the current value is ambiguous
    const [before] = possible;
    const value = this.#next();
    possible.add(value);
    const swap = { expect: before ?? null, value };
    const { swapped } = await this.#context.client.raw.atomic().compareAndSwap(key, swap, { signal });
    if (!swapped) this.#context.stats.recordViolation(`compareAndSwap("${key}") did not find ${before}`);
    this.#raw.set(key, new Set([value]));
  }

  async #scan(prefix: string, signal: AbortSignal): Promise<void> {
    const seen = new Map<string, string | undefined>();
    const options = { batchSize: 7, reverse: this.#random.int(2) === 0, signal };
    for await (const { key, value } of this.#context.client.raw.scan({ prefix }, options)) {
      seen.set(textOf(key) ?? "", textOf(value));
    }
    for (const [key, possible] of this.#raw) {
      if (key.startsWith(prefix) && !possible.has(seen.get(key))) {
        this.#context.stats.recordViolation(`scan() has ${seen.get(key)} at "${key}"`);
      }
    }
  }

  /** Writes the same value to two keys, which are usually in different regions. */
  async #transact(signal: AbortSignal): Promise<void> {
    const name = `${this.#id}/${this.#random.int(20)}`;
    const possible = possibleValues(this.#txn, name);
    const value = this.#next();
    const before = new Set(possible);
    possible.add(value);
    await this.#context.client.transaction(async (txn) => {
      const found = textOf(await txn.get(`a/${name}`));
      if (!before.has(found)) {
        this.#context.stats.recordViolation(`a transaction reads ${found} at "a/${name}"`);
      }
      txn.put(`a/${name}`, value);
      txn.put(`z/${name}`, value);
    }, { mode: this.#random.int(2) === 0 ? "optimistic" : "pessimistic", signal });
    this.#txn.set(name, new Set([value]));
  }

  async #read(signal: AbortSignal): Promise<void> {
    const name = `${this.#id}/${this.#random.int(20)}`;
    const snapshot = await this.#context.client.snapshot({ signal });
    const found = await snapshot.batchGet([`a/${name}`, `z/${name}`], { signal });
    const [first, second] = [textOf(found.get(`a/${name}`)), textOf(found.get(`z/${name}`))];
    if (first !== second) {
      this.#context.stats.recordViolation(`a snapshot has ${first} and ${second} of "${name}"`);
    }
    this.#check(this.#txn, name, found.get(`a/${name}`));
  }

  #check(model: Map<string, Values>, key: string, found: Uint8Array | undefined): void {
    const value = textOf(found);
    if (!possibleValues(model, key).has(value)) this.#context.stats.recordViolation(`"${key}" has ${value}`);
  }
}

function possibleValues(model: Map<string, Values>, key: string): Values {
  const found = model.get(key) ?? new Set([undefined]);
  model.set(key, found);
  return found;
}

function textOf(value: Uint8Array | undefined): string | undefined {
  return value === undefined ? undefined : new TextDecoder().decode(value);
}
