// SPDX-License-Identifier: Apache-2.0
// A raw EventFeedV2 stream that bypasses the client.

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
  const seen: { status: WireStatus | undefined } = { status: undefined };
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
      seen.status = status;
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
      return seen.status;
    },
    stream,
    send,
    register(key, request): void {
      const { id: regionId, version, confVer } = cluster.regionOf(key);
      send({ regionId, regionEpoch: { version, confVer }, requestId: 1n, checkpointTs: 1n, ...request });
    },
  };
}
