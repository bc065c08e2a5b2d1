// SPDX-License-Identifier: Apache-2.0

import { IS_WORKERD } from "../async/runtime.ts";
import { keyAfter } from "../bytes/key_range.ts";
import { describeType } from "../bytes/utf8.ts";
import { getInternals } from "../client/internals.ts";
import type { Client } from "../client/client.ts";
import type { Sweeper } from "../expiry/types.ts";
import { checkMethods } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import { AtomicBatch, COMMIT_VERSIONSTAMP } from "./atomic.ts";
import { type KvState, watchStates } from "./changes.ts";
import { packKey, unpackKey } from "./key.ts";
import { checkRead, checkWatch } from "./limits.ts";
import { checkConsistency, EntryList } from "./list.ts";
import { extendNative, nativeClasses } from "./native.ts";
import { QueueListener } from "./queue_listener.ts";
import { formatVersionstamp, type KvRow, unpackValue } from "./row.ts";
import { KvStore } from "./store.ts";
import type {
  AtomicOperation,
  Kv,
  KvCommitResult,
  KvConsistencyLevel,
  KvEnqueueOptions,
  KvEntryMaybe,
  KvKey,
  KvListIterator,
  KvListOptions,
  KvListSelector,
  OpenKvOptions,
} from "./types.ts";
import { decodeV8 } from "./v8_read.ts";

/**
 * Opens a KV database on a cluster. It implements `Deno.Kv` in every runtime and connects to TiKV directly.
 * Any number of processes may open the same one; `@tikv/client/kv-connect` serves it to programs without a
 * client.
 *
 * It does not own the client: close the database first, then the client.
 *
 * @example Count visits
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { openKv } from "@tikv/client/kv";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const kv = openKv(client);
 * await kv.atomic().sum(["visits", "/"], 1n).set(["last", "/"], new Date(0)).commit();
 * assert.equal(String((await kv.get(["visits", "/"])).value), "1");
 * kv.close();
 * await client.close();
 * ```
 */
export function openKv(client: Client, options: OpenKvOptions = {}): Kv {
  const { prefix = DEFAULT_PREFIX, sweepEveryMs } = OPEN_SCHEMA.read("the options of the database", options);
  checkMethods("client", client, ["transaction", "snapshot"]);
  extendNative(Database, "Kv");
  extendNative(AtomicBatch, "AtomicOperation");
  extendNative(EntryList, "KvListIterator");
  const store = new KvStore(client, prefix);
  return new Database(
    store,
    sweepEveryMs === 0 ? undefined : store.entries.startSweeper(client, { everyMs: sweepEveryMs }),
  );
}

class Database implements Kv {
  readonly #store: KvStore;
  readonly #sweeper: Sweeper | undefined;
  readonly #abortController = new AbortController();

  constructor(store: KvStore, sweeper: Sweeper | undefined) {
    this.#store = store;
    this.#sweeper = sweeper;
  }

  async get<T = unknown>(
    key: KvKey,
    options?: { consistency?: KvConsistencyLevel | undefined },
  ): Promise<KvEntryMaybe<T>> {
    const [entry] = await this.#read<[T]>([key], options?.consistency);
    return entry;
  }

  async getMany<T extends readonly unknown[]>(
    keys: readonly [...{ [K in keyof T]: KvKey }],
    options?: { consistency?: KvConsistencyLevel | undefined },
  ): Promise<{ [K in keyof T]: KvEntryMaybe<T[K]> }> {
    return await this.#read<T>(keys, options?.consistency);
  }

  async set(
    key: KvKey,
    value: unknown,
    options?: { expireIn?: number | undefined },
  ): Promise<KvCommitResult> {
    return await commitUnchecked(this.atomic().set(key, value, options));
  }

  async delete(key: KvKey): Promise<void> {
    await commitUnchecked(this.atomic().delete(key));
  }

  async enqueue(value: unknown, options?: KvEnqueueOptions): Promise<KvCommitResult> {
    return await commitUnchecked(this.atomic().enqueue(value, options));
  }

