// SPDX-License-Identifier: Apache-2.0
// The BatchCommands stream, which multiplexes requests and responses by request ID.

import { create, type Message, type MessageInitShape } from "@bufbuild/protobuf";
import {
  BatchCommandsEmptyResponseSchema,
  type BatchCommandsRequest,
  type BatchCommandsResponse,
  BatchCommandsResponse_ResponseSchema,
  BatchCommandsResponseSchema,
} from "../../../gen/tikvpb_pb.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import {
  CONNECTION_LOST,
  CORRUPT_MESSAGE,
  deliver,
  NO_RESPONSE,
  type ResponseSink,
} from "../service/deliver.ts";
import type { RequestSink, ResponseStream } from "../service/table.ts";
import { healthFeedback } from "./admin.ts";
import { isClusterIdMismatch, type StoreCommand, type StoreScope } from "./command.ts";
import { isUndecodable, isUnsupportedCommand } from "./release.ts";

/** The store that serves a stream. */
export interface BatchHost {
  readonly scope: StoreScope;
  /** Commands by their name in a batch. */
  readonly commands: ReadonlyMap<string, StoreCommand>;
  /** Runs a command and converts a thrown error to its response. */
  run(command: StoreCommand, request: Message): Message | Promise<Message>;
  target(command: StoreCommand, request: Message): Parameters<typeof deliver>[1]["target"];
  disconnect(): void;
}

interface BatchResponse {
  readonly id: bigint;
  readonly response: MessageInitShape<typeof BatchCommandsResponse_ResponseSchema>;
}

/** TiKV's minimum interval between health feedback messages. */
const FEEDBACK_INTERVAL_MS = 1_000;

/** Added to a request ID so that the response matches no request. */
const WRONG_ID_OFFSET = 1_000_000_000n;

/** A `delay_time` below this is ignored (`future_handle_empty`). */
const MIN_EMPTY_DELAY_MS = 10n;

export function serveBatch(
  host: BatchHost,
  stream: ResponseStream<BatchCommandsResponse>,
): RequestSink<BatchCommandsRequest> {
  const { cluster } = host.scope;
  // Responses that become ready while a message is being handled are sent in one batch.
  let readyResponses: BatchResponse[] = [];
  let isHandling = false;
  let lastFeedbackAt = -Infinity;
  let pendingCommands = 0;
  let isHalfClosed = false;

  const flush = (): void => {
    if (readyResponses.length === 0) return;
    const responses = readyResponses;
    readyResponses = [];
    const now = cluster.environment.clock.now();
    const needsFeedback = now - lastFeedbackAt >= FEEDBACK_INTERVAL_MS;
    if (needsFeedback) lastFeedbackAt = now;
    stream.send(create(BatchCommandsResponseSchema, {
      responses: responses.map(({ response }) => response),
      requestIds: responses.map(({ id }) => id),
      ...(needsFeedback ? { healthFeedback: healthFeedback(host.scope) } : {}),
    }));
  };
  const push = (entry: BatchResponse): void => {
    readyResponses.push(entry);
    if (!isHandling) flush();
  };
  const settle = (): void => {
    pendingCommands--;
    if (isHalfClosed && pendingCommands === 0) stream.end();
  };

  const createSink = (id: bigint, batchCase: string): ResponseSink => {
    const toBatchResponse = (response: Message): BatchResponse["response"] =>
      ({ cmd: { case: batchCase, value: response } }) as unknown as BatchResponse["response"];
    return {
      respond: (message) => {
        push({ id, response: toBatchResponse(message) });
        settle();
      },
      respondWithWrongId: (message) => push({ id: id + WRONG_ID_OFFSET, response: toBatchResponse(message) }),
      corrupt: () => {
        stream.call.send(CORRUPT_MESSAGE);
      },
      end: (status) => {
        flush();
        stream.end(status);
      },
      // TiKV sends no response for a failed command (`response_batch_commands_request` in
      // `src/server/service/kv.rs`).
      fail: settle,
      disconnect: () => {
        host.disconnect();
        stream.end(CONNECTION_LOST);
      },
    };
  };

  const handleCommand = (id: bigint, cmd: BatchCommandsRequest["requests"][number]["cmd"]): void => {
    pendingCommands++;
    const command = host.commands.get(cmd.case ?? "");
    if (cmd.case === undefined || (command !== undefined && isUnsupportedCommand(host.scope, command))) {
      // A command that the emulated TiKV version does not support gets an empty response.
      push({ id, response: {} });
      return settle();
    }
    if (cmd.case === "Empty") {
      const { testId, delayTime } = cmd.value;
      const respond = (): void => {
        push({
          id,
          response: { cmd: { case: "Empty", value: create(BatchCommandsEmptyResponseSchema, { testId }) } },
        });
        settle();
      };
      return delayTime >= MIN_EMPTY_DELAY_MS ? cluster.schedule(Number(delayTime), respond) : respond();
    }
    if (command === undefined) {
      cluster.counts.add(cmd.case, `store-${host.scope.storeId}`);
      return stream.end({ code: GRPC.UNIMPLEMENTED, message: `command ${cmd.case} is not implemented` });
    }
    const request: Message = cmd.value;
    if (isClusterIdMismatch(cluster, request)) {
      // On a cluster ID mismatch, TiKV cancels the stream without sending the error status.
      return stream.end(NO_RESPONSE);
    }
    cluster.counts.add(command.method.name, `store-${host.scope.storeId}`);
    deliver(cluster, {
      target: host.target(command, request),
      output: command.method.output,
      sink: createSink(id, cmd.case),
      execute: () => host.run(command, request),
    });
  };

  return {
    onRequest: (batch) => {
      cluster.counts.add("BatchCommands", `store-${host.scope.storeId}`);
      if (batch.requests.some(({ cmd }) => cmd.value !== undefined && isUndecodable(host.scope, cmd.value))) {
        return stream.end(NO_RESPONSE);
      }
      isHandling = true;
      try {
        batch.requests.forEach(({ cmd }, index) => handleCommand(batch.requestIds[index] ?? 0n, cmd));
      } finally {
        isHandling = false;
      }
      flush();
    },
    onEnd: () => {
      isHalfClosed = true;
      if (pendingCommands === 0) stream.end();
    },
  };
}
