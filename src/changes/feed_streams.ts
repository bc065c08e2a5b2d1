// SPDX-License-Identifier: Apache-2.0
// The streams on which stores tell of changes: one for each store, whoever listens.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as compact from "../../gen/compact.ts";
import { ChangeDataRequest_KvAPI, type Error as FeedError, type Event_Row } from "../../gen/cdcpb_pb.ts";
import { ExtraOp } from "../../gen/kvrpcpb_pb.ts";
import type { Clock, Timer } from "../async/time/clock.ts";
import { Deadline } from "../async/time/deadline.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { Transport, WireStatus, WireStream } from "../rpc/transport.ts";

/** What a {@linkcode FeedStreams} is made of. */
export interface FeedStreamsOptions {
  readonly transport: Pick<Transport, "stream">;
  readonly clock: Clock;
  readonly clusterId: bigint;
  /** The connection to each store; one that nothing else uses. */
  readonly lane: number;
  /** Aborted when the client is closed. */
  readonly closing: AbortSignal;
}

/** A part of a region that shall be told of. */
export interface FeedRequest {
  readonly address: string;
  readonly regionId: bigint;
  readonly version: bigint;
  readonly confVer: bigint;
  /** As PD has it. */
  readonly range: KeyRange;
  /** Everything that is committed after it is told. */
  readonly checkpointTs: bigint;
  /** Raw data is meant, and not that of transactions. */
  readonly isRaw: boolean;
}

/** Hears of one part. After `onError` or `onLost` nothing comes any more. */
export interface FeedListener {
  /** The rows may be parts of a larger buffer: copy what is kept. */
  onRows(rows: readonly Event_Row[]): void;
  onResolved(ts: bigint): void;
  onError(error: FeedError): void;
  /** The stream has ended. */
  onLost(status: WireStatus): void;
}

/** The feeds of all stores. */
export class FeedStreams {
  readonly #options: FeedStreamsOptions;
  readonly #streams = new Map<string, FeedStream>();
  #lastRequestId = 0n;

  constructor(options: FeedStreamsOptions) {
    this.#options = options;
  }

  /** A number under which a feed may ask for its regions. */
  nextRequestId(): bigint {
    return ++this.#lastRequestId;
  }

  /** Asks for a part of a region. The function that is returned ends it, and is of no use after it has ended. */
  open(requestId: bigint, request: FeedRequest, listener: FeedListener): () => void {
    const { address } = request;
    let stream = this.#streams.get(address);
    if (stream === undefined) {
      const opened: FeedStream = new FeedStream(this.#options, address, () => {
        if (this.#streams.get(address) === opened) this.#streams.delete(address);
      });
      stream = opened;
      this.#streams.set(address, stream);
    }
    // The store refuses a region that it still has under this number, perhaps only until it has heard its end.
    const id = stream.has(requestId, request.regionId) ? this.nextRequestId() : requestId;
    return stream.add(id, request, listener);
  }
}

interface Registration {
  readonly requestId: bigint;
  readonly regionId: bigint;
  /** Undefined once nobody listens: the store has not answered the end of it. */
  listener: FeedListener | undefined;
}

class FeedStream {
  readonly #options: FeedStreamsOptions;
  readonly #wire: WireStream;
  readonly #onEnd: () => void;
  /** By request and region. */
  readonly #registrations = new Map<string, Registration>();
  #idle: Timer | undefined;

