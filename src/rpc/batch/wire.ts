// SPDX-License-Identifier: Apache-2.0
// A hand-written codec for the BatchCommands envelope. It concatenates encoded requests and locates responses
// without decoding them. Field numbers are from tikvpb.proto.

import { TikvError } from "../../errors.ts";
import { Chunks, chunksOf, type EncodedMessage, flatten, MIN_CHUNK_BYTES } from "../../bytes/chunks.ts";
import { concatBytes } from "../../bytes/concat.ts";
import { ProtoReader } from "../../bytes/reader.ts";
import { ProtoWriter, varintSize } from "../../bytes/writer.ts";
import { LENGTH_DELIMITED, VARINT } from "../commands/wire_fields.ts";

export interface BatchItem {
  readonly id: number;
  /** Its field number in `BatchCommandsRequest.Request`. */
  readonly tag: number;
  /** The encoded `Context`; empty if the command has none. */
  readonly context: Uint8Array;
  readonly body: EncodedMessage;
}

/** Returns the size of a request message: the context as field 1, then the body. */
export function messageSize(context: Uint8Array, body: EncodedMessage): number {
  return context.length === 0 ? body.length : 1 + varintSize(context.length) + context.length + body.length;
}

export function encodeUnaryRequest(context: Uint8Array, body: EncodedMessage): Uint8Array {
  if (context.length === 0) return flatten(body);
  const prefix = new ProtoWriter(1 + 10 + context.length);
  prefix.varint(CONTEXT_TAG).bytes(context);
  return concatBytes(prefix.finish(), ...chunksOf(body));
}

/**
 * Encodes a `BatchCommandsRequest`: requests = 1, request_ids = 2, client_send_time_ns = 3. Large bodies are
 * not copied.
 */
export function writeBatchRequest(
  writer: ProtoWriter,
  items: readonly BatchItem[],
  wallMs: number,
): EncodedMessage {
  writer.reset();
  writer.reserve(items.reduce((sum, item) => sum + copiedBytes(item), 0));
  const chunks: Uint8Array[] = [];
  let idBytes = 0;
  for (const { id, tag, context, body } of items) {
    const size = messageSize(context, body);
    const field = (tag << 3 | LENGTH_DELIMITED) >>> 0;
    writer.varint(REQUESTS_TAG).varint(varintSize(field) + varintSize(size) + size).varint(field).varint(
      size,
    );
    if (context.length > 0) writer.varint(CONTEXT_TAG).bytes(context);
    if (shouldCopy(body)) writer.raw(body);
    else chunks.push(writer.finish(), ...chunksOf(body));
    idBytes += varintSize(id);
  }
  if (items.length > 0) {
    writer.varint(PACKED_IDS_TAG).varint(idBytes);
    for (const { id } of items) writer.varint(id);
  }
  if (wallMs > 0) writer.varint(SEND_TIME_TAG).varint64(BigInt(wallMs) * 1_000_000n);
  return chunks.length === 0 ? writer.finish() : new Chunks([...chunks, writer.finish()]);
}

function shouldCopy(body: EncodedMessage): body is Uint8Array {
  return body.length < MIN_CHUNK_BYTES && !(body instanceof Chunks);
}

function copiedBytes({ context, body }: BatchItem): number {
  return ITEM_BYTES + context.length + (shouldCopy(body) ? body.length : 0);
}

export interface HealthFeedback {
  readonly storeId: bigint;
  readonly sequence: bigint;
  /** From 1 (healthy) to 100 (slowest). */
  readonly slowScore: number;
}

/**
 * The request IDs and byte ranges of the responses in one message. Reused across messages to avoid
 * allocation.
 */
export class BatchResponses {
  /** Number of responses; the arrays may be longer. */
  count = 0;
  readonly ids: number[] = [];
  readonly starts: number[] = [];
  readonly ends: number[] = [];
  /** CPU usage of the store's gRPC threads in percent; 0 if not reported. */
  transportLayerLoad = 0;
  /** The encoded `HealthFeedback`, if any, as a view into the message. */
  health: Uint8Array | undefined;

  /** Parses a `BatchCommandsResponse`. Throws a `protocol` error if it is malformed. */
  read(reader: ProtoReader): void {
    let responses = 0;
    let ids = 0;
    this.count = 0;
    this.transportLayerLoad = 0;
    this.health = undefined;
    while (reader.pos < reader.end) {
      const tag = reader.tag();
      if (tag === RESPONSES_TAG) {
        const outerEnd = reader.enter();
        this.starts[responses] = reader.pos;
        this.ends[responses++] = reader.end;
        reader.leave(outerEnd);
      } else if (tag === PACKED_IDS_TAG) {
        const outerEnd = reader.enter();
        // The client never issues IDs above 2^53, so reject them instead of rounding.
        while (reader.pos < reader.end) this.ids[ids++] = reader.varintNumber();
        reader.leave(outerEnd);
      } else if (tag === REQUEST_ID_TAG) this.ids[ids++] = reader.varintNumber();
      else if (tag === LOAD_TAG) this.transportLayerLoad = reader.varintNumber();
      else if (tag === HEALTH_TAG) this.health = reader.bytes();
      else reader.skip(tag);
    }
    if (ids !== responses) {
      throw new TikvError("protocol", `Cannot read the batch: it has ${responses} responses for ${ids} ids`);
    }
    this.count = responses;
  }
}

/** Decodes a `HealthFeedback`: store_id = 1, feedback_seq_no = 2, slow_score = 3. */
export function readHealthFeedback(bytes: Uint8Array): HealthFeedback {
  const reader = new ProtoReader(bytes);
  let storeId = 0n;
  let sequence = 0n;
  let slowScore = 0;
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (1 << 3 | VARINT)) storeId = reader.varint64();
    else if (tag === (2 << 3 | VARINT)) sequence = reader.varint64();
    else if (tag === (3 << 3 | VARINT)) slowScore = reader.varint32() | 0;
    else reader.skip(tag);
  }
  return { storeId, sequence, slowScore };
}

/** Maximum overhead per request: tags, lengths and ID. */
const ITEM_BYTES = 48;

const CONTEXT_TAG = 1 << 3 | LENGTH_DELIMITED;
const REQUESTS_TAG = 1 << 3 | LENGTH_DELIMITED;
const RESPONSES_TAG = 1 << 3 | LENGTH_DELIMITED;
const PACKED_IDS_TAG = 2 << 3 | LENGTH_DELIMITED;
const REQUEST_ID_TAG = 2 << 3 | VARINT;
const SEND_TIME_TAG = 3 << 3 | VARINT;
const LOAD_TAG = 3 << 3 | VARINT;
const HEALTH_TAG = 4 << 3 | LENGTH_DELIMITED;
