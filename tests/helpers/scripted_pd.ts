// SPDX-License-Identifier: Apache-2.0
// A PD with scripted responses. It does not model Raft, etcd or scheduling.

import {
  create,
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  toBinary,
} from "@bufbuild/protobuf";
import { Keyspace } from "../../gen/keyspacepb_pb.ts";
import { ResourceManager } from "../../gen/resource_manager_pb.ts";
import { MetaStorage } from "../../gen/meta_storagepb_pb.ts";
import { ErrorType, PD, TsoRequestSchema, TsoResponseSchema } from "../../gen/pdpb_pb.ts";
import { GRPC } from "../../src/rpc/grpc_status.ts";
import { MemoryNetwork } from "../../src/rpc/memory/transport.ts";
import type { Listener, ServerCall, ServerHandlers } from "../../src/rpc/server.ts";
import type { ClientEvent } from "../../src/observe/events.ts";
import { Pd } from "../../src/pd/client.ts";
import type { PdOptions } from "../../src/pd/options.ts";
import { ManualClock } from "../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";

export interface RecordedCall {
  readonly method: string;
  readonly address: string;
  readonly metadata: Readonly<Record<string, string>>;
  // deno-lint-ignore no-explicit-any -- the message type depends on the method
  readonly request: any;
}

/** Response fields, a header error, a gRPC status, or "silent" for no response. */
export type ScriptedResponse =
  | Readonly<Record<string, unknown>>
  | "silent"
  | { readonly errorType: keyof typeof ErrorType; readonly text?: string }
  | { readonly grpc: number; readonly text?: string };

/** Returns the response to a call, or undefined for the default. */
export type Script = (call: RecordedCall) => ScriptedResponse | undefined;

export interface ScriptedPdOptions {
  readonly addresses?: readonly string[];
  readonly clusterId?: bigint;
  readonly wallMs?: () => number;
}

export class ScriptedPd {
  readonly clusterId: bigint;
  readonly addresses: readonly string[];
  readonly calls: RecordedCall[] = [];
  /** Scripts by method, such as `GetRegion`. */
  readonly on: Record<string, Script> = {};
  /** Returns the response to a TSO request, or undefined for the default. */
  onTso: ((count: number, call: ServerCall) => ScriptedResponse | "end" | undefined) | undefined;
  /** The `count` of each TSO request received. */
  readonly tsoCounts: number[] = [];
  tsoStreams = 0;
  /** The leader's address, or undefined if there is no leader. */
  leader: string | undefined;
  /** The logical part of the last default timestamp. */
  logical = 0n;
  readonly #listeners = new Map<string, Listener>();
  readonly #wallMs: () => number;

  constructor(network: MemoryNetwork, options: ScriptedPdOptions = {}) {
    this.addresses = options.addresses ?? ["pd-1:2379"];
    this.clusterId = options.clusterId ?? 7n;
    this.leader = this.addresses[0];
    this.#wallMs = options.wallMs ?? (() => 1_700_000_000_000);
    for (const address of this.addresses) {
      this.#listeners.set(address, network.listen(address, (call) => this.#serve(call)));
    }
  }

  callsOf(method: string): RecordedCall[] {
    return this.calls.filter((call) => call.method === method);
  }

