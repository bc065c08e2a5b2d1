// SPDX-License-Identifier: Apache-2.0
// Runs a seeded raw workload through this client. `go/workload.go` makes the same random draws and calls
// through client-go, and the results must be equal.

import assert from "node:assert/strict";
import { hex } from "../../src/bytes/hex.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";
import { TikvError } from "../../mod.ts";
import type { Client } from "../../mod.ts";

export interface CallResult {
  readonly call: string;
  readonly result: string;
}

export interface ClusterChanges {
  split(key: Uint8Array): Promise<void> | void;
  transferLeader(key: Uint8Array): Promise<void> | void;
}

export interface WorkloadOptions {
  readonly seed: number;
  readonly calls: number;
  readonly changes: ClusterChanges;
}

const KEYS = 40;

/** The last result is the final content of the key range. */
export async function runWorkload(client: Client, options: WorkloadOptions): Promise<CallResult[]> {
  const history = new History(client, options);
  for (let i = 0; i < options.calls; i++) await history.step();
  await history.record("content", async () => {
    return pairs(await client.raw.scan({ start: "k", end: "l" }).toArray());
  });
  return history.results;
}

class History {
  readonly results: CallResult[] = [];
  readonly #client: Client;
  readonly #random: SeededRandom;
  readonly #changes: ClusterChanges;

  constructor(client: Client, { seed, changes }: WorkloadOptions) {
    this.#client = client;
    this.#random = new SeededRandom(seed);
    this.#changes = changes;
  }

  /**
   * Records a call's result. Store errors are recorded as "rejected", because messages differ between the
   * clients.
   */
  async record(call: string, work: () => Promise<string>): Promise<void> {
    const result = await work().catch((error: unknown) => {
      if (TikvError.is(error) && STORE_ERRORS.has(error.kind)) return "rejected";
      throw new Error(`Cannot do ${call}`, { cause: error });
    });
    this.results.push({ call, result });
  }

  async step(): Promise<void> {
    const { raw } = this.#client;
    const draw = this.#random.int(100);
    if (draw < 20) {
      const key = this.#key();
      await this.record(`get ${text(key)}`, async () => text(await raw.get(key)));
    } else if (draw < 40) {
      const key = this.#key(), value = this.#value();
      await this.record(`put ${text(key)} ${text(value)}`, () => done(raw.put(key, value)));
    } else if (draw < 45) {
      const key = this.#key(), value = this.#value(), ttlSeconds = 1000 + this.#random.int(1000);
      const call = `put ${text(key)} ${text(value)} ttl ${ttlSeconds}`;
      await this.record(call, () => done(raw.put(key, value, { ttlSeconds })));
    } else if (draw < 55) {
      const keys = this.#keys();
      await this.record(`batchGet ${texts(keys)}`, async () => {
        const found = await raw.batchGet(keys);
        return texts(keys.map((key) => found.get(key)));
      });
    } else if (draw < 65) {
      // Draws all keys before the first value, as the Go workload does.
      const entries = this.#keys().map((key) => ({ key, value: this.#value() }));
      await this.record(`batchPut ${pairs(entries)}`, () => done(raw.batchPut(entries)));
    } else if (draw < 71) {
      const key = this.#key();
      await this.record(`delete ${text(key)}`, () => done(raw.delete(key)));
    } else if (draw < 75) {
      const keys = this.#keys();
      await this.record(`batchDelete ${texts(keys)}`, () => done(raw.batchDelete(keys)));
    } else if (draw < 93) await this.#runRangeOperation(draw);
    else if (draw < 97) await this.#swap();
    else if (draw < 98) {
      const key = this.#key();
      await this.record(`ttl ${text(key)}`, async () => {
        const remainingTtl = await raw.ttl(key);
        return remainingTtl === undefined ? "none" : remainingTtl === Infinity ? "endless" : "limited";
      });
    } else if (draw < 99) await this.#changes.split(this.#key());
    else await this.#changes.transferLeader(this.#key());
  }

