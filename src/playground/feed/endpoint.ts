// SPDX-License-Identifier: Apache-2.0
// The CDC service of one store (`components/cdc/src/endpoint.rs` and `service.rs` of TiKV).

import { create } from "@bufbuild/protobuf";
import {
  ChangeData,
  type ChangeDataEvent,
  type ChangeDataRequest,
  ChangeDataRequest_KvAPI,
  Event_LogType,
} from "../../../gen/cdcpb_pb.ts";
import { ContextSchema } from "../../../gen/kvrpcpb_pb.ts";
import { EMPTY } from "../../bytes/concat.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { decodeBytes } from "../../bytes/memcomparable.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import { Panic, RaftStoreError } from "../errors.ts";
import type { ColumnFamilies, Modify } from "../mvcc/column_families.ts";
import { isShared } from "../mvcc/records.ts";
import { CONNECTION_LOST } from "../service/deliver.ts";
import type { RequestSink, ResponseStream, ServiceTable } from "../service/table.ts";
import { SortedMap } from "../sorted_map.ts";
import type { Cluster } from "../state/cluster.ts";
import type { AppliedCommand } from "../state/observers.ts";
import type { RawChange } from "../state/raw_log.ts";
import { checkRegion, peerMessage, regionMessage } from "../state/region_check.ts";
import { clampToRegion, peerOn, type Region, type RegionChange } from "../state/regions.ts";
import { Conn, Downstream, type FeedErrorInit } from "./downstream.ts";
import { deltaRows, type FeedRow, rawRow, scanRows } from "./rows.ts";

export interface CdcHost {
  readonly cluster: Cluster;
  readonly storeId: bigint;
  /** Drops the store's connections. */
  disconnect(): void;
}

/** Registers EventFeed and EventFeedV2. */
export function addCdcService(table: ServiceTable, host: CdcHost): void {
  const endpoint = new CdcEndpoint(host);
  const { eventFeed, eventFeedV2 } = ChangeData.method;
  table.bidiStream(eventFeed, (stream) => endpoint.open(stream, { isV2: false }));
  table.bidiStream(eventFeedV2, (stream) => endpoint.open(stream, { isV2: true }));
}

class CdcEndpoint {
  readonly #host: CdcHost;
  readonly #connections = new Set<Conn>();
  readonly #trackers = new Map<bigint, LockTracker>();
  #stopObserving: (() => void) | undefined;

  constructor(host: CdcHost) {
    this.#host = host;
  }

