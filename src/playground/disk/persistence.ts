// SPDX-License-Identifier: Apache-2.0
// Changes are applied in memory and buffered, then appended to the write-ahead log as one atomic record
// before any server sends its next message. A client therefore never observes state that a crash could lose.
//
// `guard()` wraps every service for this, and methods of `Playground` append their changes before they return.
// Large tables report changes through `onChange` hooks; small ones are compared with their last encoding.

import { systemRandom } from "../../async/time/clock.ts";
import { ProtoReader } from "../../bytes/reader.ts";
import { ProtoWriter } from "../../bytes/writer.ts";
import { checkApiVersion } from "../../config/checks.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import type { ServerCall, ServerStatus, Service } from "../../rpc/server.ts";
import { DataDirectory } from "../../server/data_directory.ts";
import { type PlaygroundConfig, type PlaygroundOptions, resolveConfig } from "../options.ts";
import type { Cluster } from "../state/cluster.ts";
import { enumCodec, type RecordCodec, struct, U64, UINT } from "./codecs.ts";
import type { StoredStore } from "./rows.ts";
import { StoredCluster } from "./stored_cluster.ts";
import type { DiskLog, DiskTable } from "./table.ts";

type PersistencePhase =
  | { readonly kind: "starting" | "open" | "closed" }
  /** A log write failed, so memory holds unpersisted changes and all requests are rejected. */
  | { readonly kind: "failed"; readonly error: Error };

/** Persists a cluster in a data directory. */
export class Persistence {
  /** The options, merged with the ones stored in the directory. */
  readonly config: PlaygroundConfig;
  readonly #directory: DataDirectory;
  /** The log records that follow the identity record. */
  readonly #records: Iterable<Uint8Array>;
  readonly #pendingRecord = new ProtoWriter(PENDING_CHUNK_BYTES);
  #tables: readonly DiskTable[] = [];
  #dataPolls: readonly (() => void)[] = [];
  #allPolls: readonly (() => void)[] = [];
  #phase: PersistencePhase = { kind: "starting" };

  private constructor(directory: DataDirectory, options: PlaygroundOptions) {
    this.#directory = directory;
    if (directory.isNew) {
      this.#records = [];
      this.config = newConfig(options);
      return;
    }
    const records = this.#records = directory.wal.read();
    const { value: identityRecord } = records.next();
    if (identityRecord === undefined) throw new Error("the log has no records");
    this.config = configForExisting(options, IDENTITY.read(new ProtoReader(identityRecord)));
  }

  /** Locks the directory and reads its identity record. */
  static async open(dataDir: string, options: PlaygroundOptions): Promise<Persistence> {
    let directory: DataDirectory | undefined;
    try {
      directory = await DataDirectory.open(dataDir);
      return new Persistence(directory, options);
    } catch (error) {
      await directory?.close();
      throw directoryError("open", dataDir, error);
    }
  }

  /** Replays the log into a new cluster. Returns the stores to start, or undefined for a new directory. */
  load(cluster: Cluster): ReadonlyMap<bigint, StoredStore> | undefined {
    const stored = new StoredCluster(cluster);
    this.#tables = [...stored.dataTables, ...stored.pdTables];
    const { isNew } = this.#directory;
    try {
      this.#replay();
      if (!isNew) stored.finishReplay();
    } catch (error) {
      throw directoryError("open", this.config.dataDir, error);
    }
    const log: DiskLog = (write) => this.#tryWrite(() => write(this.#pendingRecord));
    const startLogging = (tables: readonly DiskTable[]): (() => void)[] =>
      tables.flatMap((table) => table.startLogging(log) ?? []);
    this.#dataPolls = startLogging(stored.dataTables);
    this.#allPolls = [...this.#dataPolls, ...startLogging(stored.pdTables)];
    stored.expireLeases();
    stored.migrateEtcd();
    return isNew ? undefined : stored.stores;
  }

