// SPDX-License-Identifier: Apache-2.0
// The real `StoreClient` connected to a scripted store that uses the generated protobuf code.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  type BatchCommandsRequest_Request,
  BatchCommandsRequestSchema,
  type BatchCommandsResponse_Response,
  BatchCommandsResponse_ResponseSchema,
  BatchCommandsResponseSchema,
} from "../../gen/tikvpb_pb.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import type { ClientEvent } from "../../src/observe/events.ts";
import type { HealthFeedback } from "../../src/rpc/batch/wire.ts";
import type { Descriptor } from "../../src/rpc/commands/descriptor.ts";
import { type BodyOf, type CommandName, COMMANDS, type ResponseOf } from "../../src/rpc/commands/table.ts";
import type { Interceptor } from "../../src/observe/interceptor.ts";
import { MemoryNetwork, type MemoryNetworkOptions } from "../../src/rpc/memory/transport.ts";
import type { ServerCall, ServerStatus } from "../../src/rpc/server.ts";
import { StoreClient, type StoreClientSettings } from "../../src/rpc/store/client.ts";
import type { ClusterTime } from "../../src/rpc/store/preflight.ts";
import { ManualClock } from "../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";

export const ADDRESS = "store-1:20160";

export interface ReceivedCommand {
  readonly id: bigint;
  readonly cmd: BatchCommandsRequest_Request["cmd"];
}

/** The server side of one BatchCommands stream. */
export interface ScriptedStream {
  readonly call: ServerCall;
  /** The commands of each received message. */
  readonly batches: ReceivedCommand[][];
  /** Whether the client half-closed. */
  readonly isEnded: boolean;
  /** Responds to the commands in one BatchCommands message. */
  respond(commands: readonly ReceivedCommand[], extra?: Record<string, unknown>): void;
  end(status?: ServerStatus): void;
}

export interface ScriptedStoreOptions {
  readonly settings?: Partial<StoreClientSettings>;
  readonly network?: MemoryNetworkOptions;
  readonly interceptors?: readonly Interceptor[];
  /** The client's estimate of PD's current timestamp. */
  readonly time?: ClusterTime;
  /** Responds to every batch immediately. Default: false. */
  readonly autoRespond?: boolean;
  /** Ends each stream with this status as soon as it is opened. */
  readonly rejectWith?: ServerStatus;
  /** Handles unary calls. The default sends an empty response. */
  readonly unary?: (call: ServerCall, message: Uint8Array) => void;
}

/** Echoes the key of a `RawGet` as its value. Other commands get an empty response. */
export function echoResponse({ cmd }: ReceivedCommand): BatchCommandsResponse_Response {
  if (cmd.case === undefined) return create(BatchCommandsResponse_ResponseSchema);
  const value = cmd.case === "RawGet" ? { value: cmd.value.key } : {};
  return create(BatchCommandsResponse_ResponseSchema, { cmd: { case: cmd.case, value } as never });
}

export class ScriptedStore {
  readonly clock = new ManualClock();
  readonly network: MemoryNetwork;
  readonly client: StoreClient;
  readonly streams: ScriptedStream[] = [];
  /** Unary calls received. */
  readonly unaryCalls: { readonly call: ServerCall; readonly message: Uint8Array }[] = [];
  readonly events: ClientEvent[] = [];
  readonly health: HealthFeedback[] = [];

  constructor(options: ScriptedStoreOptions = {}) {
    const environment = { clock: this.clock, random: new SeededRandom(1) };
    this.network = new MemoryNetwork(environment, { copiesMessages: true, ...options.network });
    this.network.listen(ADDRESS, (call) => {
      if (!call.path.endsWith("/BatchCommands")) {
        return {
          onMessage: (message) => {
            this.unaryCalls.push({ call, message });
            if (options.unary === undefined) endUnary(call);
            else options.unary(call, message);
          },
        };
      }
      const stream = new Stream(call);
      this.streams.push(stream);
      if (options.rejectWith !== undefined) stream.end(options.rejectWith);
      return {
        onMessage: (message) => stream.receive(message, options.autoRespond === true),
        onEnd: () => stream.onEnd(),
      };
    });
    this.client = new StoreClient({
      transport: this.network.transport(),
      environment,
      settings: {
        connectionsPerStore: 4,
        maxBatchSize: 128,
        batchPolicy: "none" as const,
        maxBatchWaitMs: 1,
        batchWaitSize: 8,
        overloadThreshold: 200,
        maxInFlightRequests: 16_384,
        maxResponseBytes: 1024 * 1024,
        idleCloseMs: Infinity,
        storeLivenessTimeoutMs: 1000,
        ...options.settings,
      },
      observer: (event) => this.events.push(event),
      interceptors: options.interceptors,
      time: options.time,
      onHealthFeedback: (_, report) => this.health.push(report),
    });
  }

  /** Sends a command, with a default timeout of 1 s. */
  send<C extends CommandName>(
    name: C,
    requestBody: BodyOf<C>,
    options: {
      readonly timeoutMs?: number;
      readonly signal?: AbortSignal;
      readonly priority?: number;
      readonly forwardedHost?: string;
      readonly regionId?: bigint;
      readonly context?: Uint8Array;
    } = {},
  ): Promise<ResponseOf<C>> {
    const { timeoutMs = 1000, signal, context = new Uint8Array(), ...rest } = options;
    const command = COMMANDS[name] as Descriptor<BodyOf<C>, ResponseOf<C>>;
    const request = { context, body: command.encode(requestBody), plain: requestBody };
    const deadline = Deadline.after(this.clock, timeoutMs, signal);
    return this.client.call<BodyOf<C>, ResponseOf<C>>({ address: ADDRESS }, command, request, {
      deadline,
      ...rest,
    });
  }

  /** Sends a `RawGet` for a one-byte key, which the store echoes as the value. */
  async get(key: number, options: Parameters<ScriptedStore["send"]>[2] = {}): Promise<number | undefined> {
    return (await this.send("RawGet", { key: new Uint8Array([key]) }, options)).value[0];
  }

  /** Runs pending tasks without advancing the clock. */
  async settle(): Promise<void> {
    await this.clock.advance(0);
  }

  stream(index: number): ScriptedStream {
    const stream = this.streams[index];
    if (stream === undefined) throw new Error(`stream ${index} was not opened`);
    return stream;
  }

  warnings(): string[] {
    return this.events.flatMap((event) => event.type === "warning" ? [event.message] : []);
  }
}

class Stream implements ScriptedStream {
  readonly call: ServerCall;
  readonly batches: ReceivedCommand[][] = [];
  isEnded = false;

  constructor(call: ServerCall) {
    this.call = call;
  }

  receive(message: Uint8Array, autoRespond: boolean): void {
    const { requests, requestIds } = fromBinary(BatchCommandsRequestSchema, message);
    const batch = requests.map(({ cmd }, index) => ({ id: requestIds[index] ?? -1n, cmd }));
    this.batches.push(batch);
    if (autoRespond) this.respond(batch);
  }

  onEnd(): void {
    this.isEnded = true;
  }

  respond(commands: readonly ReceivedCommand[], extra: Record<string, unknown> = {}): void {
    const message = create(BatchCommandsResponseSchema, {
      requestIds: commands.map(({ id }) => id),
      responses: commands.map(echoResponse),
      ...extra,
    });
    this.call.send(toBinary(BatchCommandsResponseSchema, message));
  }

  end(status?: ServerStatus): void {
    this.call.end(status);
  }
}

function endUnary(call: ServerCall): void {
  call.send(new Uint8Array());
  call.end();
}
