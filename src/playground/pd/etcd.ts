// SPDX-License-Identifier: Apache-2.0
// The etcd RPCs that TiKV clients send to PD: MemberList, and Range and Put for the safe point of old
// clients. The project has no etcd protobuf definitions, so the messages are encoded and decoded manually.

import { EMPTY } from "../../bytes/concat.ts";
import { keyAfter } from "../../bytes/key_range.ts";
import { ProtoReader } from "../../bytes/reader.ts";
import { ProtoWriter } from "../../bytes/writer.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import type { ServerCall, Service } from "../../rpc/server.ts";
import { toStatus } from "../service/table.ts";
import type { Cluster } from "../state/cluster.ts";

const LENGTH_DELIMITED = 2;
const VARINT = 0;

const MESSAGE_BYTES = 256;

type Handler = (cluster: Cluster, request: Uint8Array) => Uint8Array;

const METHODS: ReadonlyMap<string, Handler> = new Map<string, Handler>([
  ["/etcdserverpb.Cluster/MemberList", memberList],
  ["/etcdserverpb.KV/Range", range],
  ["/etcdserverpb.KV/Put", put],
]);

/** Serves the etcd RPCs, and passes other calls to `next`. */
export function withEtcd(cluster: Cluster, next: Service): Service {
  return (call) => {
    const handler = METHODS.get(call.path);
    return handler === undefined ? next(call) : unary(call, (request) => handler(cluster, request));
  };
}

function unary(call: ServerCall, handler: (request: Uint8Array) => Uint8Array): ReturnType<Service> {
  let request: Uint8Array = EMPTY;
  return {
    onMessage: (message) => {
      request = message;
    },
    onEnd: () => {
      try {
        call.send(handler(request));
        call.end({ code: GRPC.OK, message: "" });
      } catch (error) {
        call.end(toStatus(error));
      }
    },
  };
}

function memberList(cluster: Cluster): Uint8Array {
  const response = header(cluster);
  for (const { id, name, url } of cluster.members) {
    const member = new ProtoWriter(MESSAGE_BYTES);
    member.tag(1, VARINT).varint64(id);
    member.tag(2, LENGTH_DELIMITED).string(name);
    member.tag(3, LENGTH_DELIMITED).string(url);
    member.tag(4, LENGTH_DELIMITED).string(url);
    response.tag(2, LENGTH_DELIMITED).bytes(member.finish());
  }
  return response.finish();
}

function range(cluster: Cluster, request: Uint8Array): Uint8Array {
  const { 1: key = EMPTY, 2: rangeEnd } = bytesFields(request);
  // No `range_end` selects one key; a single zero byte means unbounded.
  const end = rangeEnd === undefined ? keyAfter(key) : isZero(rangeEnd) ? EMPTY : rangeEnd;
  const response = header(cluster);
  let count = 0;
  for (const { key: entryKey, value } of cluster.meta.range({ start: key, end })) {
    const pair = new ProtoWriter(MESSAGE_BYTES);
    pair.tag(1, LENGTH_DELIMITED).bytes(entryKey);
    pair.tag(5, LENGTH_DELIMITED).bytes(value);
    response.tag(2, LENGTH_DELIMITED).bytes(pair.finish());
    count++;
  }
  return response.tag(4, VARINT).varint(count).finish();
}

function put(cluster: Cluster, request: Uint8Array): Uint8Array {
  const { 1: key = EMPTY, 2: value = EMPTY } = bytesFields(request);
  cluster.meta.write([{ key, value }]);
  return header(cluster).finish();
}

function header(cluster: Cluster): ProtoWriter {
  const responseHeader = new ProtoWriter(MESSAGE_BYTES);
  responseHeader.tag(1, VARINT).varint64(cluster.clusterId);
  responseHeader.tag(3, VARINT).varint(1);
  return new ProtoWriter(MESSAGE_BYTES).tag(1, LENGTH_DELIMITED).bytes(responseHeader.finish());
}

function isZero(bytes: Uint8Array): boolean {
  return bytes.length === 1 && bytes[0] === 0;
}

/** The length-delimited fields of a message, by field number. */
function bytesFields(message: Uint8Array): Record<number, Uint8Array> {
  const reader = new ProtoReader(message);
  const fields: Record<number, Uint8Array> = {};
  while (reader.pos < message.length) {
    const tag = reader.tag();
    if ((tag & 7) === LENGTH_DELIMITED) fields[tag >> 3] = reader.bytes();
    else reader.skip(tag);
  }
  return fields;
}