  /** Starts serving. No file is modified earlier, so a failed startup leaves the directory unchanged. */
  start(): void {
    this.#tryWrite(() => {
      this.#directory.claim();
      if (!this.#directory.isNew) return this.#append(this.#allPolls);
      for (const poll of this.#allPolls) poll();
      this.#pendingRecord.reset();
      this.#directory.wal.rewrite(this.#snapshot());
    });
    if (this.#phase.kind === "failed") throw this.#phase.error;
    this.#phase = { kind: "open" };
  }

  /** Logs the changes that were made outside a request. Throws if the log cannot be written. */
  save(): void {
    this.#commit(this.#allPolls);
    if (this.#phase.kind === "failed") throw this.#phase.error;
  }

  /** Wraps a service so that pending changes are logged before each message it sends. */
  wrapService(service: Service): Service {
    return (call) => {
      // Clients do not retry UNKNOWN from PD, so the caller gets the storage error instead of a timeout.
      const rejection = this.#rejectionStatus(GRPC.UNKNOWN);
      if (rejection === undefined) return service(this.#wrapCall(call));
      call.end(rejection);
      return { onMessage: () => {} };
    };
  }

  /** Flushes the log and releases the directory. Rejects if a write to the log has failed. */
  async close(): Promise<void> {
    this.#commit(this.#allPolls);
    if (this.#phase.kind === "open") this.#tryWrite(() => this.#directory.wal.sync());
    const finalPhase = this.#phase;
    this.#phase = { kind: "closed" };
    await this.#directory.close();
    if (finalPhase.kind === "failed") throw finalPhase.error;
  }

  #replay(): void {
    const byId = new Map(this.#tables.map((table) => [table.id, table]));
    for (const record of this.#records) {
      const reader = new ProtoReader(record);
      while (reader.pos < reader.end) {
        const tag = reader.varint32();
        const targetTable = byId.get(tag >> 1);
        if (targetTable === undefined) throw new Error(`the log refers to the unknown table ${tag >> 1}`);
        targetTable.replay(reader, (tag & 1) === 1 ? "put" : "delete");
      }
    }
  }

  #wrapCall(call: ServerCall): ServerCall {
    const polls = DATA_PATH.test(call.path) ? this.#dataPolls : this.#allPolls;
    const commit = (): ServerStatus | undefined => {
      this.#commit(polls);
      // The request was executed and may be in the log. Clients treat a write that fails with INTERNAL as
      // undetermined.
      return this.#rejectionStatus(GRPC.INTERNAL);
    };
    return {
      path: call.path,
      metadata: call.metadata,
      localAddress: call.localAddress,
      timeoutMs: call.timeoutMs,
      get signal(): AbortSignal {
        return call.signal;
      },
      send: (message) => {
        const rejection = commit();
        if (rejection === undefined) return call.send(message);
        call.end(rejection);
        return true;
      },
      end: (status) => call.end(commit() ?? status),
    };
  }

  #rejectionStatus(failureCode: number): ServerStatus | undefined {
    const phase = this.#phase;
    if (phase.kind === "open") return undefined;
    if (phase.kind === "failed") return { code: failureCode, message: phase.error.message };
    return { code: GRPC.UNAVAILABLE, message: `the playground is ${phase.kind}` };
  }

  #commit(polls: readonly (() => void)[]): void {
    if (this.#phase.kind === "open") this.#tryWrite(() => this.#append(polls));
  }

  #append(polls: readonly (() => void)[]): void {
    for (const poll of polls) poll();
    if (this.#pendingRecord.length === 0 || this.#phase.kind === "failed") return;
    const { wal } = this.#directory;
    wal.append(this.#pendingRecord.finish());
    if (wal.needsCompaction) wal.rewrite(this.#snapshot());
  }

  *#snapshot(): Generator<Uint8Array, void> {
    const writer = new ProtoWriter(2 * SNAPSHOT_RECORD_BYTES);
    IDENTITY.write(writer, this.config);
    yield writer.finish();
    for (const table of this.#tables) {
      for (const _ of table.snapshot(writer)) {
        if (writer.length >= SNAPSHOT_RECORD_BYTES) yield writer.finish();
      }
    }
    if (writer.length > 0) yield writer.finish();
  }

  /** Runs one write to the log. The first failure disables the playground permanently. */
  #tryWrite(step: () => void): void {
    const { kind } = this.#phase;
    if (kind === "failed" || kind === "closed") return;
    try {
      step();
    } catch (cause) {
      const error = directoryError("write to", this.config.dataDir, cause);
      this.#phase = { kind: "failed", error };
      if (kind === "open") this.config.onStorageError?.(error);
    }
  }
}

function directoryError(action: "open" | "write to", dataDir: string | undefined, cause: unknown): Error {
  const reason = cause instanceof Error ? cause.message : String(cause);
  const message = `Cannot ${action} the data directory ${JSON.stringify(dataDir)}: ${reason}`;
  // A RangeError indicates an invalid option only while the directory is being opened.
  if (action === "open" && cause instanceof RangeError) return new RangeError(message);
  return new Error(message, { cause });
}

/** The options that are fixed when a data directory is created. They are the first record of its log. */
export type ClusterIdentity = Pick<PlaygroundConfig, "clusterId" | "apiVersion" | "stores" | "replicas">;

const IDENTITY: RecordCodec<ClusterIdentity> = struct<ClusterIdentity>({
  clusterId: U64,
  apiVersion: enumCodec({ v1: 0, v1ttl: 1, v2: 2 }),
  stores: UINT,
  replicas: UINT,
});

function newConfig(options: PlaygroundOptions): PlaygroundConfig {
  // Use the system RNG, not the seeded one: directories created with the same seed must get different cluster
  // IDs.
  const clusterId = options.clusterId ?? (7n << 60n) + BigInt(Math.floor(systemRandom.next() * 2 ** 53));
  return resolveConfig({ ...options, clusterId });
}

/**
 * Resolves the options for an existing directory. Throws if an explicit option differs from its stored value.
 */
function configForExisting(options: PlaygroundOptions, stored: ClusterIdentity): PlaygroundConfig {
  const requested = { ...options, apiVersion: checkApiVersion(options.apiVersion) };
  for (const [name, label] of Object.entries(OPTION_LABELS) as [keyof ClusterIdentity, string][]) {
    if (options[name] === undefined || requested[name] === stored[name]) continue;
    throw new RangeError(
      `it was created with ${label} ${stored[name]}, not ${requested[name]}; ` +
        "omit the option or use another directory",
    );
  }
  return resolveConfig({ ...options, ...stored });
}

const OPTION_LABELS: Readonly<Record<keyof ClusterIdentity, string>> = {
  clusterId: "cluster ID",
  apiVersion: "API version",
  stores: "store count",
  replicas: "replica count",
};

/** Matches the hot-path RPCs. They cannot change `pdTables`, so those are not polled for them. */
const DATA_PATH = /^\/(tikvpb|cdcpb)\.|\/Tso$/;
const PENDING_CHUNK_BYTES = 64 * 1024;
const SNAPSHOT_RECORD_BYTES = 256 * 1024;
