// SPDX-License-Identifier: Apache-2.0
// The byte-level KV database, used by both the in-process API and the KV Connect server.

import { concatBytes, copyBytes } from "../bytes/concat.ts";
import { compareBytes, startsWith } from "../bytes/compare.ts";
import { hex } from "../bytes/hex.ts";
import { type KeyInput, toBytes } from "../bytes/utf8.ts";
import type { Client } from "../client/client.ts";
import type { Codec, PrefixKeyCodec } from "../codec/codec.ts";
import { bytes } from "../codec/scalars.ts";
import { defineExpiring } from "../expiry/definition.ts";
import type { ExpiringReader } from "../expiry/types.ts";
import type { Timestamp } from "../types.ts";
import { checkRead, checkWrite } from "./limits.ts";
import { LocalState } from "./local.ts";
import { MessageQueue } from "./queue.ts";
import type { AtomicWrite, KeyedRow, ReadRange } from "./request.ts";
import { type KvEntries, type KvRow, ROW_CODEC } from "./row.ts";

/** A reader bound to one snapshot. */
export interface KvView {
  read(ranges: readonly ReadRange[]): Promise<KeyedRow[][]>;
  /** Returns the rows in the order of `keys`. */
  get(keys: readonly Uint8Array[]): Promise<(KvRow | undefined)[]>;
}

export class KvStore {
  readonly client: Client;
  readonly entries: KvEntries;
  readonly queue: MessageQueue;
  readonly local: LocalState;
  /** The notification topic of the queue. Also the prefix of each key's topic. */
  readonly queueTopic: string;
  readonly #prefix: Uint8Array;

  constructor(client: Client, prefix: KeyInput) {
    this.client = client;
    this.#prefix = copyBytes(toBytes(prefix));
    this.entries = defineExpiring({ prefix: this.#prefix, key: bytes, value: ROW_CODEC });
    this.queue = new MessageQueue(this, this.#prefix);
    this.local = LocalState.of(client);
    this.queueTopic = `${hex(this.#prefix)}/`;
  }

  /** Identifies a key in the write queue and in local notifications. Topics sort like their keys. */
  topicOf(key: Uint8Array): string {
    return this.queueTopic + hex(key);
  }

  /** Waits for this client's pending writes of the keys; undefined if there are none. */
  pendingWrites(keys: readonly Uint8Array[]): Promise<void> | undefined {
    const { writes } = this.local;
    const topics = keys.map((key) => this.topicOf(key)).filter((topic) => writes.has(topic));
    return topics.length === 0 ? undefined : writes.settled(topics);
  }

  /** Waits for this client's pending writes in a range. */
  pendingWritesIn({ start, end }: ReadRange): Promise<void> {
    const { writes } = this.local;
    const [from, to] = [this.topicOf(start), this.topicOf(end)];
    return writes.settled([...writes.keys()].filter((topic) => from <= topic && topic < to));
  }

  /** Returns the full TiKV key. */
  storedKey(key: Uint8Array): Uint8Array {
    return concatBytes(this.#prefix, key);
  }

  /** Returns a view that may miss writes made by other clients within the last `maxAgeMs`. */
  async view(maxAgeMs: number = 0): Promise<KvView> {
    return new KvSnapshotView(this.entries.in(await this.local.snapshot(maxAgeMs)));
  }

  /** Reads ranges from one snapshot. */
  async read(ranges: readonly ReadRange[]): Promise<KeyedRow[][]> {
    const [firstRange] = ranges;
    if (firstRange === undefined || ranges.length > 1 || !isPointRange(firstRange)) {
      return await (await this.view()).read(ranges);
    }
    checkRead(ranges);
    const row = await this.get(firstRange.start);
    return [row === undefined ? [] : [{ key: firstRange.start, row }]];
  }

  /** Reads one entry, usually without a TSO request. */
  async get(key: Uint8Array): Promise<KvRow | undefined> {
    return await this.entries.get(this.client, key);
  }

  /**
   * Commits atomically and returns the versionstamp, or undefined if a check fails. After a lost response the
   * write queue queries the transaction status, so the write is never applied twice.
   */
  async write(write: AtomicWrite): Promise<Timestamp | undefined> {
    const bytes = checkWrite(write);
    // The versionstamp suffix is not known yet, so use its type code (02): the topic then sorts next to the
    // final key.
    const writtenTopics = write.mutations.map((mutation) =>
      this.topicOf(mutation.key) + (mutation.type === "set" && mutation.isVersionstamped === true ? "02" : "")
    );
    const topics = [...writtenTopics, ...write.checks.map(({ key }) => this.topicOf(key))];
    const queued = { store: this, write, bytes, hasTriedInsert: false };
    const { versionstamp, error } = await this.local.writes.submit(
      topics.length > 0 ? topics : [this.queueTopic],
      queued,
    );
    if (error !== undefined) throw error;
    if (write.enqueues.length > 0) writtenTopics.push(this.queueTopic);
    if (versionstamp !== undefined) this.local.publish(writtenTopics, versionstamp);
    return versionstamp;
  }
}

class KvSnapshotView implements KvView {
  readonly #entries: ExpiringReader<PrefixKeyCodec<Uint8Array>, Codec<KvRow>>;

  constructor(entries: ExpiringReader<PrefixKeyCodec<Uint8Array>, Codec<KvRow>>) {
    this.#entries = entries;
  }

  async get(keys: readonly Uint8Array[]): Promise<(KvRow | undefined)[]> {
    const rowsByKey = await this.#entries.batchGet(keys);
    return keys.map((key) => rowsByKey.get(key));
  }

  async read(ranges: readonly ReadRange[]): Promise<KeyedRow[][]> {
    checkRead(ranges);
    const pointKeys = ranges.filter(isPointRange).map(({ start }) => start);
    const rowsByKey = pointKeys.length === 0 ? undefined : await this.#entries.batchGet(pointKeys);
    return await Promise.all(ranges.map(async (range) => {
      const { start, end, limit, reverse } = range;
      if (isPointRange(range)) {
        const row = rowsByKey?.get(start);
        return row === undefined ? [] : [{ key: start, row }];
      }
      const isEmpty = end.length === 0 || compareBytes(start, end) >= 0;
      if (isEmpty) return [];
      const rows = await this.#entries.scan({ start, end }, {
        limit,
        reverse,
        batchSize: Math.max(limit, MIN_SCAN_BATCH_SIZE),
      })
        .toArray();
      return rows.map(({ key, value }) => ({ key, row: value }));
    }));
  }
}

function isPointRange({ start, end }: ReadRange): boolean {
  return end.length === start.length + 1 && end[start.length] === 0 && startsWith(end, start);
}

/** The minimum page size, so that a small `limit` does not cost one request per expired entry. */
const MIN_SCAN_BATCH_SIZE = 100;
