// SPDX-License-Identifier: Apache-2.0
// One pass over the expiry index. Sweepers need no coordination: a race with a writer or another sweeper is a write
// conflict, after which the page is split until only the contested key is left for the next pass.

import type { Timer } from "../async/time/clock.ts";
import { keyAfter } from "../bytes/key_range.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import { getInternals } from "../client/internals.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import { bytes } from "../codec/scalars.ts";
import { kindOf, TikvError } from "../errors.ts";
import { checkMethods, checkSignalAndTimeout } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import { type CallOptions, physicalMsOf } from "../types.ts";
import { decodeExpiring, entryKeyOf, expiredRangeEnd, type ExpiringLayout, SHARDS } from "./layout.ts";
import type { SweepClient, Sweeper, SweeperOptions, SweepOptions, SweepResult } from "./types.ts";

export type AnyExpiringLayout = ExpiringLayout<KeyCodec<unknown>, Codec<unknown>>;

/** Sweeps the whole index once. */
export async function sweep(
  layout: AnyExpiringLayout,
  client: SweepClient,
  options: SweepOptions = {},
): Promise<SweepResult> {
  SWEEP_SCHEMA.ofCall(options);
  return await new IndexSweep(layout, client, options).run();
}

/** The expiry time up to which a shard is known to be empty. */
interface Watermark {
  readonly emptyUpToMs: number;
  /** When the shard was last scanned from its start. */
  readonly fullScanAtMs: number;
}

/** The remaining range of a shard in one pass. */
interface ShardScan {
  readonly shard: number;
  start: Uint8Array;
  readonly end: Uint8Array;
  /** The watermark after the pass; undefined once a key was skipped. */
  next: Watermark | undefined;
}

/** Sweeps an index repeatedly. Watermarks keep later passes from scanning the MVCC tombstones of earlier ones. */
export class IndexSweep {
  readonly #layout: AnyExpiringLayout;
  readonly #client: SweepClient;
  readonly #viewPrefix: KeyInput;
  readonly #callOptions: CallOptions;
  readonly #watermarks = new Map<number, Watermark>();