  async #runRangeOperation(draw: number): Promise<void> {
    const { raw } = this.#client;
    const range = this.#bounds();
    const bounds = `${text(range.start)} ${text(range.end)}`;
    if (draw < 77) await this.record(`deleteRange ${bounds}`, () => done(raw.deleteRange(range)));
    else if (draw < 89) {
      const reverse = draw >= 84;
      const limit = 1 + this.#random.int(10);
      await this.record(`scan ${reverse ? "down " : ""}${bounds} limit ${limit}`, async () => {
        return pairs(await raw.scan(range, { limit, reverse }).toArray());
      });
    } else if (draw < 91) {
      await this.record(`scan keys ${bounds}`, async () => {
        return texts(await raw.scanKeys(range, { limit: KEYS }).toArray());
      });
    } else {
      await this.record(`checksum ${bounds}`, async () => {
        const sum = await raw.checksum(range);
        return `${sum.checksum.toString(16).padStart(16, "0")} ${sum.totalKeys} ${sum.totalBytes}`;
      });
    }
  }

  /** Expects a missing key, a random value or the current value. */
  async #swap(): Promise<void> {
    const { raw } = this.#client;
    const key = this.#key(), randomValue = this.#value(), value = this.#value();
    const kind = this.#random.int(3);
    const expect = kind === 0 ? undefined : kind === 1 ? randomValue : await raw.get(key);
    await this.record(`swap ${text(key)} ${text(expect)} ${text(value)}`, async () => {
      const result = await raw.atomic().compareAndSwap(key, { expect: expect ?? null, value });
      return `${result.swapped} ${text(result.previous)}`;
    });
  }

  #key(): Uint8Array {
    return encoder.encode(`k${String(this.#random.int(KEYS)).padStart(2, "0")}`);
  }

  #value(): Uint8Array {
    return this.#random.int(12) === 0 ? EMPTY : encoder.encode(`v${this.#random.int(1000)}`);
  }

  #keys(): Uint8Array[] {
    return Array.from({ length: 1 + this.#random.int(8) }, () => this.#key());
  }

  #bounds(): { readonly start: Uint8Array; readonly end: Uint8Array } {
    const firstKey = this.#key(), other = this.#key();
    return text(firstKey) > text(other) ? { start: other, end: firstKey } : { start: firstKey, end: other };
  }
}

async function done(work: Promise<unknown>): Promise<string> {
  await work;
  return "done";
}

function text(bytes: Uint8Array | null | undefined): string {
  return bytes === null || bytes === undefined ? "none" : `0x${hex(bytes)}`;
}

function texts(list: readonly (Uint8Array | undefined)[]): string {
  return list.map(text).join(" ");
}

function pairs(entries: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[]): string {
  return entries.map(({ key, value }) => `${text(key)}=${text(value)}`).join(" ");
}

const encoder = new TextEncoder();
const EMPTY = new Uint8Array(0);

/** Kinds of store errors. Any other error fails the test. */
const STORE_ERRORS: ReadonlySet<string> = new Set(["unsupported", "server"]);

/** Compares call by call, so that a failure shows the first difference. */
export function assertSameResults(
  goResults: readonly CallResult[],
  ourResults: readonly CallResult[],
  { seed, calls, file }: { readonly seed: number; readonly calls: number; readonly file: string },
): void {
  const replay = `replay with: TIKV_SEED=${seed} deno test -A tests/interop/${file}`;
  for (const [i, line] of ourResults.entries()) {
    const other = goResults[i];
    if (line.call === other?.call && line.result === other.result) continue;
    const before = ourResults.slice(Math.max(0, i - 12), i).map(({ call, result }) =>
      `  ${call} → ${result}`
    );
    assert.fail(
      `call ${i} differs\n${before.join("\n")}\n` +
        `  this client: ${line.call} → ${line.result}\n  client-go:   ${other?.call} → ${other?.result}\n  ${replay}`,
    );
  }
  assert.equal(goResults.length, ourResults.length, replay);
  assert.equal(ourResults.length > calls / 2, true, "the history has fewer calls than it should");
}
