// SPDX-License-Identifier: Apache-2.0
// Queue storage. A message's key starts with its due time. A listener leases a message by rewriting it with a
// later due time, so the message is redelivered if that listener crashes.

import { concatBytes } from "../bytes/concat.ts";
import { toRange } from "../bytes/key_range.ts";
import { utf8Encode } from "../bytes/utf8.ts";
import type { Client } from "../client/client.ts";
import { getInternals } from "../client/internals.ts";
import { structured } from "../codec/structured.ts";
import { tuple } from "../codec/tuple.ts";
import { TikvError } from "../errors.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import { queryOutcome, type WriteQueueClient } from "../txn/write_queue.ts";
import { physicalMsOf, type Timestamp } from "../types.ts";
import type { Message } from "./request.ts";
import { ENCODING, type KvEntries } from "./row.ts";
import { takeVersionstamps } from "./versionstamp.ts";

export interface QueueStore {
  readonly client: Client;
  readonly entries: KvEntries;
  readonly local: {
    readonly timestamp: () => Promise<Timestamp>;
    publish(topics: readonly string[], versionstamp: Timestamp): void;
  };
  readonly queueTopic: string;
  topicOf(key: Uint8Array): string;
}

/** The due time, the versionstamp of the enqueuing write, and the message's index in that write. */
type MessageKey = readonly [dueMs: bigint, versionstamp: bigint, index: bigint];

interface StoredMessage {
  readonly payload: Uint8Array;
  readonly keysIfUndelivered: readonly Uint8Array[];
  /** The remaining backoff intervals. */
  readonly backoffMs: readonly number[];
  /** Set while a listener holds the message. If such a message is due, its lease has expired. */
  readonly isLeased?: boolean | undefined;
}

/** A message leased by this process. */
export interface Lease {
  /**
   * The possible keys of the message. A renewal keeps both the old and the new key, because its commit may be
   * undetermined.
   */
  keys: MessageKey[];
  /** The message as it was before this lease. */
  readonly message: StoredMessage;
}

/** The result of a poll. Times are TSO physical times. */
export interface PollResult {
  readonly leases: readonly Lease[];
  readonly nowMs: number;
  /** The due time of the first message in the scanned range; `Infinity` if there is none. */
  readonly firstDueMs: number;
}

/**
 * `renew` extends the lease, `ack` deletes the message, `fail` counts a failed attempt, and `release`
 * requeues the message without counting an attempt.
 */
export type LeaseAction = "renew" | "ack" | "fail" | "release";

export class MessageQueue {
  readonly #store: QueueStore;
  readonly #prefix: Uint8Array;

  constructor(store: QueueStore, prefix: Uint8Array) {
    this.#store = store;
    this.#prefix = concatBytes(utf8Encode("queue/"), prefix);
  }