  open(
    stream: ResponseStream<ChangeDataEvent>,
    { isV2 }: { readonly isV2: boolean },
  ): RequestSink<ChangeDataRequest> {
    const { cluster, storeId } = this.#host;
    const method = isV2 ? "EventFeedV2" : "EventFeed";
    cluster.counts.add(method, `store-${storeId}`);
    const features = isV2 ? stream.call.metadata["features"] : undefined;
    const unknownFeatures = (features?.split(",") ?? []).map((name) => name.trim()).filter((name) =>
      name !== MULTIPLEXING
    );
    const rejection = unknownFeatures.length > 0
      ? { code: GRPC.UNIMPLEMENTED, message: unknownFeatures.join(",") }
      : this.#injectFault(method);
    if (rejection !== undefined) {
      stream.end(rejection);
      return { onRequest: () => {} };
    }
    const connection = new Conn(stream, features !== undefined);
    this.#connections.add(connection);
    this.#startObserving();
    const close = (): void => {
      if (!this.#connections.delete(connection)) return;
      for (const downstream of connection.all()) this.#closeDownstream(connection, downstream, undefined);
      if (this.#connections.size === 0) this.#stopObserving?.();
    };
    stream.call.signal.addEventListener("abort", close, { once: true });
    return {
      onRequest: (request) => {
        connection.setVersion(request.header?.ticdcVersion ?? "");
        if (request.request.case === "deregister") this.#deregister(connection, request);
        else this.#register(connection, request);
      },
      onEnd: () => {
        close();
        stream.end();
      },
    };
  }

  /** Applies the fault rules when a stream is opened. */
  #injectFault(method: string): { readonly code: number; readonly message: string } | undefined {
    const { cluster, storeId, disconnect } = this.#host;
    const effect = cluster.faults.plan(() => ({
      method,
      storeId,
      member: undefined,
      regionId: undefined,
      keys: [],
    }))?.effect;
    if (effect?.type === "status") return effect;
    if (effect?.type !== "cut") return undefined;
    disconnect();
    return CONNECTION_LOST;
  }

  #register(connection: Conn, request: ChangeDataRequest): void {
    const { cluster, storeId } = this.#host;
    const { regionId, requestId, checkpointTs, filterLoop: filtersLoop, header } = request;
    const isRaw = request.kvApi === ChangeDataRequest_KvAPI.RawKV;
    const downstream = new Downstream({
      isRaw,
      requestId,
      regionId,
      filtersLoop,
      range: observedRange(request),
      send: (events) => connection.send(events),
    });
    const clusterId = cluster.clusterId;
    if (connection.validatesClusterId && header?.clusterId !== clusterId) {
      return downstream.end({ clusterIdMismatch: { current: clusterId, request: header?.clusterId ?? 0n } });
    }
    const isSupportedApi = !isRaw && request.kvApi === ChangeDataRequest_KvAPI.TiDB ||
      isRaw && cluster.rules.version === "v2";
    if (!isSupportedApi) {
      return downstream.end({ compatibility: { requiredVersion: "6.2.0" } });
    }
    if (this.#shouldInject(cluster.feedFaults.busy)) {
      return downstream.end({ serverIsBusy: { reason: "too many pending incremental scans" } });
    }
    const region = cluster.regions.byId(regionId);
    const peer = region === undefined ? undefined : peerOn(region, storeId);
    if (region === undefined || peer === undefined) return downstream.end(regionNotFound(regionId));
    if (!connection.add(downstream)) return downstream.end({ duplicateRequest: { regionId } });
    try {
      const context = create(ContextSchema, {
        regionId,
        peer: { id: peer.id, storeId },
        ...(request.regionEpoch === undefined ? {} : { regionEpoch: request.regionEpoch }),
      });
      checkRegion(cluster, storeId, context, { isWrite: false });
    } catch (error) {
      if (!(error instanceof RaftStoreError)) throw error;
      return this.#closeDownstream(connection, downstream, toFeedError(error, regionId));
    }
    cluster.mvcc.syncMaxTs(storeId, region);
    if (!this.#trackers.has(regionId)) {
      this.#trackers.set(regionId, new LockTracker(cluster.mvcc.cfs, region));
    }
    const range = clampToRegion(region, downstream.options.range);
    // A raw incremental scan covers the whole region, regardless of the requested range (`initializer.rs`).
    const rows = isRaw
      ? cluster.rawLog.changesAfter(region, checkpointTs).map(rawRow)
      : scanRows(cluster.mvcc.cfs, range, checkpointTs);
    this.#scan(downstream, rows);
  }

