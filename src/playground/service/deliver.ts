// SPDX-License-Identifier: Apache-2.0
// Executes a call or a batched command under the fault injection rules.

import { create, type DescMessage, type Message, type MessageInitShape } from "@bufbuild/protobuf";
import { isPromise } from "../../async/runtime.ts";
import { ProtoWriter } from "../../bytes/writer.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import type { ServerStatus } from "../../rpc/server.ts";
import type { FaultEffect, FaultTarget } from "../faults.ts";
import type { Cluster } from "../state/cluster.ts";
import { stringErrorResponse } from "./error_response.ts";
import { toStatus } from "./table.ts";

export interface ResponseSink {
  respond(message: Message): void;
  /** Sends an undecodable message. */
  corrupt(): void;
  /** Responds with a wrong request ID. A call without request IDs gets a normal response. */
  respondWithWrongId(message: Message): void;
  /** Ends the whole call with a status. */
  end(status: ServerStatus): void;
  /** Fails a command internally: a unary call ends with the status, a batched one gets no response. */
  fail(status: ServerStatus): void;
  disconnect(): void;
}

/** A call that is about to be executed. */
export interface Delivery {
  readonly target: () => FaultTarget;
  readonly output: DescMessage;
  readonly sink: ResponseSink;
  execute(): Message | Promise<Message>;
}

/** Executes the call and responds, unless a fault rule overrides that. */
export function deliver(cluster: Cluster, delivery: Delivery): void {
  const plan = cluster.faults.plan(delivery.target);
  if (plan === undefined) return execute(delivery, (response) => delivery.sink.respond(response));
  const applyFault = (): void => applyEffect(cluster, delivery, plan.effect);
  if (plan.delayMs > 0) cluster.schedule(plan.delayMs, applyFault);
  else applyFault();
}

function applyEffect(cluster: Cluster, delivery: Delivery, effect: FaultEffect | undefined): void {
  const { output, sink } = delivery;
  switch (effect?.type) {
    case undefined:
    case "delay":
      return execute(delivery, (response) => sink.respond(response));
    case "region-error": {
      const error = typeof effect.error === "function" ? effect.error(delivery.target()) : effect.error;
      return executeIf(
        delivery,
        effect.isExecuted === true,
        () => sink.respond(create(output, { regionError: error } as MessageInitShape<DescMessage>)),
      );
    }
    case "request-error":
      return executeIf(
        delivery,
        effect.isExecuted === true,
        () => sink.respond(stringErrorResponse(output, effect.message)),
      );
    case "pd-error": {
      const header = { clusterId: cluster.clusterId, error: { type: effect.code, message: effect.message } };
      return sink.respond(create(output, { header } as MessageInitShape<DescMessage>));
    }
    case "status":
      return executeIf(
        delivery,
        effect.isExecuted,
        () => sink.end({ code: effect.code, message: effect.message }),
      );
    case "drop-request":
      return;
    case "drop-reply":
      return execute(delivery, () => {});
    case "fail-inside":
      return executeIf(delivery, effect.isExecuted, () => sink.fail(NO_RESPONSE));
    case "cut":
      return executeIf(delivery, effect.isExecuted, () => sink.disconnect());
    case "duplicate":
      return execute(delivery, (firstResponse) => {
        sink.respond(firstResponse);
        execute(delivery, (secondResponse) => sink.respond(secondResponse));
      });
    case "corrupt":
      return execute(delivery, () => sink.corrupt());
    case "pad":
      return execute(delivery, (response) => sink.respond(padResponse(response, effect.bytes)));
    case "unknown-id":
      return execute(delivery, (response) => sink.respondWithWrongId(response));
  }
}

function executeIf(delivery: Delivery, isExecuted: boolean, onDone: () => void): void {
  if (isExecuted) execute(delivery, onDone);
  else onDone();
}

function execute(delivery: Delivery, onDone: (response: Message) => void): void {
  try {
    const response = delivery.execute();
    if (isPromise(response)) {
      response.then(onDone).catch((error: unknown) => failWith(delivery, error));
    } else onDone(response);
  } catch (error) {
    failWith(delivery, error);
  }
}

function failWith({ sink }: Delivery, error: unknown): void {
  if (error instanceof InternalFailure) sink.fail(error.status);
  else sink.end(toStatus(error));
}

/** Thrown by a handler to fail a command without a response. */
export class InternalFailure extends Error {
  readonly status: ServerStatus;

  constructor(status: ServerStatus) {
    super(status.message);
    this.status = status;
  }
}

/** A field number that no message of the protocol uses. */
const PADDING_FIELD = 100_000;
const LENGTH_DELIMITED = 2;

function padResponse(response: Message, bytes: number): Message {
  const data = new ProtoWriter().bytes(new Uint8Array(bytes)).finish();
  response.$unknown = [...response.$unknown ?? [], { no: PADDING_FIELD, wireType: LENGTH_DELIMITED, data }];
  return response;
}

export function unarySink(
  call: { send(message: Uint8Array): boolean; end(status?: ServerStatus): void },
  encode: (message: Message) => Uint8Array,
  disconnect: () => void,
): ResponseSink {
  const respond = (message: Message): void => {
    call.send(encode(message));
    call.end();
  };
  return {
    respond,
    corrupt: () => {
      call.send(CORRUPT_MESSAGE);
      call.end();
    },
    respondWithWrongId: respond,
    end: (status) => call.end(status),
    fail: (status) => call.end(status),
    disconnect: () => {
      disconnect();
      // Also end the call explicitly, in case the transport cannot drop the connection.
      call.end(CONNECTION_LOST);
    },
  };
}

/** A truncated varint tag, which no decoder accepts. */
export const CORRUPT_MESSAGE: Uint8Array = new Uint8Array([0xff]);

/** The status of a call that the server drops without a response. */
export const NO_RESPONSE: ServerStatus = { code: GRPC.CANCELLED, message: "" };

/** The status that emulates a dropped connection. */
export const CONNECTION_LOST: ServerStatus = { code: GRPC.UNAVAILABLE, message: "the connection was lost" };