  #serve(call: ServerCall): ServerHandlers | undefined {
    if (call.path === "/pdpb.PD/Tso") return this.#serveTso(call);
    const method = METHODS.get(call.path);
    if (method === undefined) return undefined;
    return {
      onMessage: (bytes) => {
        const recordedCall: RecordedCall = {
          method: method.name,
          address: call.localAddress,
          metadata: call.metadata,
          request: fromBinary(method.input, bytes),
        };
        this.calls.push(recordedCall);
        const response = this.on[method.name]?.(recordedCall) ?? this.#defaultResponse(recordedCall);
        if (response === "silent") return;
        this.#respond(call, method.output, response);
      },
    };
  }

  #respond(call: ServerCall, desc: DescMessage, response: Exclude<ScriptedResponse, "silent">): void {
    const header = { clusterId: this.clusterId };
    if ("grpc" in response) {
      return call.end({ code: Number(response.grpc), message: String(response.text ?? "") });
    }
    const fields = "errorType" in response
      ? {
        header: {
          ...header,
          error: {
            type: ErrorType[response.errorType as keyof typeof ErrorType],
            message: String(response.text ?? ""),
          },
        },
      }
      : { header, ...response };
    call.send(toBinary(desc, create(desc, fields as MessageInitShape<typeof desc>)));
    call.end();
  }

  #defaultResponse({ method, address, metadata, request }: RecordedCall): ScriptedResponse {
    if (method === "GetMembers") return this.membersResponse();
    const forwarding = this.#checkForwarding(metadata);
    if (typeof forwarding === "object") return forwarding;
    const isForLeader = address === this.leader || forwarding !== undefined;
    if (!isForLeader && !("pd-allow-follower-handle" in metadata)) {
      return { grpc: GRPC.UNAVAILABLE, text: "not leader" };
    }
    if ("header" in request && request.header?.clusterId !== this.clusterId) {
      return { grpc: GRPC.FAILED_PRECONDITION, text: "mismatch cluster id" };
    }
    return {};
  }

  /**
   * Members forward only to the leader (PD's `validatePDForwardedHost`). Returns undefined if forwarding was
   * not requested.
   */
  #checkForwarding(
    metadata: RecordedCall["metadata"],
  ): { readonly grpc: number; readonly text: string } | "yes" | undefined {
    const host = metadata["pd-forwarded-host"];
    if (host === undefined) return undefined;
    if (this.leader === undefined) return { grpc: GRPC.UNAVAILABLE, text: "not leader" };
    if (host === `http://${this.leader}`) return "yes";
    const message = `forwarded host "${host}" is not a client URL of the PD leader`;
    return { grpc: GRPC.INVALID_ARGUMENT, text: `${message}: pd is not leader of cluster` };
  }

  /** The default `GetMembers` response. */
  membersResponse(scheme: string = "http"): Readonly<Record<string, unknown>> {
    const members = this.addresses.map((address, index) => ({
      name: `pd-${index + 1}`,
      memberId: BigInt(index + 1),
      clientUrls: [`${scheme}://${address}`],
      peerUrls: [`${scheme}://${address.replace(/:.*/, "")}:2380`],
      binaryVersion: "v8.5.0",
    }));
    const leader = members.find((_, index) => this.addresses[index] === this.leader);
    return { members, ...(leader === undefined ? {} : { leader }) };
  }

  #serveTso(call: ServerCall): ServerHandlers {
    this.tsoStreams++;
    return {
      onMessage: (bytes) => {
        const { count, header } = fromBinary(TsoRequestSchema, bytes);
        this.tsoCounts.push(count);
        const response = this.onTso?.(count, call) ?? this.#tsoResponse(call, count, header?.clusterId);
        if (response === "silent") return;
        if (response === "end") return call.end();
        if ("grpc" in response) {
          return call.end({ code: Number(response.grpc), message: String(response.text ?? "") });
        }
        const fields = "errorType" in response
          ? {
            header: {
              error: { type: ErrorType[response.errorType as keyof typeof ErrorType], message: "rejected" },
            },
          }
          : { header: { clusterId: this.clusterId }, count, ...response };
        call.send(toBinary(TsoResponseSchema, create(TsoResponseSchema, fields)));
      },
      onEnd: () => call.end(),
    };
  }

  #tsoResponse(call: ServerCall, count: number, clusterId: bigint | undefined): ScriptedResponse {
    const forwarding = this.#checkForwarding(call.metadata);
    if (typeof forwarding === "object") return forwarding;
    if (call.localAddress !== this.leader && forwarding === undefined) {
      return {
        grpc: GRPC.UNKNOWN,
        text: "generate timestamp failed, requested pd is not leader of cluster",
      };
    }
    if (clusterId !== this.clusterId) {
      return { grpc: GRPC.FAILED_PRECONDITION, text: "mismatch cluster id" };
    }
    this.logical += BigInt(count);
    return { timestamp: { physical: BigInt(this.#wallMs()), logical: this.logical } };
  }
}

export interface PdNetwork {
  readonly clock: ManualClock;
  readonly network: MemoryNetwork;
  readonly cluster: ScriptedPd;
  readonly events: ClientEvent[];
  /** Client options that connect to this network. */
  readonly options: PdOptions;
}

/** Creates an in-memory network with a scripted PD and a manual clock. */
export function pdNetwork(options: ScriptedPdOptions = {}): PdNetwork {
  const clock = new ManualClock();
  const environment = { clock, random: new SeededRandom(1) };
  const network = new MemoryNetwork(environment);
  const events: ClientEvent[] = [];
  const cluster = new ScriptedPd(network, options);
  return {
    clock,
    network,
    cluster,
    events,
    options: { environment, transport: network.transport(), observe: (event) => void events.push(event) },
  };
}

/** Like `pdNetwork()`, with a connected PD client. */
export async function pdSetup(
  options: ScriptedPdOptions & { readonly pd?: PdOptions } = {},
): Promise<PdNetwork & { readonly pd: Pd }> {
  const setup = pdNetwork(options);
  const pd = await setup.clock.run(Pd.connect(setup.cluster.addresses, { ...setup.options, ...options.pd }));
  return { ...setup, pd };
}

const METHODS: ReadonlyMap<string, DescMethod> = new Map(
  [PD, Keyspace, MetaStorage, ResourceManager].flatMap((service) =>
    service.methods.map((method) => [`/${service.typeName}/${method.name}`, method] as const)
  ),
);
