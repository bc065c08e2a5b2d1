// SPDX-License-Identifier: Apache-2.0

import type { PrefixInput, RangeInput } from "../bytes/key_range.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import type { Codec } from "../codec/codec.ts";
import type { ByteValues, ValueOut } from "../codec/coding.ts";
import type { ClientLayers } from "./layers.ts";
import { checkHealth, checkReadiness, type Health } from "./health.ts";
import type { Pd } from "../pd/client.ts";
import { createPlan, type PlanStart } from "../plan/plan.ts";
import type { Session } from "../plan/dispatch.ts";
import type { Raw } from "../raw/api.ts";
import { createRaw } from "../raw/raw.ts";
import type { Command } from "../rpc/commands/table.ts";
import { createRanges, type Ranges } from "../admin/ranges.ts";
import { type Changes, createChanges } from "../changes/changes.ts";
import type { ChangesOptions } from "../changes/changes_options.ts";
import type { FeedOpener } from "../changes/reader.ts";
import { createWatch, type WatchedState, type WatchOptions } from "../changes/watch.ts";
import { collectGarbage, type GcOptions, type GcResult, type GcRetention } from "../admin/gc/collect.ts";
import { acquireGcBarrier, type GcBarrierHandle, type GcBarrierOptions } from "../admin/gc/barrier_handle.ts";
import { createLocks, type Locks } from "../txn/locks/client_locks.ts";
import { type KeyHistory, readKeyHistory } from "../admin/key_history.ts";
import type { SnapshotOptions } from "../txn/snapshot/snapshot_options.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import type { Client } from "./client.ts";
import { ConnectedTxnClient, mergeViewDefaults } from "./txn_client.ts";
import { loadModule } from "../async/time/clock.ts";
import type { AdminContext } from "../admin/context.ts";

/** Implements {@linkcode Client} by delegating each call to its layer. */
export class ConnectedClient extends ConnectedTxnClient implements Client {
  readonly #layers: ClientLayers;
  readonly #defaults: CallOptions;
  #raw: Raw | undefined;

  constructor(layers: ClientLayers, defaults: CallOptions) {
    super(layers, defaults, () => startFeeds(layers, { mode: "txn", defaults }));
    this.#layers = layers;
    this.#defaults = defaults;
  }

  get raw(): Raw {
    return this.#raw ??= createRaw(this.#layers.rawSession(), this.#defaults);
  }

  get pd(): Pd {
    return this.#layers.pd();
  }

  get locks(): Locks {
    return createLocks(this.#layers.txn(), this.#defaults);
  }

  get ranges(): Ranges {
    return createRanges({ ...this.#layers, txn: this.#layers.admin }, {
      defaults: this.#defaults,
      changes: (range, options) => this.changes(range, { ...options, dataMode: "txn" }),
    });
  }

  async acquireGcBarrier(options?: GcBarrierOptions): Promise<GcBarrierHandle> {
    return await acquireGcBarrier(this.#adminContext(), options);
  }

  holdHistory(options?: GcBarrierOptions): Promise<GcBarrierHandle> {
    return this.acquireGcBarrier(options);
  }

  changes(range?: RangeInput, options?: ChangesOptions): Changes {
    const load = (mode: ChangesOptions["dataMode"]): Promise<FeedOpener> => this.#startFeeds(mode);
    return createChanges({ load, guard: this.#layers.running }, range, options);
  }

  watch<V extends Codec<unknown> = ByteValues>(
    target: Iterable<KeyInput> | PrefixInput,
    options?: WatchOptions<V>,
  ): AsyncIterable<WatchedState<ValueOut<V>>> {
    const context = {
      load: () => this.#startFeeds("txn"),
      guard: this.#layers.running,
      clock: this.#layers.settings.environment.clock,
      snapshot: (snapshotOptions: SnapshotOptions) => this.snapshot(snapshotOptions),
    };
    return createWatch(context, target, options);
  }

  async keyHistory(key: KeyInput, options?: CallOptions): Promise<KeyHistory> {
    return await readKeyHistory(this.#adminContext(), key, options);
  }

  async gc(target: Timestamp | GcRetention, options?: GcOptions): Promise<GcResult> {
    return await collectGarbage(
      { ...this.#adminContext(), openScanner: this.#layers.gcScanner },
      target,
      options,
    );
  }

  plan<I, O>(command: Command<I, O>, body: Partial<I>): PlanStart<I, O> {
    const { storeTargets: stores } = this.#layers;
    // `command` may be invalid here; `createPlan()` validates it.
    const keys: Command<I, O>["keys"] = command?.keys;
    return createPlan({ session: this.#sessionFor(keys), stores, defaults: this.#defaults }, command, body);
  }

  override with(options: CallOptions): Client {
    return new ConnectedClient(this.#layers, mergeViewDefaults(this.#defaults, options));
  }

  health(options?: CallOptions): Promise<Health> {
    return checkHealth(this.#layers, { options, defaults: this.#defaults });
  }

  isHealthy(options?: CallOptions): Promise<boolean> {
    return checkReadiness(this.#layers, { options, defaults: this.#defaults });
  }

  #adminContext(): AdminContext {
    return { ...this.#layers.admin(), defaults: this.#defaults };
  }

  #startFeeds(mode: ChangesOptions["dataMode"]): Promise<FeedOpener> {
    return startFeeds(this.#layers, { mode, defaults: this.#defaults });
  }

  /** Each data mode has its own key encoding and region cache. */
  #sessionFor(keys: Command<unknown, unknown>["keys"]): Session {
    if (keys === "raw") return this.#layers.rawSession();
    return keys === "txn" ? this.#layers.txn().session : this.#layers.anySession();
  }
}

/** Loads the change feed code on first use and wires it to the layers of a client. */
async function startFeeds(
  layers: ClientLayers,
  { mode, defaults }: { readonly mode: ChangesOptions["dataMode"]; readonly defaults: CallOptions },
): Promise<FeedOpener> {
  const { clusterId, settings } = layers;
  const { createFeedOpener } = await loadModule(
    settings.environment.clock,
    import("../changes/reader.ts"),
  );
  const feed = layers.feeds(mode ?? (settings.dataMode === "raw" ? "raw" : "txn"));
  const txn = layers.admin();
  const context = {
    ...txn,
    session: feed.session,
    defaults: { ...defaults, signal: undefined },
    releasesLazily: true,
  };
  return createFeedOpener({
    feed,
    clusterId,
    defaults,
    safePoint: txn.gcSafePoint,
    acquireBarrier: (options) => acquireGcBarrier(context, options),
  });
}
