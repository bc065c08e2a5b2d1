// SPDX-License-Identifier: Apache-2.0
// Cluster-wide state in PD: the global configuration, and the minimum and external timestamps.

import * as compact from "../../../gen/compact.ts";
import { EventType } from "../../../gen/pdpb_pb.ts";
import { type CallOptions, type Timestamp, timestampOf } from "../../types.ts";
import { headerToError, isUnimplemented } from "../errors.ts";
import type { PdCall, PdConnection, PdOperationRunner } from "../connection/connection.ts";
import type { Tso } from "../tso/tso.ts";
import { prefixEnd } from "../../bytes/key_range.ts";
import { describeType, utf8Encode } from "../../bytes/utf8.ts";
import { checkNames, optionNames } from "../../config/checks.ts";
import * as schema from "../../config/schema.ts";
import { type StorageWatcher, WATCH_OPTIONS } from "./storage.ts";
import type { PdStorageRevision } from "./meta_storage_client.ts";

/** One entry of the global configuration. */
export interface PdConfigItem {
  /** The name, without the path. */
  readonly name: string;
  /** The stored bytes. */
  readonly value: Uint8Array;
}

/** A change to the global configuration. Omitting `value` deletes the entry. */
export interface PdConfigChange {
  /** The name, without the path. */
  readonly name: string;
  /** The new value. */
  readonly value?: Uint8Array | undefined;
}

export class ClusterStateClient {
  readonly #conn: PdConnection;
  #supportsMinTs = true;

  constructor(conn: PdConnection) {
    this.#conn = conn;
  }

  /**
   * Returns the minimum timestamp across TSO services. Falls back to an ordinary timestamp if PD lacks
   * `GetMinTS`.
   */
  async minTimestamp(tso: Tso, call: PdCall): Promise<Timestamp> {
    if (this.#supportsMinTs) {
      try {
        const { timestamp } = await this.#conn.call(compact.PD_GetMinTS, { header: this.#conn.header }, call);
        // PD returns a zero timestamp if it failed to allocate one (`server/grpc_service.go` at a186e0cc).
        if (timestamp !== undefined && timestamp.physical > 0n) {
          return timestampOf(timestamp.physical, timestamp.logical);
        }
      } catch (error) {
        if (!isUnimplemented(error)) throw error;
        this.#supportsMinTs = false;
      }
    }
    return await tso.timestamp(call.deadline, call.operation);
  }

  /** Returns the timestamp set by an external coordinator, or 0. */
  async externalTimestamp(call: PdCall): Promise<Timestamp> {
    const response = await this.#conn.call(
      compact.PD_GetExternalTimestamp,
      { header: this.#conn.header },
      call,
    );
    return response.timestamp as Timestamp;
  }

  /** PD rejects a value below the current external timestamp or ahead of its TSO. */
  async setExternalTimestamp(timestamp: Timestamp, call: PdCall): Promise<void> {
    const request = { header: this.#conn.header, timestamp };
    await this.#conn.call(compact.PD_SetExternalTimestamp, request, { ...call, isWrite: true });
  }

  /** Loads the named entries under a path, or all of them. Missing entries are omitted. */
  async loadConfig(
    names: readonly string[] | undefined,
    path: string,
    call: PdCall,
  ): Promise<{ items: PdConfigItem[]; revision: bigint }> {
    const request = { names: [...names ?? []], configPath: path };
    const response = await this.#conn.call(compact.PD_LoadGlobalConfig, request, call);
    const prefix = `${path.replace(/\/+$/, "")}/`;
    const items: PdConfigItem[] = [];
    for (const item of response.items) {
      const error = headerToError(item.error, { method: "LoadGlobalConfig", address: "PD" });
      if (error?.code === "GLOBAL_CONFIG_NOT_FOUND") continue;
      if (error !== undefined) throw error;
      // When loading a whole path, PD returns full keys as names.
      const name = item.name.slice(item.name.startsWith(prefix) ? prefix.length : 0);
      items.push({
        name,
        value: item.payload.length > 0 ? item.payload.slice() : new TextEncoder().encode(item.value),
      });
    }
    return { items, revision: response.revision };
  }

  /** Applies the changes atomically. */
  async storeConfig(changes: readonly PdConfigChange[], path: string, call: PdCall): Promise<void> {
    const request = {
      configPath: path,
      changes: changes.map(({ name, value }) =>
        value === undefined ? { name, kind: EventType.DELETE } : { name, kind: EventType.PUT, payload: value }
      ),
    };
    await this.#conn.call(compact.PD_StoreGlobalConfig, request, { ...call, isWrite: true });
  }
}

/** Options for {@linkcode PdConfig.load}. */
export interface PdConfigLoadOptions extends CallOptions {
  /** The entries to load; default: all under the path. */
  readonly names?: readonly string[] | undefined;
}

/** Options for {@linkcode PdConfig.watch}. */
export interface PdConfigWatchOptions {
  /** Cancels the watch, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Starts with the first change after this revision, such as the one returned by {@linkcode PdConfig.load}.
   *
   * @default the latest revision when iteration starts
   */
  readonly afterRevision?: bigint | undefined;
}

/** One atomic change of the global configuration. */
export interface PdConfigRevision {
  /** The revision, which increases monotonically. */
  readonly revision: bigint;
  /** The changes under the watched path. */
  readonly changes: readonly PdConfigChange[];
}

/**
 * The global configuration: small values under paths, which components of a cluster share. Not the
 * configuration of PD itself.
 */
export class PdConfig {
  readonly #state: ClusterStateClient;
  readonly #run: PdOperationRunner;
  readonly #watch: StorageWatcher;

