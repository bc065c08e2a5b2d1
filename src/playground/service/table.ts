// SPDX-License-Identifier: Apache-2.0
// Builds a `Service` from handlers for generated gRPC methods.

import {
  type DescMessage,
  type DescMethodBiDiStreaming,
  type DescMethodServerStreaming,
  type DescMethodUnary,
  fromBinary,
  type Message,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { GRPC } from "../../rpc/grpc_status.ts";
import type { ServerCall, ServerHandlers, ServerStatus, Service } from "../../rpc/server.ts";

/** Thrown by a handler to end the call with a gRPC status. */
export class GrpcStatusError extends Error {
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.name = "GrpcStatusError";
    this.code = code;
  }
}

export interface ResponseStream<O> {
  readonly call: ServerCall;
  send(response: O): void;
  end(status?: ServerStatus): void;
}

export interface RequestSink<I> {
  onRequest(request: I): void;
  onEnd?(): void;
}

export interface UnaryCall {
  readonly call: ServerCall;
  readonly method: DescMethodUnary;
  readonly request: Message;
}

type CallHandler = (call: ServerCall) => ServerHandlers;

/** Routes calls to handlers by gRPC path. */
export class ServiceTable {
  readonly #methods = new Map<string, CallHandler>();
  readonly #serviceNames = new Set<string>();

  /** Registers a unary method whose handler sends the response itself. */
  unary(method: DescMethodUnary, handler: (call: UnaryCall) => void): void {
    this.#add(method, (call) => {
      let lastMessage: Uint8Array | undefined;
      return {
        onMessage: (message) => {
          lastMessage = message;
        },
        onEnd: () => {
          const request = decode(method.input, lastMessage, call);
          if (request !== undefined) runCatching(call, () => handler({ call, method, request }));
        },
      };
    });
  }

  serverStream<I extends DescMessage, O extends DescMessage>(
    method: DescMethodServerStreaming<I, O>,
    handler: (request: MessageShape<I>, stream: ResponseStream<MessageShape<O>>) => void,
  ): void {
    this.#add(method, (call) => ({
      onMessage: (message) => {
        const request = decode(method.input, message, call);
        if (request !== undefined) {
          runCatching(call, () => handler(request, createResponseStream(method.output, call)));
        }
      },
    }));
  }

  bidiStream<I extends DescMessage, O extends DescMessage>(
    method: DescMethodBiDiStreaming<I, O>,
    handler: (stream: ResponseStream<MessageShape<O>>) => RequestSink<MessageShape<I>>,
  ): void {
    this.#add(method, (call) => {
      const sink = handler(createResponseStream(method.output, call));
      return {
        onMessage: (message) => {
          const request = decode(method.input, message, call);
          if (request !== undefined) runCatching(call, () => sink.onRequest(request));
        },
        onEnd: () => sink.onEnd === undefined ? call.end() : sink.onEnd(),
      };
    });
  }

  /** Returns the service. An unregistered method fails with UNIMPLEMENTED. */
  service(): Service {
    return (call) => {
      const callHandler = this.#methods.get(call.path);
      if (callHandler !== undefined) return callHandler(call);
      const [, service = "", method = ""] = call.path.split("/");
      const message = this.#serviceNames.has(service)
        ? `unknown method ${method} for service ${service}`
        : `unknown service ${service}`;
      call.end({ code: GRPC.UNIMPLEMENTED, message });
      return { onMessage: noop };
    };
  }

  #add(
    method: { readonly parent: { readonly typeName: string }; readonly name: string },
    callHandler: CallHandler,
  ): void {
    this.#serviceNames.add(method.parent.typeName);
    this.#methods.set(`/${method.parent.typeName}/${method.name}`, callHandler);
  }
}

export function toStatus(error: unknown): ServerStatus {
  if (error instanceof GrpcStatusError) return { code: error.code, message: error.message };
  return { code: GRPC.INTERNAL, message: error instanceof Error ? error.message : String(error) };
}

function createResponseStream<O extends DescMessage>(
  output: O,
  call: ServerCall,
): ResponseStream<MessageShape<O>> {
  return {
    call,
    send: (response) => {
      call.send(toBinary(output, response));
    },
    end: (status) => call.end(status),
  };
}

function decode<I extends DescMessage>(
  input: I,
  message: Uint8Array | undefined,
  call: ServerCall,
): MessageShape<I> | undefined {
  try {
    return fromBinary(input, message ?? new Uint8Array(0));
  } catch {
    call.end({ code: GRPC.INTERNAL, message: `cannot decode a message of ${input.typeName}` });
    return undefined;
  }
}

function runCatching(call: ServerCall, action: () => void): void {
  try {
    action();
  } catch (error) {
    call.end(toStatus(error));
  }
}

function noop(): void {}
