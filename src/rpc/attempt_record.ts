// SPDX-License-Identifier: Apache-2.0

import type { ExecDetailsV2 } from "../../gen/kvrpcpb_pb.ts";
import type { ClientEvent } from "../observe/events.ts";
import { execDetailsOf, type MeasuredReply } from "./commands/exec_details.ts";

/** The public part of an {@linkcode AttemptRecord}. */
export type RpcEvent = Extract<ClientEvent, { type: "rpc" }>;

/**
 * One finished attempt of a store request. Events, call times, spans, details and RU accounting all read it, and
 * it is created only if one of them is enabled.
 */
export class AttemptRecord implements MeasuredReply {
  readonly event: RpcEvent;
  /** With keyspace-encoded keys; undefined if there was no response. */
  readonly reply: MeasuredReply | undefined;
  #details: ExecDetailsV2 | undefined;

  constructor(event: RpcEvent, reply: MeasuredReply | undefined) {
    this.event = event;
    this.reply = reply;
  }

  /** The store's execution details, decoded on first use. */
  get execDetailsV2(): ExecDetailsV2 | undefined {
    return this.#details ??= this.reply && execDetailsOf(this.reply);
  }
}

/**
 * Returns a response's record, so that its details are decoded once for all consumers. Falls back to the
 * response itself, for example if an interceptor supplied it.
 */
export function measuredOf(reply: MeasuredReply, records: readonly AttemptRecord[] = []): MeasuredReply {
  const { execDetailsV2Bytes: bytes } = reply;
  return (bytes && records.findLast((record) => record.reply?.execDetailsV2Bytes === bytes)) ?? reply;
}