  /** @internal */
  constructor(state: ClusterStateClient, run: PdOperationRunner, watch: StorageWatcher) {
    this.#state = state;
    this.#run = run;
    this.#watch = watch;
  }

  /** Reads entries under a path, such as `"/global/config"`. Missing entries are omitted. */
  load(
    path: string,
    options: PdConfigLoadOptions = {},
  ): Promise<{ readonly items: readonly PdConfigItem[]; readonly revision: bigint }> {
    return this.#run(
      "pd.config.load",
      options,
      (call) => this.#state.loadConfig(options.names, path, call),
      LOAD_OPTIONS,
    );
  }

  /** Atomically changes entries under a path. */
  store(path: string, changes: readonly PdConfigChange[], options: CallOptions = {}): Promise<void> {
    return this.#run("pd.config.store", options, (call) => {
      // A misspelled "value" would delete the entry.
      for (const change of changes) checkNames("a configuration change", change, CHANGE_NAMES);
      return this.#state.storeConfig(changes, path, call);
    });
  }

  /**
   * Yields each change under a path once, in order. Reconnects and ends like {@linkcode PdStorage.watch}.
   *
   * @example Keep a copy of the configuration
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const { config } = client.pd;
   * const { items, revision } = await config.load("/global/config");
   * const copy = new Map(items.map(({ name, value }) => [name, value]));
   *
   * await config.store("/global/config", [{ name: "limit", value: new TextEncoder().encode("5") }]);
   * for await (const { changes } of config.watch("/global/config", { afterRevision: revision })) {
   *   for (const { name, value } of changes) {
   *     if (value === undefined) copy.delete(name);
   *     else copy.set(name, value);
   *   }
   *   break;
   * }
   * assert.deepEqual(copy.get("limit"), new TextEncoder().encode("5"));
   * await client.close();
   * ```
   */
  watch(path: string, options: PdConfigWatchOptions = {}): AsyncIterable<PdConfigRevision> {
    const checked = CONFIG_WATCH_OPTIONS.ofCall(options);
    const prefix = utf8Encode(`${checkPath(path).replace(/\/+$/, "")}/`);
    // `WatchGlobalConfig` is not used: its responses carry the storage's current revision, which may be ahead
    // of the changes delivered so far. Resuming from that revision would skip them.
    const revisions = this.#watch({
      name: "pd.config.watch",
      range: { key: prefix, rangeEnd: prefixEnd(prefix) },
      ...checked,
      withPrevious: false,
    });
    return toConfigRevisions(revisions, prefix.length);
  }
}

async function* toConfigRevisions(
  revisions: AsyncIterable<PdStorageRevision>,
  prefixBytes: number,
): AsyncGenerator<PdConfigRevision, void> {
  for await (const { revision, changes } of revisions) {
    const configChanges = changes.map(({ key, value }) => ({
      name: new TextDecoder().decode(key.subarray(prefixBytes)),
      value,
    }));
    yield { revision, changes: configChanges };
  }
}

function checkPath(path: string): string {
  if (typeof path === "string" && path.startsWith("/")) return path;
  const detail = typeof path === "string" ? JSON.stringify(path) : describeType(path);
  throw new TypeError(`Cannot use ${detail} as a path: expected one that begins with "/"`);
}

const CHANGE_NAMES = optionNames<PdConfigChange>({ name: true, value: true });
const LOAD_OPTIONS = schema.call<PdConfigLoadOptions>({ names: schema.any() });
const CONFIG_WATCH_OPTIONS = schema.object<PdConfigWatchOptions>(
  WATCH_OPTIONS.pick("signal", "afterRevision"),
);
