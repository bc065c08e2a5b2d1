// SPDX-License-Identifier: Apache-2.0
// Handwritten codecs for the TSO messages, which are on the path of every transaction.

import { Reader } from "../bytes/reader.ts";
import { Writer } from "../bytes/writer.ts";
import type { PdHeader } from "./connection/link.ts";
import type { PdHeaderError } from "./errors.ts";

/** The fields of a request to the TSO microservice. */
export interface ServiceTsoRequest {
  readonly clusterId: bigint;
  readonly keyspaceId: number;
  readonly groupId: number;
  /** The callee ID: the `host:port` of the intended server. Any other server rejects the request. */
  readonly address: string;
  readonly count: number;
}

/** A TSO response from PD or the TSO microservice. */
export interface TsoReply {
  readonly clusterId: bigint;
  /** The keyspace group; 0 from PD. */
  readonly groupId: number;
  readonly refusal: PdHeaderError | undefined;
  readonly count: number;
  readonly physicalMs: bigint;
  /** The largest logical counter of the batch. */
  readonly logical: bigint;
  /** Number of low bits of the counter that are fixed within a batch. */
  readonly suffixBits: number;
}

/** Encodes `pdpb.TsoRequest`. */
export function encodeTsoRequest(header: PdHeader, count: number): Uint8Array {
  const writer = new Writer(64);
  writer.tag(1, LENGTH);
  const mark = writer.fork();
  if (header.clusterId !== 0n) writer.tag(1, VARINT).varint64(header.clusterId);
  if (header.callerId !== "") writer.tag(3, LENGTH).string(header.callerId);
  writer.join(mark);
  if (count !== 0) writer.tag(2, VARINT).varint(count);
  return writer.finish();
}

/** Encodes `tsopb.TsoRequest`. */
export function encodeServiceTsoRequest(request: ServiceTsoRequest): Uint8Array {
  const writer = new Writer(96);
  writer.tag(1, LENGTH);
  const mark = writer.fork();
  writer.tag(1, VARINT).varint64(request.clusterId);
  writer.tag(3, VARINT).varint(request.keyspaceId);
  writer.tag(4, VARINT).varint(request.groupId);
  writer.tag(5, LENGTH).string(request.address);
  writer.join(mark);
  writer.tag(2, VARINT).varint(request.count);
  return writer.finish();
}

/**
 * Decodes `pdpb.TsoResponse`, or `tsopb.TsoResponse`, which adds the group ID. Malformed input is a
 * `protocol` error.
 */
export function decodeTsoResponse(bytes: Uint8Array): TsoReply {
  const reader = new Reader(bytes);
  const reply = {
    clusterId: 0n,
    groupId: 0,
    refusal: undefined as PdHeaderError | undefined,
    count: 0,
    physicalMs: 0n,
    logical: 0n,
    suffixBits: 0,
  };
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === HEADER) {
      const outer = reader.enter();
      while (reader.pos < reader.end) {
        const inner = reader.tag();
        if (inner === (1 << 3 | VARINT)) reply.clusterId = reader.varint64();
        else if (inner === (2 << 3 | LENGTH)) reply.refusal = readHeaderError(reader);
        else if (inner === (4 << 3 | VARINT)) reply.groupId = reader.varint32() >>> 0;
        else reader.skip(inner);
      }
      reader.leave(outer);
    } else if (tag === COUNT) {
      reply.count = reader.varint32();
    } else if (tag === TIMESTAMP) {
      const outer = reader.enter();
      while (reader.pos < reader.end) {
        const inner = reader.tag();
        if (inner === (1 << 3 | VARINT)) reply.physicalMs = reader.int64();
        else if (inner === (2 << 3 | VARINT)) reply.logical = reader.int64();
        else if (inner === (3 << 3 | VARINT)) reply.suffixBits = reader.varint32();
        else reader.skip(inner);
      }
      reader.leave(outer);
    } else {
      reader.skip(tag);
    }
  }
  return reply;
}

function readHeaderError(reader: Reader): PdHeaderError {
  const outer = reader.enter();
  let type = 0;
  let message = "";
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (1 << 3 | VARINT)) type = reader.varint32() | 0;
    else if (tag === (2 << 3 | LENGTH)) message = reader.string();
    else reader.skip(tag);
  }
  reader.leave(outer);
  return { type, message };
}

const VARINT = 0;
const LENGTH = 2;
const HEADER = 1 << 3 | LENGTH;
const COUNT = 2 << 3 | VARINT;
const TIMESTAMP = 3 << 3 | LENGTH;
