// SPDX-License-Identifier: Apache-2.0
// Sends hand-built protobuf requests without the client, including requests that the client would never send.

import assert from "node:assert/strict";
import type {
  DescMessage,
  DescMethodBiDiStreaming,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { type Context, ContextSchema } from "../../gen/kvrpcpb_pb.ts";
import type { Region } from "../../gen/metapb_pb.ts";
import { PD } from "../../gen/pdpb_pb.ts";
import { Tikv } from "../../gen/tikvpb_pb.ts";
import { systemEnvironment } from "../../src/async/time/clock.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { noopObserver } from "../../src/observe/events.ts";
import { errorOfStatus } from "../../src/rpc/grpc_status.ts";
import { createHttp2Transport } from "../../src/rpc/http2/transport.ts";
import type { Transport } from "../../src/rpc/transport.ts";
import type { OpenCluster } from "./backend.ts";

const TIMEOUT_MS = 10_000;

/** A region, its leader and the addresses of its stores. */
export interface RegionLocation {
  readonly region: Region;
  readonly leader: { readonly id: bigint; readonly storeId: bigint };
  readonly addressOf: (storeId: bigint) => string;
}

export interface DirectCalls {
  readonly clusterId: bigint;
  readonly pdAddress: string;
  /** Looks up a region in PD. `regionKey` must be encoded as PD expects. */
  locate(regionKey: Uint8Array): Promise<RegionLocation>;
  unary<I extends DescMessage, O extends DescMessage>(
    address: string,
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
  ): Promise<MessageShape<O>>;
  /** Sends the request as the only command of a BatchCommands message. */
  batched(address: string, name: string, request: object): Promise<unknown>;
  /**
   * Sends one request on a stream and returns the first response. Rejects with an `RpcError` if there is
   * none.
   */
  first<I extends DescMessage, O extends DescMessage>(
    address: string,
    method: DescMethodBiDiStreaming<I, O>,
    request: MessageInitShape<I>,
  ): Promise<MessageShape<O>>;
  close(): Promise<void>;
}

/** Connects over the playground's in-memory network, or over HTTP/2. */
export async function directCalls(cluster: OpenCluster): Promise<DirectCalls> {
  const { target, options } = cluster;
  const isEmbedded = typeof target === "object" && "connectOptions" in target;
  const transport: Transport = isEmbedded
    ? target.connectOptions().transport
    : createHttp2Transport({ environment: systemEnvironment, observer: noopObserver, tls: options.tls });
  const seeds = isEmbedded ? target.connectOptions().pd : typeof target === "string" ? [target] : target;
  const seed = (seeds[0] ?? assert.fail("no PD address")).replace(/^https?:\/\//, "");
  const deadline = (): Deadline => Deadline.after(systemEnvironment.clock, TIMEOUT_MS);

  const unary: DirectCalls["unary"] = async (address, method, request) => {
    const path = `/${method.parent.typeName}/${method.name}`;
    const kind = method.parent.typeName.startsWith("pdpb") ? "pd" as const : "store" as const;
    const message = toBinary(method.input, create(method.input, request));
    const response = await transport.unary({ address, kind }, path, message, { deadline: deadline() });
    return fromBinary(method.output, response.message);
  };
  const { header } = await unary(seed, PD.method.getMembers, {});
  const clusterId = header?.clusterId ?? assert.fail("PD returned no cluster ID");

  const first: DirectCalls["first"] = (address, method, request) => {
    const path = `/${method.parent.typeName}/${method.name}`;
    const kind = method.parent.typeName.startsWith("pdpb") ? "pd" as const : "store" as const;
    return firstMessage(
      transport,
      { address, kind, path, deadline: deadline() },
      toBinary(method.input, create(method.input, request)),
      (bytes) => fromBinary(method.output, bytes),
    );
  };

  return {
    clusterId,
    pdAddress: seed,
    unary,
    first,
    locate: async (regionKey) => {
      const regionResponse = await unary(seed, PD.method.getRegion, { header: { clusterId }, regionKey });
      const stores = await unary(seed, PD.method.getAllStores, { header: { clusterId } });
      const region = regionResponse.region ?? assert.fail("PD has no region for the key");
      const { id, storeId } = regionResponse.leader ?? assert.fail("the region has no leader");
      const addresses = new Map(stores.stores.map((store) => [store.id, store.address]));
      return {
        region,
        leader: { id, storeId },
        addressOf: (store) => addresses.get(store) ?? assert.fail(`store ${store} has no address`),
      };
    },
    batched: async (address, name, request) => {
      const cmd = { case: name, value: request } as never;
      const { batchCommands } = Tikv.method;
      const { responses, requestIds } = await first(address, batchCommands, {
        requests: [{ cmd }],
        requestIds: [7n],
      });
      return responses[requestIds.indexOf(7n)]?.cmd.value;
    },
    close: async () => {
      if (!isEmbedded) await transport.close();
    },
  };
}

function firstMessage<T>(
  transport: Transport,
  { address, kind, path, deadline }: {
    readonly address: string;
    readonly kind: "pd" | "store";
    readonly path: string;
    readonly deadline: Deadline;
  },
  message: Uint8Array,
  read: (bytes: Uint8Array) => T,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const stream = transport.stream({ address, kind }, path, {
      onMessage: (bytes) => {
        resolve(read(bytes));
        stream.cancel(new Error("response received"));
      },
      onClose: (status) => reject(errorOfStatus(status, path, address)),
    }, { deadline });
    stream.send(message);
  });
}

/** Builds a valid request Context for the region's leader. */
export function contextOf({ region, leader }: RegionLocation): Context {
  const { confVer, version } = region.regionEpoch ?? assert.fail("the region has no epoch");
  return create(ContextSchema, {
    regionId: region.id,
    regionEpoch: { confVer, version },
    peer: { id: leader.id, storeId: leader.storeId },
  });
}

export function methodOf(name: string): DescMethodUnary<DescMessage, DescMessage> {
  const method = Tikv.methods.find((candidate) => candidate.name === name);
  if (method === undefined || method.methodKind !== "unary") assert.fail(`${name} is not a unary method`);
  return method as DescMethodUnary<DescMessage, DescMessage>;
}