  /** Buffers messages in the transaction. */
  add(txn: Transaction, messages: readonly Message[], versionstamp: Timestamp): void {
    for (const [i, { delayMs, backoffMs = DEFAULT_BACKOFF_MS, ...message }] of messages.entries()) {
      this.#messagesIn(txn).put([timeAfter(versionstamp, delayMs), versionstamp, BigInt(i)], {
        ...message,
        backoffMs,
      });
    }
  }

  /**
   * Yields the time of each change feed event and the earliest due time of its messages (`Infinity` if it has
   * none).
   */
  async *events(signal: AbortSignal): AsyncGenerator<{ atMs: number; dueMs: number }, void, undefined> {
    const feeds = await getInternals(this.#store.client).feeds?.();
    if (feeds === undefined) return;
    // With `canPoll`, the reader avoids the change feed on TiKV versions where a feed could crash the store.
    const reader = await feeds.startReader(
      [toRange({ prefix: this.#prefix })],
      { signal, canPoll: true },
      signal,
    );
    try {
      while (!signal.aborted) {
        const { ts, rows } = await reader.next();
        const key = rows.find(({ value }) => value !== undefined)?.key.subarray(this.#prefix.length);
        yield {
          atMs: physicalMsOf(ts as Timestamp),
          dueMs: key === undefined ? Infinity : Number(KEY_CODEC.decode(key)[0]),
        };
      }
    } finally {
      await reader.close();
    }
  }

  /**
   * Leases up to `limit` messages that became due at or after `fromMs`, and finds the next due time within
   * `lookaheadMs`.
   */
  async poll(
    { fromMs, lookaheadMs, limit }: {
      readonly fromMs: number;
      readonly lookaheadMs: number;
      readonly limit: number;
    },
  ): Promise<PollResult> {
    let poll: PollResult | undefined;
    try {
      return await this.#store.client.transaction(async (txn) => {
        const messages = this.#messagesIn(txn);
        const nowMs = physicalMsOf(txn.readTs);
        const start = [BigInt(Math.min(fromMs, nowMs))] as const;
        const end = lookaheadMs === Infinity ? undefined : [timeAfter(txn.readTs, lookaheadMs)] as const;
        const [firstKey] = await messages.scanKeys({ start, end }, { limit: 1 }).toArray();
        const firstDueMs = Number(firstKey?.[0] ?? Infinity);
        const range = { start: firstKey, end: [timeAfter(txn.readTs, 1)] as const };
        const dueMessages = firstDueMs > nowMs
          ? []
          : await messages.scanForUpdate(range, { limit, skipLocked: true });
        const leases = dueMessages.map(({ key, value }): Lease => {
          const leasedKey: MessageKey = [timeAfter(txn.readTs, LEASE_MS), key[1], key[2]];
          messages.delete(key);
          messages.put(leasedKey, { ...value, isLeased: true });
          return { keys: [leasedKey], message: value };
        });
        return poll = { leases, nowMs, firstDueMs };
      }, { mode: "pessimistic", isolation: "snapshot" });
    } catch (error) {
      if (poll === undefined || !TikvError.is(error) || error.kind !== "undetermined") throw error;
      if (await queryOutcome(error) === "rolled-back") throw error;
      // The commit may have succeeded, so deliver the messages; delivery is at least once. Dropping the
      // leases would count as a failed attempt without a delivery.
      return poll;
    }
  }

  /** Applies an action to a lease, unless another listener has since leased the message. Idempotent. */
  async update(lease: Lease, action: LeaseAction): Promise<void> {
    const store = this.#store;
    const { message } = lease;
    const [waitMs, ...backoffMs] = message.backoffMs;
    const undeliveredKeys = action === "fail" && waitMs === undefined ? message.keysIfUndelivered : [];
    // A poll can commit while the client closes. Its leases must be released, or they would count as failed attempts.
    const { draining = store.client } = getInternals(store.client);
    const client: WriteQueueClient = store.client.isClosed ? draining : store.client;
    const readTs = await client.transaction(async (txn) => {
      const messages = this.#messagesIn(txn);
      const [key] = (await messages.batchGet(lease.keys)).keys();
      if (key === undefined) return txn.readTs;
      messages.delete(key);
      const keyDueIn = (ms: number): MessageKey => [timeAfter(txn.readTs, ms), key[1], key[2]];
      if (action === "renew") {
        lease.keys = [key, keyDueIn(LEASE_MS)];
        messages.put(keyDueIn(LEASE_MS), { ...message, isLeased: true });
      } else if (action === "release") messages.put(keyDueIn(0), message);
      else if (action === "fail" && waitMs !== undefined) {
        messages.put(keyDueIn(waitMs), { ...message, backoffMs, isLeased: false });
      }
      if (undeliveredKeys.length > 0) {
        const [versionstamp] = await takeVersionstamps(txn, { count: 1, timestamp: store.local.timestamp });
        const row = { encoding: ENCODING.v8, data: message.payload, versionstamp: versionstamp as Timestamp };
        for (const undeliveredKey of undeliveredKeys) store.entries.in(txn).put(undeliveredKey, row);
      }
      return txn.readTs;
    }, { mode: "optimistic", isolation: "snapshot" });
    if (action === "renew" || action === "ack") return;
    store.local.publish(
      [store.queueTopic, ...undeliveredKeys.map((key) => store.topicOf(key))],
      readTs,
    );
  }

  #messagesIn(txn: Transaction): Transaction<typeof KEY_CODEC, typeof MESSAGE_CODEC> {
    return txn.sub(this.#prefix, { key: KEY_CODEC, value: MESSAGE_CODEC });
  }
}

function timeAfter(ts: Timestamp, ms: number): bigint {
  return BigInt(Math.ceil(physicalMsOf(ts) + ms));
}

/** The lease duration, which bounds how long a crashed listener delays redelivery. */
export const LEASE_MS = 15_000;
const KEY_CODEC = tuple<MessageKey>();
const MESSAGE_CODEC = structured<StoredMessage>();
const DEFAULT_BACKOFF_MS = [100, 1_000, 5_000, 30_000, 60_000];
