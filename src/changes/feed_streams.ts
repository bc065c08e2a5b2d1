// SPDX-License-Identifier: Apache-2.0
// EventFeedV2 streams: one per store, multiplexed across all subscriptions.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as compact from "../../gen/compact.ts";
import { ChangeDataRequest_KvAPI, type Error as FeedError, type Event_Row } from "../../gen/cdcpb_pb.ts";
import { ExtraOp } from "../../gen/kvrpcpb_pb.ts";
import type { Clock, Timer } from "../async/time/clock.ts";
import { Deadline } from "../async/time/deadline.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { Transport, WireStatus, WireStream } from "../rpc/transport.ts";

export interface FeedStreamsOptions {
  readonly transport: Pick<Transport, "stream">;
  readonly clock: Clock;
  readonly clusterId: bigint;
  /** The index of the connection reserved for change feeds. */
  readonly connectionIndex: number;
  /** Aborted when the client is closed. */
  readonly closeSignal: AbortSignal;
}

/** A registration for a key range within one region. */
export interface FeedRequest {
  readonly address: string;
  readonly regionId: bigint;
  readonly version: bigint;
  readonly confVer: bigint;
  /** Encoded like region boundaries in PD. */
  readonly range: KeyRange;
  /** The store sends all changes committed after this timestamp. */
  readonly checkpointTs: bigint;
  /** Subscribe to raw data instead of transactional data. */
  readonly isRaw: boolean;
}

/** Receives the events of one registration. No callback follows `onError` or `onStreamClosed`. */
export interface FeedListener {
  /** The rows may be views of a shared buffer: copy any bytes that are retained. */
  onRows(rows: readonly Event_Row[]): void;
  onResolvedTs(ts: bigint): void;
  onError(error: FeedError): void;
  onStreamClosed(status: WireStatus): void;
}

export class FeedStreams {
  readonly #options: FeedStreamsOptions;
  readonly #streams = new Map<string, FeedStream>();
  #lastRequestId = 0n;

  constructor(options: FeedStreamsOptions) {
    this.#options = options;
  }

  /** Allocates a request ID, under which a feed registers its regions. */
  nextRequestId(): bigint {
    return ++this.#lastRequestId;
  }

  /**
   * Registers a range. The returned function deregisters it, and is a no-op if the registration has ended.
   */
  register(requestId: bigint, request: FeedRequest, listener: FeedListener): () => void {
    const { address } = request;
    let stream = this.#streams.get(address);
    if (stream === undefined) {
      const newStream: FeedStream = new FeedStream(this.#options, address, () => {
        if (this.#streams.get(address) === newStream) this.#streams.delete(address);
      });
      stream = newStream;
      this.#streams.set(address, stream);
    }
    // TiKV rejects a duplicate request ID for a region, including while its deregistration is pending.
    const id = stream.has(requestId, request.regionId) ? this.nextRequestId() : requestId;
    return stream.add(id, request, listener);
  }
}

interface StreamRegistration {
  readonly requestId: bigint;
  readonly regionId: bigint;
  /** Undefined while the deregistration awaits the store's confirmation. */
  listener: FeedListener | undefined;
}

class FeedStream {
  readonly #options: FeedStreamsOptions;
  readonly #stream: WireStream;
  readonly #onEnd: () => void;
  /** Keyed by request ID and region ID. */
  readonly #registrations = new Map<string, StreamRegistration>();
  /** The number of registrations that have a listener. */
  #listenerCount = 0;
  #idleTimer: Timer | undefined;
  #isEnded = false;