  /** Sends the incremental scan immediately, or in batches spread over `scanMs`. */
  #scan(downstream: Downstream, rows: readonly FeedRow[]): void {
    const { cluster } = this.#host;
    const { scanMs = 0 } = cluster.feedFaults;
    if (scanMs === 0) {
      downstream.sendRows(rows, { isScan: true });
      return downstream.initialize();
    }
    const size = Math.ceil(rows.length / SLOW_SCAN_BATCHES);
    for (let batch = 1; batch <= SLOW_SCAN_BATCHES; batch++) {
      cluster.schedule(scanMs * batch / SLOW_SCAN_BATCHES, () => {
        downstream.sendRows(rows.slice((batch - 1) * size, batch * size), { isScan: true });
        if (batch === SLOW_SCAN_BATCHES) downstream.initialize();
      });
    }
  }

  #deregister(connection: Conn, { requestId, regionId }: ChangeDataRequest): void {
    for (const downstream of regionId === 0n ? connection.all() : connection.ofRegion(regionId)) {
      const { options } = downstream;
      if (options.requestId !== requestId) continue;
      this.#closeDownstream(connection, downstream, regionNotFound(options.regionId));
    }
  }

  #closeDownstream(connection: Conn, downstream: Downstream, error: FeedErrorInit | undefined): void {
    const { regionId } = downstream.options;
    connection.remove(downstream);
    if (this.#downstreamsOf(regionId).length === 0) this.#trackers.delete(regionId);
    downstream.end(error);
  }

  /**
   * Starts observing writes and region changes, and starts the resolved ts timer. Both stop when the last
   * connection closes.
   */
  #startObserving(): void {
    if (this.#stopObserving !== undefined) return;
    const { cluster } = this.#host;
    let isObserving = true;
    const observer = {
      onWrite: (write: AppliedCommand) => this.#onWrite(write),
      onRawWrite: (region: Region, changes: readonly RawChange[]) => this.#onRawWrite(region, changes),
    };
    const onRegion = (change: RegionChange): void => this.#onRegionChange(change);
    cluster.observers.add(observer);
    cluster.regions.watchers.add(onRegion);
    const tick = (): void => {
      if (!isObserving) return;
      this.#advanceResolvedTs();
      cluster.schedule(cluster.feedIntervalMs, tick);
    };
    cluster.schedule(cluster.feedIntervalMs, tick);
    this.#stopObserving = () => {
      isObserving = false;
      cluster.observers.delete(observer);
      cluster.regions.watchers.delete(onRegion);
      this.#stopObserving = undefined;
    };
  }

  #onWrite({ region, changes: appliedChanges, isOnePc }: AppliedCommand): void {
    const changes = appliedChanges.filter((change) => !isIgnoredRawChange(change));
    if (!isOnePc) this.#trackers.get(region.id)?.apply(changes);
    const downstreams = this.#downstreamsOf(region.id).filter(({ downstream }) => !downstream.options.isRaw);
    if (downstreams.length === 0) return;
    // `sink_put` treats a key that starts with `r` as raw in every API version, and then fails to decode it.
    if (changes.some(({ key }) => key[0] === RAW_KEY_PREFIX)) {
      return this.#failRegion(region.id, regionNotFound(region.id));
    }
    const { cluster } = this.#host;
    const rows = deltaRows(cluster.mvcc.cfs, changes, isOnePc);
    for (const { downstream } of downstreams) {
      downstream.sendRows(rows);
      const duplicateRows = rows.filter(({ row }) =>
        row.type === Event_LogType.PREWRITE && this.#shouldInject(cluster.feedFaults.repeats)
      );
      downstream.sendRows(
        duplicateRows.map(({ key, row }) => ({ key, row: { ...row, value: EMPTY } })),
      );
    }
  }

  /** On API V1, CDC parses a raw write as transactional, with the key's last 8 bytes as its timestamp. */
  #onRawWrite(region: Region, changes: readonly RawChange[]): void {
    const downstreams = this.#downstreamsOf(region.id);
    if (downstreams.length === 0) return;
    if (this.#host.cluster.rules.version === "v2") {
      for (const { downstream } of downstreams) {
        if (downstream.options.isRaw) downstream.sendRows(changes.map(rawRow));
      }
      return;
    }
    for (const { key, value } of changes) {
      if (value === undefined) continue;
      if (key[0] === RAW_KEY_PREFIX) return this.#failRegion(region.id, regionNotFound(region.id));
      if (key.length < TS_BYTES) {
        throw new Panic(`called \`Result::unwrap()\` on an \`Err\` value: KeyLength`);
      }
    }
  }

  #onRegionChange(change: RegionChange): void {
    const { storeId } = this.#host;
    if (change.kind === "leader") {
      const { id, leader } = change.region;
      if (leader?.storeId === storeId) return;
      const notLeader = leader === undefined
        ? { regionId: id }
        : { regionId: id, leader: peerMessage(leader) };
      return this.#failRegion(id, { notLeader });
    }
    const currentRegions = change.kind === "split" ? change.newRegions.map(regionMessage) : [];
    for (const id of change.ids) this.#failRegion(id, { epochNotMatch: { currentRegions } });
  }

  #failRegion(regionId: bigint, error: FeedErrorInit): void {
    for (const { connection, downstream } of this.#downstreamsOf(regionId)) {
      this.#closeDownstream(connection, downstream, error);
    }
  }

  #downstreamsOf(regionId: bigint): { connection: Conn; downstream: Downstream }[] {
    return [...this.#connections].flatMap((connection) =>
      connection.ofRegion(regionId).map((downstream) => ({ connection, downstream }))
    );
  }

  /**
   * Advances each region's resolved timestamp to the start timestamp of its oldest put or delete lock, or to
   * the current timestamp. max_ts is raised first, so that no later commit falls below the resolved
   * timestamp.
   */
  #advanceResolvedTs(): void {
    const { cluster, storeId } = this.#host;
    if (cluster.leader?.isRunning !== true) return;
    const currentTs = cluster.causalTs();
    cluster.mvcc.raiseMaxTs(storeId, currentTs);
    for (const connection of this.#connections) {
      const downstreamsByRequest = new Map<bigint, Downstream[]>();
      for (const downstream of connection.all()) {
        const { regionId, requestId, range } = downstream.options;
        if (this.#shouldInject(cluster.feedFaults.congestions)) {
          this.#closeDownstream(connection, downstream, { congested: { regionId } });
          continue;
        }
        if (this.#shouldInject(cluster.feedFaults.freezes)) downstream.isStalled = true;
        const region = cluster.regions.byId(regionId);
        if (region === undefined || !downstream.isInitialized || downstream.isStalled) continue;
        const resolved = this.#trackers.get(regionId)?.resolve(range, currentTs) ?? currentTs;
        if (resolved > downstream.resolvedTs) downstream.resolvedTs = resolved;
        const group = connection.isMultiplexed ? requestId : 0n;
        const downstreams = downstreamsByRequest.get(group) ?? [];
        downstreams.push(downstream);
        downstreamsByRequest.set(group, downstreams);
      }
      for (const [requestId, downstreams] of downstreamsByRequest) {
        this.#emitResolvedTs(connection, requestId, downstreams);
      }
    }
  }

  /**
   * Sorts the regions by resolved timestamp, splits them into groups of increasing size, and sends the
   * minimum of each group.
   */
  #emitResolvedTs(connection: Conn, requestId: bigint, downstreams: Downstream[]): void {
    downstreams.sort((a, b) => (a.resolvedTs < b.resolvedTs ? -1 : 1));
    for (
      let groupStart = 0, size = INITIAL_GROUP_SIZE;
      groupStart < downstreams.length;
      groupStart += size, size *= GROUP_GROWTH
    ) {
      const group = downstreams.slice(groupStart, groupStart + size);
      const ts = group[0]?.resolvedTs ?? 0n;
      const shouldRegress = this.#shouldInject(this.#host.cluster.feedFaults.fallbacks);
      connection.sendResolvedTs(requestId, group, shouldRegress ? ts - (REGRESSION_MS << 18n) : ts);
    }
  }

  #shouldInject(probability: number | undefined): boolean {
    return probability !== undefined && probability > 0 &&
      this.#host.cluster.environment.random.next() < probability;
  }
}