  constructor(
    layout: AnyExpiringLayout,
    client: SweepClient,
    { within: viewPrefix = "", signal, timeoutMs }: SweepOptions,
  ) {
    this.#layout = layout;
    this.#client = client;
    this.#viewPrefix = viewPrefix;
    this.#callOptions = { signal, timeoutMs };
    checkSignalAndTimeout(this.#callOptions);
  }

  /** Removes the entries whose index keys have expired when the pass starts. */
  async run(): Promise<SweepResult> {
    let removed = 0;
    let scans: ShardScan[] | undefined;
    do {
      // Read the next page of every shard in one transaction, which needs only one timestamp.
      const pages = await this.#client.transaction((txn) => {
        const index = txn.sub(this.#viewPrefix).sub(this.#layout.indexPrefix, BYTES);
        return Promise.all((scans ?? this.#planScans(physicalMsOf(txn.readTs))).map(async (scan) => {
          const keys = await index.scanKeys({ start: scan.start, end: scan.end }, { limit: PAGE_KEYS })
            .toArray();
          return { scan, keys };
        }));
      }, { ...this.#callOptions, isolation: "snapshot" });
      scans = [];
      for (const { scan, keys } of pages) {
        removed += await this.#remove(scan, keys);
        const last = keys[PAGE_KEYS - 1];
        if (last !== undefined) {
          scan.start = keyAfter(last);
          scans.push(scan);
        } else if (scan.next !== undefined) this.#watermarks.set(scan.shard, scan.next);
      }
    } while (scans.length > 0);
    return { removed };
  }

  #planScans(nowMs: number): ShardScan[] {
    const firstShard = Math.floor(getInternals(this.#client).environment.random.next() * SHARDS);
    return Array.from({ length: SHARDS }, (_, i) => {
      const shard = (firstShard + i) % SHARDS;
      const watermark = this.#watermarks.get(shard);
      const isFullScan = watermark === undefined || nowMs - watermark.fullScanAtMs >= FULL_SCAN_INTERVAL_MS ||
        (this.#layout.backdatedAtMs.get(shard) ?? 0) > watermark.emptyUpToMs;
      return {
        shard,
        start: isFullScan ? Uint8Array.of(shard) : expiredRangeEnd(shard, watermark.emptyUpToMs),
        end: expiredRangeEnd(shard, nowMs),
        next: {
          emptyUpToMs: Math.max(nowMs - COMMIT_LAG_MS, 0),
          fullScanAtMs: isFullScan ? nowMs : watermark.fullScanAtMs,
        },
      };
    });
  }

  /** Deletes adjacent index keys and their expired entries. Returns the number of entries deleted. */
  async #remove(scan: ShardScan, keys: readonly Uint8Array[]): Promise<number> {
    const [start, last] = [keys[0], keys.at(-1)];
    if (start === undefined || last === undefined) return 0;
    try {
      return await this.#client.transaction(async (txn) => {
        const root = txn.sub(this.#viewPrefix, BYTES);
        const index = root.sub(this.#layout.indexPrefix);
        // Rescan in this transaction: deleting keys that another sweeper has already removed would cause
        // needless write conflicts.
        const remainingKeys = await index.scanKeys({ start, end: keyAfter(last) }).toArray();
        for (const key of remainingKeys) index.delete(key);
        return await this.#removeExpired(root.sub(this.#layout.prefix), remainingKeys.map(entryKeyOf));
      }, { ...this.#callOptions, maxAttempts: 1, onLock: "conflict", isolation: "snapshot" });
    } catch (error) {
      if (!TikvError.is(error) || (error.retry !== "transaction" && error.kind !== "undetermined")) {
        throw error;
      }
      if (error.kind === "undetermined") {
        getInternals(this.#client).warn(
          "A commit of the expiry sweep is undetermined; the next sweep retries",
          error,
        );
      } else if (keys.length > 1) {
        const half = keys.length >> 1;
        return await this.#remove(scan, keys.slice(0, half)) + await this.#remove(scan, keys.slice(half));
      }
      scan.next = undefined;
      return 0;
    }
  }

  async #removeExpired(entries: Transaction, keys: readonly Uint8Array[]): Promise<number> {
    const nowMs = physicalMsOf(entries.readTs);
    let removed = 0;
    // Use small batches, because BatchGet also returns the values, which may be large.
    for (let offset = 0; offset < keys.length; offset += BATCH_GET_KEYS) {
      for (const [entryKey, value] of await entries.batchGet(keys.slice(offset, offset + BATCH_GET_KEYS))) {
        // The TTL was extended: this index key is stale, so keep the entry.
        if (this.#expiryOf(value) > nowMs) continue;
        entries.delete(entryKey);
        removed++;
      }
    }
    return removed;
  }

  #expiryOf(value: Uint8Array): number {
    try {
      return decodeExpiring(value).expiresAtMs;
    } catch (error) {
      getInternals(this.#client).warn("The expiry sweep kept a value that has no valid expiry header", error);
      return Infinity;
    }
  }
}

const SWEEP_SCHEMA = schema.call<SweepOptions>({
  within: schema.any(),
});

const BYTES = { key: bytes, value: bytes };
const PAGE_KEYS = 256;
const BATCH_GET_KEYS = 32;
/**
 * How far the watermark trails the sweep. A TTL counts from its transaction's start, so an index key can be
 * committed after its expiry time.
 */
const COMMIT_LAG_MS = 30_000;
/**
 * A full scan finds index keys written below a watermark: by imports, by long transactions, or by other
 * processes with an expiry time in the past.
 */
const FULL_SCAN_INTERVAL_MS = 3_600_000;

/** Sweeps periodically until the sweeper or its client is closed. */
export function startSweeper(
  layout: AnyExpiringLayout,
  client: SweepClient,
  options: SweeperOptions = {},
): Sweeper {
  const parsedOptions = SWEEPER_SCHEMA.read("the options of the sweeper", options);
  checkMethods("client", client, ["transaction"]);
  const { warn, environment: clientEnvironment } = getInternals(client);
  const { everyMs: intervalMs, onError, environment = clientEnvironment, ...callOptions } = parsedOptions;
  const { clock, random } = environment;
  const end = new AbortController();
  const signal = callOptions.signal === undefined
    ? end.signal
    : AbortSignal.any([callOptions.signal, end.signal]);
  const sweep = new IndexSweep(layout, client, { ...callOptions, signal });
  let currentSweep: Promise<void> = Promise.resolve();
  let timer: Timer | undefined;
  const report = async (error: unknown): Promise<void> => {
    if (kindOf(error) === "closed") end.abort();
    else warn("The expiry sweep failed and will be retried", error);
    try {
      await onError?.(error);
    } catch (cause) {
      warn('The "onError" callback of an expiry sweeper threw', cause);
    }
  };
  const run = async (): Promise<void> => {
    try {
      await sweep.run();
    } catch (error) {
      // Not awaited: the callback may wait for `close()`.
      if (!signal.aborted) void report(error);
    }
    scheduleNext();
  };
  const scheduleNext = (): void => {
    if (signal.aborted) return;
    const ms = intervalMs * (0.5 + random.next());
    timer = clock.timer(ms, () => void (currentSweep = run()), { background: true });
  };
  const close = async (): Promise<void> => {
    end.abort();
    timer?.cancel();
    await currentSweep;
  };
  scheduleNext();
  return { close, [Symbol.asyncDispose]: close };
}

const SWEEPER_SCHEMA = schema.call<SweeperOptions>({
  ...SWEEP_SCHEMA.fields,
  everyMs: schema.number(1, 1_000_000_000).default(30_000),
  onError: schema.callback(),
  environment: schema.any(),
});
