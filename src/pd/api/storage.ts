// SPDX-License-Identifier: Apache-2.0

import { isEmptyRange, type RangeInput, toRange } from "../../bytes/key_range.ts";
import { toBytesCopy } from "../../bytes/ownership.ts";
import type { KeyInput } from "../../bytes/utf8.ts";
import * as schema from "../../config/schema.ts";
import type { CallOptions } from "../../types.ts";
import type { PdOperationRunner } from "../connection/connection.ts";
import {
  type MetaStorageClient,
  type PdStorageEntries,
  type PdStorageRevision,
  type PdStorageWrite,
  storageKey,
  storageRange,
} from "./meta_storage_client.ts";
import type { StorageWatch } from "./storage_watch.ts";

/** Options for {@linkcode PdStorage.get}. */
export interface PdStorageGetOptions extends CallOptions {
  /**
   * Reads at an earlier revision. PD keeps revisions for an hour; a compacted one is a
   * {@linkcode PdCompactedError}.
   *
   * @default the latest revision
   */
  readonly revision?: bigint | undefined;
}

/** Options for {@linkcode PdStorage.list}. */
export interface PdStorageListOptions extends PdStorageGetOptions {
  /**
   * Maximum number of entries; the response is a single message.
   *
   * @default all
   */
  readonly limit?: number | undefined;
}

/** Options for {@linkcode PdStorage.delete}. */
export interface PdStorageWriteOptions extends CallOptions {
  /**
   * Returns the previous value. If a response is lost, the call then fails with `undetermined`.
   *
   * @default {false}
   */
  readonly withPrevious?: boolean | undefined;
}

/** Options for {@linkcode PdStorage.put}. */
export interface PdStoragePutOptions extends PdStorageWriteOptions {
  /**
   * Deletes the key when this lease expires. The lease must come from PD's embedded etcd; this service grants
   * none.
   *
   * @default no lease
   */
  readonly leaseId?: bigint | undefined;
}

/** Options for {@linkcode PdStorage.watch}. */
export interface PdStorageWatchOptions {
  /** Cancels the watch, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Starts with the first change after this revision.
   *
   * @default the latest revision when iteration starts
   */
  readonly afterRevision?: bigint | undefined;
  /**
   * Includes the previous value in each change.
   *
   * @default {false}
   */
  readonly withPrevious?: boolean | undefined;
}

/** Starts a watch. Implemented by `Pd`, which first checks that the client is open. */
export type StorageWatcher = (watch: StorageWatch) => AsyncIterable<PdStorageRevision>;

/**
 * PD's metadata store, for a few small shared values, with a revision per change. Do not write under `/pd/`,
 * where PD keeps its own state.
 *
 * @example List and watch a configuration
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const { storage } = client.pd;
 * await storage.put("/shop/currency", "EUR");
 * const { entries, revision } = await storage.list({ prefix: "/shop/" });
 * assert.equal(entries.length, 1);
 *
 * await storage.put("/shop/currency", "CHF");
 * for await (const { changes } of storage.watch({ prefix: "/shop/" }, { afterRevision: revision })) {
 *   assert.deepEqual(changes[0]?.value, new TextEncoder().encode("CHF"));
 *   break;
 * }
 * await client.close();
 * ```
 */
export class PdStorage {
  readonly #client: MetaStorageClient;
  readonly #run: PdOperationRunner;
  readonly #watch: StorageWatcher;

  /** @internal */
  constructor(client: MetaStorageClient, run: PdOperationRunner, watch: StorageWatcher) {
    this.#client = client;
    this.#run = run;
    this.#watch = watch;
  }

  /** Reads a key; undefined if it does not exist. */
  get(key: KeyInput, options: PdStorageGetOptions = {}): Promise<Uint8Array | undefined> {
    return this.#run("pd.storage.get", options, async (call, { revision = 0n }) => {
      const range = { key: storageKey(key), rangeEnd: new Uint8Array(0) };
      return (await this.#client.load(range, { limit: 0, revision }, call)).entries[0]?.value;
    }, GET_OPTIONS);
  }

  /** Reads a range at one revision. */
  list(range: RangeInput, options: PdStorageListOptions = {}): Promise<PdStorageEntries> {
    return this.#run(
      "pd.storage.list",
      options,
      (call, { limit, revision = 0n }) => this.#client.load(storageRange(range), { limit, revision }, call),
      LIST_OPTIONS,
    );
  }

  /** Writes a key. */
  put(key: KeyInput, value: KeyInput, options: PdStoragePutOptions = {}): Promise<PdStorageWrite> {
    return this.#run(
      "pd.storage.put",
      options,
      (call, { leaseId = 0n, withPrevious }) =>
        this.#client.put(storageKey(key), { value: toBytesCopy(value), leaseId, withPrevious }, call),
      PUT_OPTIONS,
    );
  }

  /** Deletes a key. PD has no call that deletes a range. */
  delete(key: KeyInput, options: PdStorageWriteOptions = {}): Promise<PdStorageWrite> {
    return this.#run(
      "pd.storage.delete",
      options,
      (call, { withPrevious }) => this.#client.delete(storageKey(key), withPrevious, call),
      WRITE_OPTIONS,
    );
  }

  /**
   * Yields each revision of a range once, in order, across reconnects and PD failovers.
   *
   * It ends when the loop exits, `signal` is aborted, or the client closes (`closed`). PD keeps revisions for
   * an hour; a reader further behind gets a {@linkcode PdCompactedError} and must `list()` again.
   */
  watch(range: RangeInput, options: PdStorageWatchOptions = {}): AsyncIterable<PdStorageRevision> {
    const checked = WATCH_OPTIONS.ofCall(options);
    if (isEmptyRange(toRange(range))) {
      throw new RangeError("Cannot watch an empty range: it contains no keys");
    }
    return this.#watch({ name: "pd.storage.watch", range: storageRange(range), ...checked });
  }
}

const revision = schema.bigint().map((value, name) => {
  if (value >= 0n && value < 0x7fff_ffff_ffff_ffffn) return value;
  throw new RangeError(`Cannot use ${value} as "${name}": expected 0 or more, below 2^63 - 1`);
});
const withPrevious = schema.boolean.default(false).orNull();

const GET_OPTIONS = schema.call<PdStorageGetOptions>({ revision });
const LIST_OPTIONS = schema.call<PdStorageListOptions>({ revision, limit: schema.integer(1).default(0) });
const PUT_OPTIONS = schema.call<PdStoragePutOptions>({ leaseId: revision, withPrevious });
const WRITE_OPTIONS = schema.call<PdStorageWriteOptions>({ withPrevious });

export const WATCH_OPTIONS: schema.Of<PdStorageWatchOptions> = schema.object<PdStorageWatchOptions>({
  signal: schema.signal,
  afterRevision: revision,
  withPrevious,
});