/**
 * Whether CDC skips a change because its key has the raw prefix `r`. For such keys, CDC ignores lock CF
 * deletes, and parses a write record as raw data if the record's last byte is a valid raw flag.
 */
function isIgnoredRawChange(change: AppliedCommand["changes"][number]): boolean {
  if (change.key[0] !== RAW_KEY_PREFIX) return false;
  if (change.column === "lock") return change.lock === undefined;
  return change.column === "write" && (change.write?.shortValue?.at(-1) ?? Infinity) <= RAW_FLAGS;
}

/**
 * The range of a request. Falls back to the whole region if a bound is not memcomparable-encoded, which
 * includes an empty bound.
 */
function observedRange({ startKey, endKey }: ChangeDataRequest): KeyRange {
  try {
    for (const key of [startKey, endKey]) decodeBytes(key);
    return { start: startKey.slice(), end: endKey.slice() };
  } catch {
    return { start: EMPTY, end: EMPTY };
  }
}

/** CDC reports any error but NotLeader and EpochNotMatch as RegionNotFound (`into_error_event`). */
function toFeedError({ error }: RaftStoreError, regionId: bigint): FeedErrorInit {
  if (error.notLeader !== undefined) return { notLeader: error.notLeader };
  if (error.epochNotMatch !== undefined) return { epochNotMatch: error.epochNotMatch };
  return regionNotFound(regionId);
}

function regionNotFound(regionId: bigint): FeedErrorInit {
  return { regionNotFound: { regionId } };
}

/**
 * Tracks the locks of a region for its resolved timestamp (`LockTracker` in
 * `components/cdc/src/delegate.rs`). It exists while the region has a downstream. Only a commit or rollback
 * record removes an entry, so a lock that is deleted without such a record blocks the resolved timestamp.
 */
export class LockTracker {
  readonly #startTs = new SortedMap<bigint>();

  constructor(cfs: ColumnFamilies, region: KeyRange) {
    for (const { key, value: lock } of cfs.locks.ascending(region)) {
      this.apply([{ column: "lock", key, lock }]);
    }
  }

  /** Applies the writes of a command that is not a one-phase commit. */
  apply(changes: readonly Modify[]): void {
    for (const change of changes) {
      const { key } = change;
      if (change.column === "lock") {
        const { lock } = change;
        if (lock === undefined || isShared(lock)) continue;
        if (lock.kind === "put" || lock.kind === "delete") this.#startTs.set(key, lock.startTs);
      } else if (change.column === "write" && change.write !== undefined) {
        // A GC fence marks an overlapped rollback of the transaction that started at this commit timestamp.
        const startTs = change.write.gcFence === undefined ? change.write.startTs : change.commitTs;
        if (this.#startTs.get(key) === startTs) this.#startTs.delete(key);
      }
    }
  }

  /** The start timestamp of the oldest lock in the range, or `currentTs` if that is earlier. */
  resolve(range: KeyRange, currentTs: bigint): bigint {
    let ts = currentTs;
    for (const { value } of this.#startTs.ascending(range)) if (value < ts) ts = value;
    return ts;
  }
}

const MULTIPLEXING = "stream-multiplexing";
const SLOW_SCAN_BATCHES = 4;
const INITIAL_GROUP_SIZE = 8;
const GROUP_GROWTH = 4;
const REGRESSION_MS = 2_500n;
const RAW_KEY_PREFIX = 0x72;
const RAW_FLAGS = 0b11;
const TS_BYTES = 8;