  constructor(options: FeedStreamsOptions, address: string, onEnd: () => void) {
    const { transport, clock, connectionIndex, closeSignal } = options;
    this.#options = options;
    this.#onEnd = onEnd;
    const { name, parent } = compact.ChangeData_EventFeedV2;
    this.#stream = transport.stream(
      { address, kind: "store", lane: connectionIndex },
      `/${parent.typeName}/${name}`,
      {
        onMessage: (message) => this.#onMessage(message),
        onClose: (status) => this.#onClose(status),
      },
      {
        deadline: new Deadline(clock, Infinity, closeSignal),
        metadata: { features: "stream-multiplexing" },
        maxMessageBytes: MAX_MESSAGE_BYTES,
      },
    );
  }

  has(requestId: bigint, regionId: bigint): boolean {
    return this.#registrations.has(registrationKey(requestId, regionId));
  }

  add(requestId: bigint, request: FeedRequest, listener: FeedListener): () => void {
    const { regionId, version, confVer, range, checkpointTs, isRaw } = request;
    const registration: StreamRegistration = { requestId, regionId, listener };
    this.#registrations.set(registrationKey(requestId, regionId), registration);
    this.#listenerCount++;
    this.#idleTimer?.cancel();
    this.#idleTimer = undefined;
    this.#send({
      requestId,
      regionId,
      regionEpoch: { version, confVer },
      checkpointTs,
      startKey: range.start,
      endKey: range.end,
      extraOp: ExtraOp.ReadOldValue,
      // TiKV rejects `TxnKV`.
      kvApi: isRaw ? ChangeDataRequest_KvAPI.RawKV : ChangeDataRequest_KvAPI.TiDB,
      request: { case: "register", value: create(compact.cdcpb_ChangeDataRequest_Register) },
    });
    return () => {
      if (this.#takeListener(registration) === undefined) return;
      this.#send({
        requestId,
        regionId,
        request: { case: "deregister", value: create(compact.cdcpb_ChangeDataRequest_Deregister) },
      });
      this.#endIfIdle();
    };
  }

  #send(fields: Parameters<typeof create<typeof compact.cdcpb_ChangeDataRequest>>[1]): void {
    // The version in the first request selects the stream's features (`FeatureGate` in TiKV's
    // `components/cdc`).
    const header = { clusterId: this.#options.clusterId, ticdcVersion: TICDC_VERSION };
    const request = create(compact.cdcpb_ChangeDataRequest, { ...fields, header } as typeof fields);
    this.#stream.send(toBinary(compact.cdcpb_ChangeDataRequest, request));
  }

  #onMessage(message: Uint8Array): void {
    const { events, resolvedTs } = fromBinary(compact.cdcpb_ChangeDataEvent, message);
    for (const { requestId, regionId, event } of events) {
      const registration = this.#registrations.get(registrationKey(requestId, regionId));
      if (event.case === "entries") registration?.listener?.onRows(event.value.entries);
      if (event.case !== "error" || registration === undefined) continue;
      const listener = this.#takeListener(registration);
      this.#remove(registration);
      listener?.onError(event.value);
    }
    if (resolvedTs === undefined) return;
    const { requestId, regions, ts } = resolvedTs;
    for (const id of regions) {
      this.#registrations.get(registrationKey(requestId, id))?.listener?.onResolvedTs(ts);
    }
  }

  #onClose(status: WireStatus): void {
    this.#isEnded = true;
    this.#idleTimer?.cancel();
    this.#onEnd();
    const registrations = [...this.#registrations.values()];
    this.#registrations.clear();
    for (const registration of registrations) this.#takeListener(registration)?.onStreamClosed(status);
  }

  #takeListener(registration: StreamRegistration): FeedListener | undefined {
    const { listener } = registration;
    registration.listener = undefined;
    if (listener !== undefined) this.#listenerCount--;
    return listener;
  }

  #remove({ requestId, regionId }: StreamRegistration): void {
    this.#registrations.delete(registrationKey(requestId, regionId));
    this.#endIfIdle();
  }

  /** Closes an idle stream after a delay, because regions often resubscribe after an error. */
  #endIfIdle(): void {
    if (this.#listenerCount > 0 || this.#isEnded) return;
    this.#idleTimer ??= this.#options.clock.timer(IDLE_TIMEOUT_MS, () => {
      this.#onEnd();
      this.#stream.cancel(undefined);
    }, { background: true });
  }
}

function registrationKey(requestId: bigint, regionId: bigint): string {
  return `${requestId}/${regionId}`;
}

/**
 * The TiCDC version to report, which enables all features. If no version is sent, TiKV sends no resolved
 * timestamps.
 */
const TICDC_VERSION = "8.5.0";
/** gRPC's maximum. TiKV chooses the batch size, so a lower limit would fail on every retry. */
const MAX_MESSAGE_BYTES = 2 ** 31 - 1;
const IDLE_TIMEOUT_MS = 2_000;