  list<T = unknown>(selector: KvListSelector, options: KvListOptions = {}): KvListIterator<T> {
    return new EntryList<T>(this.#store, selector, options, () => this.#assertOpen());
  }

  // deno-lint-ignore no-explicit-any
  async listenQueue(handler: (value: any) => Promise<void> | void): Promise<void> {
    if (this.#abortController.signal.aborted) throw new Error("Queue already closed");
    if (typeof handler !== "function") {
      throw new TypeError(`Queue handler must be a function: received ${describeType(handler)}`);
    }
    const deliver = async (payload: Uint8Array): Promise<void> => await handler(decodeV8(payload));
    await new QueueListener(this.#store, deliver, this.#abortController.signal).run();
  }

  atomic(): AtomicOperation {
    return new AtomicBatch((write) => {
      this.#assertOpen();
      return this.#store.write(write);
    });
  }

  watch<T extends readonly unknown[]>(
    keys: readonly [...{ [K in keyof T]: KvKey }],
    _options?: { raw?: boolean | undefined },
  ): ReadableStream<{ [K in keyof T]: KvEntryMaybe<T[K]> }> {
    this.#assertOpen();
    const packed = keys.map(packKey);
    checkWatch(packed);
    const abortController = new AbortController();
    const states = watchStates(
      this.#store,
      packed,
      AbortSignal.any([this.#abortController.signal, abortController.signal]),
    );
    return new ReadableStream({
      pull: async (controller) => {
        getInternals(this.#store.client).assertInScope?.();
        try {
          const { done, value } = await states.next();
          if (abortController.signal.aborted) return;
          if (done === true) controller.close();
          else controller.enqueue(this.#toEntries<T>(packed, value));
        } catch (error) {
          abortController.abort();
          throw error;
        }
      },
      cancel: () => abortController.abort(),
      // No read-ahead in a Worker: a read could otherwise wait for a pull started by another request, which
      // may have ended.
    }, { highWaterMark: IS_WORKERD ? 0 : 1 });
  }

  commitVersionstamp(): symbol {
    return COMMIT_VERSIONSTAMP;
  }

  close(): void {
    this.#assertOpen();
    this.#abortController.abort();
    void this.#sweeper?.close();
  }

  [Symbol.dispose](): void {
    if (!this.#abortController.signal.aborted) this.close();
  }

  async #read<T extends readonly unknown[]>(
    keys: readonly KvKey[],
    consistency: KvConsistencyLevel | undefined,
  ): Promise<{ [K in keyof T]: KvEntryMaybe<T[K]> }> {
    this.#assertOpen();
    checkConsistency(consistency);
    const store = this.#store;
    const packed = keys.map(packKey);
    checkRead(packed.map((key) => ({ start: key, end: keyAfter(key), limit: 1 })));
    // As in Deno, a read observes all previously issued writes, even those not yet awaited.
    const pending = store.pendingWrites(packed);
    if (pending !== undefined) await pending;
    const rows = packed.length <= 1
      ? await Promise.all(packed.map((key) => store.get(key)))
      : await (await store.view(consistency === "eventual" ? EVENTUAL_STALENESS_MS : 0)).get(packed);
    return this.#toEntries<T>(packed, rows);
  }

  #assertOpen(): void {
    if (!this.#abortController.signal.aborted) return;
    throw new (nativeClasses().errors?.BadResource ?? Error)("The KV database is closed");
  }

  #toEntries<T extends readonly unknown[]>(
    keys: readonly Uint8Array[],
    rows: KvState,
  ): { [K in keyof T]: KvEntryMaybe<T[K]> } {
    // `keys` has the length of `T`.
    return keys.map((key, i) => toEntry(unpackKey(key), rows[i])) as { [K in keyof T]: KvEntryMaybe<T[K]> };
  }
}

function toEntry<T>(key: KvKey, row: KvRow | undefined): KvEntryMaybe<T> {
  if (row === undefined) return { key, value: null, versionstamp: null };
  return { key, value: unpackValue(row) as T, versionstamp: formatVersionstamp(row.versionstamp) };
}

async function commitUnchecked(operation: AtomicOperation): Promise<KvCommitResult> {
  const result = await operation.commit();
  if (!result.ok) throw new Error("A write without checks reported a failed check");
  return result;
}

export const DEFAULT_PREFIX = "kv/";
/** The maximum staleness of an "eventual" read. */
const EVENTUAL_STALENESS_MS = 1_000;
const OPEN_SCHEMA = schema.object<OpenKvOptions>({
  prefix: schema.any(),
  sweepEveryMs: schema.number(0, 1_000_000_000).default(30_000),
});
