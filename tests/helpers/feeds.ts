// SPDX-License-Identifier: Apache-2.0
// Change feed helpers, including a raw EventFeedV2 stream that bypasses the client.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  ChangeData,
  ChangeDataEventSchema,
  type ChangeDataRequest,
  ChangeDataRequestSchema,
  type Event_Row,
  type ResolvedTs,
} from "../../gen/cdcpb_pb.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import type { Playground } from "../../src/playground/mod.ts";
import type { Metadata, WireStatus, WireStream } from "../../src/rpc/transport.ts";
import { Op } from "../../gen/kvrpcpb_pb.ts";
import { type ChangeEvent, type Client, Rpc } from "../../mod.ts";
import { utf8Decode, utf8Encode } from "../../src/bytes/utf8.ts";

export interface FeedRequest {
  readonly header?: { readonly clusterId: bigint; readonly ticdcVersion: string };
  readonly regionId?: bigint;
  readonly regionEpoch?: { readonly version: bigint; readonly confVer: bigint };
  readonly requestId?: bigint;
  readonly checkpointTs?: bigint;
  readonly kvApi?: ChangeDataRequest["kvApi"];
  readonly request?: ChangeDataRequest["request"];
}

export interface FeedStreamOptions {
  /** @default {"8.5.0"} */
  readonly version?: string | undefined;
  readonly metadata?: Metadata | undefined;
  readonly storeId?: bigint | undefined;
}

/** Records the rows, errors and resolved timestamps received, each in order. */
export interface FeedStream {
  readonly rows: Event_Row[];
  readonly errors: { readonly requestId: bigint; readonly regionId: bigint; readonly name: string }[];
  readonly resolved: ResolvedTs[];
  readonly status: WireStatus | undefined;
  readonly stream: WireStream;
  send(request: FeedRequest): void;
  /** Registers the region that contains `key`. */
  register(key: string, request?: FeedRequest): void;
}

export function openFeed(cluster: Playground, options: FeedStreamOptions = {}): FeedStream {
  const { version = "8.5.0", metadata = { features: "stream-multiplexing" }, storeId = 1n } = options;
  const { transport, environment } = cluster.connectOptions();
  const address = cluster.stores().find(({ id }) => id === storeId)?.address ?? "";
  const closeState: { status: WireStatus | undefined } = { status: undefined };
  const rows: Event_Row[] = [];
  const errors: FeedStream["errors"] = [];
  const resolved: ResolvedTs[] = [];
  const { eventFeedV2 } = ChangeData.method;
  const stream = transport.stream({ address, kind: "store" }, `/cdcpb.ChangeData/${eventFeedV2.name}`, {
    onMessage(message): void {
      const event = fromBinary(ChangeDataEventSchema, message.slice());
      if (event.resolvedTs !== undefined) resolved.push(event.resolvedTs);
      for (const { requestId, regionId, event: { case: kind, value } } of event.events) {
        if (kind === "entries") rows.push(...value.entries);
        if (kind !== "error") continue;
        const name = Object.entries(value).find(([name, field]) =>
          !name.startsWith("$") && field !== undefined
        );
        errors.push({ requestId, regionId, name: name?.[0] ?? "" });
      }
    },
    onClose(status): void {
      closeState.status = status;
    },
  }, { deadline: Deadline.never(environment.clock), metadata });
  const send: FeedStream["send"] = (request) => {
    const header = { clusterId: cluster.clusterId, ticdcVersion: version };
    stream.send(toBinary(ChangeDataRequestSchema, create(ChangeDataRequestSchema, { header, ...request })));
  };
  return {
    rows,
    errors,
    resolved,
    get status() {
      return closeState.status;
    },
    stream,
    send,
    register(key, request): void {
      const { id: regionId, version, confVer } = cluster.regionOf(key);
      send({ regionId, regionEpoch: { version, confVer }, requestId: 1n, checkpointTs: 1n, ...request });
    },
  };
}

/** Starts an iteration and consumes its first item. Closing the client ends it. */
export async function startIterator<T>(source: AsyncIterable<T>): Promise<AsyncIterator<T, never>> {
  const iterator = source[Symbol.asyncIterator]();
  await iterator.next();
  return iterator as AsyncIterator<T, never>;
}

/** Reads until the feed has resolved `ts`, and returns its changes as `key=value`. */
export async function changesUpTo(
  feed: AsyncIterable<ChangeEvent> | AsyncIterator<ChangeEvent, never>,
  ts: bigint,
): Promise<string[]> {
  const received: string[] = [];
  const events = "next" in feed ? { [Symbol.asyncIterator]: () => ({ next: () => feed.next() }) } : feed;
  for await (const event of events) {
    for (const { key, value } of event.changes) {
      received.push(`${utf8Decode(key)}=${value && utf8Decode(value)}`);
    }
    if (event.kind === "resolved" && event.ts >= ts) break;
  }
  return received;
}

/**
 * Commits `key=1`, then rolls back a secondary lock on it whose start timestamp equals that commit timestamp.
 * TiKV writes no record for this rollback, so its change feed keeps tracking the lock.
 */
export async function leaveStaleLock(client: Client, name: string): Promise<void> {
  const txn = await client.begin({ commit: "2pc" });
  txn.put(name, "1");
  await txn.commit();
  const startVersion = txn.commitTs ?? 0n;
  const key = utf8Encode(name);
  const primaryLock = utf8Encode(`${name}-primary`);
  await client.plan(Rpc.kvPrewrite, {
    mutations: [{ op: Op.Put, key, value: key }],
    primaryLock,
    startVersion,
    lockTtl: 60_000n,
  })
    .toRegionsOf({ prefix: key }, () => ({})).retryRegionErrors().run();
  await client.plan(Rpc.kvBatchRollback, { keys: [key], startVersion })
    .toRegionsOf({ prefix: key }, () => ({})).retryRegionErrors().run();
}
