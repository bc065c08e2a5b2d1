// SPDX-License-Identifier: Apache-2.0
// The TSO stream, over the client's transport with handwritten codecs, or over the user's `controlTransport`.

import type {
  DescMessage,
  DescMethodBiDiStreaming,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import type { TsoResponse } from "../../../gen/pdpb_pb.ts";
import type { TsoResponse as ServiceTsoResponse } from "../../../gen/tsopb_pb.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Queue } from "../../async/sync/queue.ts";
import { TikvError } from "../../errors.ts";
import { errorOfStatus, GRPC } from "../../rpc/grpc_status.ts";
import { fromConnectError } from "../connection/channel.ts";
import { headerToError, type PdHeaderError, withPdKind } from "../errors.ts";
import type { PdConnection, PdHeader } from "../connection/connection.ts";
import type { TsoRoute } from "./source.ts";
import { ProtoReader } from "../../bytes/reader.ts";
import { ProtoWriter } from "../../bytes/writer.ts";

/** Stream callbacks. None is called after `onClose` or `cancel()`. */
export interface TsoHandlers {
  onResponse(response: DecodedTso): void;
  /** Called when the stream ends, even with an OK status. */
  onClose(error: unknown): void;
}

export interface TsoStream {
  /** Requests `count` timestamps, and half-closes the stream if `isLast`. Responses arrive in request order. */
  request(count: number, isLast?: boolean): void;
  /** Half-closes a stream with no pending requests. A later `cancel()` does nothing. */
  end(): void;
  cancel(cause: unknown): void;
}

/** Opens a TSO stream. The stream has no deadline; each waiter enforces its own. */
export function openTsoStream(conn: PdConnection, route: TsoRoute, handlers: TsoHandlers): TsoStream {
  let isClosed = false;
  let isEnded = false;
  const close = (error: unknown): void => {
    if (isClosed) return;
    isClosed = true;
    handlers.onClose(withPdKind(error ?? endedError(route.address)));
  };
  const guardedHandlers: TsoHandlers = {
    onClose: close,
    onResponse: (response) => {
      if (isClosed) return;
      const error = headerToError(response.error, { method: "Tso", address: route.address });
      if (error === undefined) return handlers.onResponse(response);
      stream.cancel(error);
      close(error);
    },
  };
  const open = conn.options.controlTransport === undefined ? openNativeStream : openConnectStream;
  const stream = open(conn, route, guardedHandlers);
  return {
    request: (count, isLast) => {
      stream.request(count);
      if (isLast) stream.end();
    },
    end: () => {
      isClosed = isEnded = true;
      stream.end();
    },
    cancel: (cause) => {
      isClosed = true;
      if (!isEnded) stream.cancel(cause);
    },
  };
}

function openNativeStream(conn: PdConnection, route: TsoRoute, handlers: TsoHandlers): TsoStream {
  const { address, metadata, service } = route;
  const path = service === undefined ? PATH : SERVICE_PATH;
  const grpcStream = conn.options.transport.stream({ address, kind: "pd" }, path, {
    onMessage: (message) => {
      let response: DecodedTso;
      try {
        response = decodeTsoResponse(message);
      } catch (error) {
        grpcStream.cancel(error);
        return handlers.onClose(error);
      }
      handlers.onResponse(response);
    },
    onClose: (status) =>
      handlers.onClose(status.code === GRPC.OK ? undefined : errorOfStatus(status, path, address)),
  }, { deadline: Deadline.never(conn.environment.clock), metadata });
  // Shared, because an array buffer would cost more than the rest of a request.
  const writer = new ProtoWriter(WRITER_BYTES);
  return {
    // Only a few small messages are in flight, so no flow control is needed.
    request: (count) => {
      const { header } = conn;
      grpcStream.send(
        service === undefined
          ? encodeTsoRequest(header, count, writer)
          : encodeServiceTsoRequest({ clusterId: header.clusterId, ...service, address, count }, writer),
      );
    },
    end: () => grpcStream.end(),
    cancel: (cause) => grpcStream.cancel(cause),
  };
}

function openConnectStream(conn: PdConnection, route: TsoRoute, handlers: TsoHandlers): TsoStream {
  const { address, service } = route;
  if (service === undefined) {
    return runConnectStream(conn, route, {
      ...handlers,
      method: compact.PD_Tso,
      request: (count) => ({ header: conn.header, count }),
      decode,
    });
  }
  const { keyspaceId: value, groupId: keyspaceGroupId } = service;
  const { clusterId } = conn.header;
  const header = {
    clusterId,
    keyspace: { case: "keyspaceId", value },
    keyspaceGroupId,
    calleeId: address,
  } as const;
  return runConnectStream(conn, route, {
    ...handlers,
    method: compact.TSO_Tso,
    request: (count) => ({ header, count }),
    decode,
  });
}

/** The method and message conversions for PD or the TSO microservice. */
interface TsoProtocol<I extends DescMessage, O extends DescMessage> extends TsoHandlers {
  readonly method: DescMethodBiDiStreaming<I, O>;
  readonly request: (count: number) => MessageInitShape<I>;
  readonly decode: (response: MessageShape<O>) => DecodedTso;
}

function runConnectStream<I extends DescMessage, O extends DescMessage>(
  conn: PdConnection,
  { address, metadata }: TsoRoute,
  protocol: TsoProtocol<I, O>,
): TsoStream {
  const { method } = protocol;
  const counts = new Queue<number>();
  const controller = new AbortController();
  // A generator, because transports call `throw()` on their input.
  async function* requests(): AsyncGenerator<MessageInitShape<I>> {
    for await (const count of counts) yield protocol.request(count);
  }
  const read = async (): Promise<void> => {
    const control = conn.channel.control(address);
    const stream = await control?.stream(method, controller.signal, undefined, metadata, requests());
    for await (const response of stream?.message ?? []) protocol.onResponse(protocol.decode(response));
    throw endedError(address);
  };
  read().catch((error) => {
    counts.close();
    protocol.onClose(fromConnectError(error, method, address));
  });
  return {
    request: (count) => void counts.push(count),
    end: () => counts.close(),
    cancel: (cause) => {
      counts.close();
      controller.abort(cause);
    },
  };
}

function decode({ header, count, timestamp }: TsoResponse | ServiceTsoResponse): DecodedTso {
  return {
    clusterId: header?.clusterId ?? 0n,
    groupId: header !== undefined && "keyspaceGroupId" in header ? header.keyspaceGroupId : 0,
    error: header?.error,
    count,
    physicalMs: timestamp?.physical ?? 0n,
    logical: timestamp?.logical ?? 0n,
    suffixBits: timestamp?.suffixBits ?? 0,
  };
}

function endedError(address: string): TikvError {
  return new TikvError("connection", `Cannot get timestamps from ${address}: PD ended the stream`);
}

// Handwritten codecs for the TSO messages, which are on the path of every transaction.

export interface ServiceTsoRequest {
  readonly clusterId: bigint;
  readonly keyspaceId: number;
  readonly groupId: number;
  /** The callee ID: the `host:port` of the intended server. Any other server rejects the request. */
  readonly address: string;
  readonly count: number;
}

export interface DecodedTso {
  readonly clusterId: bigint;
  /** The keyspace group; 0 from PD. */
  readonly groupId: number;
  readonly error: PdHeaderError | undefined;
  readonly count: number;
  readonly physicalMs: bigint;
  /** The largest logical counter of the batch. */
  readonly logical: bigint;
  /** Number of low bits of the counter that are fixed within a batch. */
  readonly suffixBits: number;
}

export function encodeTsoRequest(
  header: PdHeader,
  count: number,
  writer: ProtoWriter = new ProtoWriter(64),
): Uint8Array {
  writer.tag(1, LENGTH_DELIMITED);
  const mark = writer.fork();
  if (header.clusterId !== 0n) writer.tag(1, VARINT).varint64(header.clusterId);
  if (header.callerId !== "") writer.tag(3, LENGTH_DELIMITED).string(header.callerId);
  writer.join(mark);
  if (count !== 0) writer.tag(2, VARINT).varint(count);
  return writer.finish();
}

export function encodeServiceTsoRequest(
  request: ServiceTsoRequest,
  writer: ProtoWriter = new ProtoWriter(96),
): Uint8Array {
  writer.tag(1, LENGTH_DELIMITED);
  const mark = writer.fork();
  writer.tag(1, VARINT).varint64(request.clusterId);
  writer.tag(3, VARINT).varint(request.keyspaceId);
  writer.tag(4, VARINT).varint(request.groupId);
  writer.tag(5, LENGTH_DELIMITED).string(request.address);
  writer.join(mark);
  writer.tag(2, VARINT).varint(request.count);
  return writer.finish();
}

/**
 * Decodes `pdpb.TsoResponse`, or `tsopb.TsoResponse`, which adds the group ID. Malformed input is a
 * `protocol` error.
 */
export function decodeTsoResponse(bytes: Uint8Array): DecodedTso {
  const reader = new ProtoReader(bytes);
  const response = {
    clusterId: 0n,
    groupId: 0,
    error: undefined as PdHeaderError | undefined,
    count: 0,
    physicalMs: 0n,
    logical: 0n,
    suffixBits: 0,
  };
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === HEADER_TAG) {
      const outerLimit = reader.enter();
      while (reader.pos < reader.end) {
        const innerTag = reader.tag();
        if (innerTag === (1 << 3 | VARINT)) response.clusterId = reader.varint64();
        else if (innerTag === (2 << 3 | LENGTH_DELIMITED)) response.error = readHeaderError(reader);
        else if (innerTag === (4 << 3 | VARINT)) response.groupId = reader.varint32() >>> 0;
        else reader.skip(innerTag);
      }
      reader.leave(outerLimit);
    } else if (tag === COUNT_TAG) {
      response.count = reader.varint32();
    } else if (tag === TIMESTAMP_TAG) {
      const outerLimit = reader.enter();
      while (reader.pos < reader.end) {
        const innerTag = reader.tag();
        if (innerTag === (1 << 3 | VARINT)) response.physicalMs = reader.int64();
        else if (innerTag === (2 << 3 | VARINT)) response.logical = reader.int64();
        else if (innerTag === (3 << 3 | VARINT)) response.suffixBits = reader.varint32();
        else reader.skip(innerTag);
      }
      reader.leave(outerLimit);
    } else {
      reader.skip(tag);
    }
  }
  return response;
}

function readHeaderError(reader: ProtoReader): PdHeaderError {
  const outerLimit = reader.enter();
  let type = 0;
  let message = "";
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (1 << 3 | VARINT)) type = reader.varint32() | 0;
    else if (tag === (2 << 3 | LENGTH_DELIMITED)) message = reader.string();
    else reader.skip(tag);
  }
  reader.leave(outerLimit);
  return { type, message };
}

const VARINT = 0;
const LENGTH_DELIMITED = 2;
const HEADER_TAG = 1 << 3 | LENGTH_DELIMITED;
const COUNT_TAG = 2 << 3 | VARINT;
const TIMESTAMP_TAG = 3 << 3 | LENGTH_DELIMITED;

const WRITER_BYTES = 2_048;

const PATH = "/pdpb.PD/Tso";
const SERVICE_PATH = "/tsopb.TSO/Tso";