  constructor(options: FeedStreamsOptions, address: string, onEnd: () => void) {
    const { transport, clock, lane, closing } = options;
    this.#options = options;
    this.#onEnd = onEnd;
    const { name, parent } = compact.ChangeData_EventFeedV2;
    this.#wire = transport.stream({ address, kind: "store", lane }, `/${parent.typeName}/${name}`, {
      onMessage: (message) => this.#onMessage(message),
      onClose: (status) => this.#onClose(status),
    }, {
      deadline: new Deadline(clock, Infinity, closing),
      metadata: { features: "stream-multiplexing" },
      maxMessageBytes: MAX_MESSAGE_BYTES,
    });
  }

  has(requestId: bigint, regionId: bigint): boolean {
    return this.#registrations.has(idOf(requestId, regionId));
  }

  add(requestId: bigint, request: FeedRequest, listener: FeedListener): () => void {
    const { regionId, version, confVer, range, checkpointTs, isRaw } = request;
    const registration: Registration = { requestId, regionId, listener };
    this.#registrations.set(idOf(requestId, regionId), registration);
    this.#idle?.cancel();
    this.#idle = undefined;
    this.#send({
      requestId,
      regionId,
      regionEpoch: { version, confVer },
      checkpointTs,
      startKey: range.start,
      endKey: range.end,
      extraOp: ExtraOp.ReadOldValue,
      // Not `TxnKV`, which no store takes.
      kvApi: isRaw ? ChangeDataRequest_KvAPI.RawKV : ChangeDataRequest_KvAPI.TiDB,
      request: { case: "register", value: create(compact.cdcpb_ChangeDataRequest_Register) },
    });
    return () => {
      if (registration.listener === undefined) return;
      registration.listener = undefined;
      this.#send({
        requestId,
        regionId,
        request: { case: "deregister", value: create(compact.cdcpb_ChangeDataRequest_Deregister) },
      });
      this.#endIfIdle();
    };
  }

  #send(fields: Parameters<typeof create<typeof compact.cdcpb_ChangeDataRequest>>[1]): void {
    // The first request tells the store what it may send: see `FeatureGate` in `components/cdc` of TiKV.
    const header = { clusterId: this.#options.clusterId, ticdcVersion: VERSION };
    const request = create(compact.cdcpb_ChangeDataRequest, { ...fields, header } as typeof fields);
    this.#wire.send(toBinary(compact.cdcpb_ChangeDataRequest, request));
  }

  #onMessage(message: Uint8Array): void {
    const { events, resolvedTs } = fromBinary(compact.cdcpb_ChangeDataEvent, message);
    for (const { requestId, regionId, event } of events) {
      const registration = this.#registrations.get(idOf(requestId, regionId));
      if (event.case === "entries") registration?.listener?.onRows(event.value.entries);
      if (event.case !== "error" || registration === undefined) continue;
      this.#remove(registration);
      const { listener } = registration;
      registration.listener = undefined;
      listener?.onError(event.value);
    }
    if (resolvedTs === undefined) return;
    const { requestId, regions, ts } = resolvedTs;
    for (const id of regions) this.#registrations.get(idOf(requestId, id))?.listener?.onResolved(ts);
  }

  #onClose(status: WireStatus): void {
    this.#idle?.cancel();
    this.#onEnd();
    const lost = [...this.#registrations.values()];
    this.#registrations.clear();
    for (const registration of lost) {
      const { listener } = registration;
      registration.listener = undefined;
      listener?.onLost(status);
    }
  }

  #remove({ requestId, regionId }: Registration): void {
    this.#registrations.delete(idOf(requestId, regionId));
    this.#endIfIdle();
  }

  /** Regions come back when they have moved, so the stream stays for a while. */
  #endIfIdle(): void {
    for (const { listener } of this.#registrations.values()) if (listener !== undefined) return;
    this.#idle ??= this.#options.clock.timer(IDLE_MS, () => {
      this.#onEnd();
      this.#wire.cancel(undefined);
    }, { background: true });
  }
}

function idOf(requestId: bigint, regionId: bigint): string {
  return `${requestId}/${regionId}`;
}

/** A version of TiCDC that stores tell everything; without one there are no resolved timestamps. */
const VERSION = "8.5.0";
/** The limit of gRPC. The store decides how it batches rows, so a lower one would fail again on every retry. */
const MAX_MESSAGE_BYTES = 2 ** 31 - 1;
const IDLE_MS = 2_000;
