// SPDX-License-Identifier: Apache-2.0

import type { ExecDetailsV2 } from "../../gen/kvrpcpb_pb.ts";
import type { ClientEvent } from "../observe/events.ts";
import { execDetailsOf, type MeasuredResponse } from "./commands/exec_details.ts";
import type { LatencyBreakdown } from "../async/operation/latency_breakdown.ts";

/** The public part of an {@linkcode AttemptRecord}. */
export type RpcEvent = Extract<ClientEvent, { type: "rpc" }>;

/**
 * The record of one finished attempt of a store request. It feeds events, call timings, spans, execution
 * details and RU accounting, and is created only if one of those is enabled.
 */
export class AttemptRecord implements MeasuredResponse {
  readonly event: RpcEvent;
  /** The response, with keyspace-encoded keys; undefined if there was none. */
  readonly response: MeasuredResponse | undefined;
  #details: ExecDetailsV2 | undefined;

  constructor(event: RpcEvent, response: MeasuredResponse | undefined) {
    this.event = event;
    this.response = response;
  }

  /** The store's execution details, decoded on first use. */
  get execDetailsV2(): ExecDetailsV2 | undefined {
    return this.#details ??= this.response && execDetailsOf(this.response);
  }
}

/**
 * Returns a response's record, so that its details are decoded once for all consumers. Falls back to the
 * response itself, for example if an interceptor supplied it.
 */
export function findAttemptRecord(
  response: MeasuredResponse,
  records: readonly AttemptRecord[] = [],
): MeasuredResponse {
  const { execDetailsV2Bytes: bytes } = response;
  return (bytes && records.findLast((record) => record.response?.execDetailsV2Bytes === bytes)) ?? response;
}

/** Attributes of a request for events, spans and accounting. */
export interface RequestTrace {
  /** Name of the public operation, such as `raw.get`. */
  readonly operation?: string | undefined;
  readonly storeId?: bigint | undefined;
  readonly storeLabels?: ReadonlyMap<string, string> | undefined;
  readonly regionId?: bigint | undefined;
  /** The address of the store that the request is forwarded to. */
  readonly forwardedHost?: string | undefined;
  /** The request's `request_source`. */
  readonly source?: string | undefined;
  /** The role of the replica that serves the read; absent for writes. */
  readonly reader?: "leader" | "follower" | undefined;
  readonly isStaleRead?: boolean | undefined;
  /** Accumulates the timings of the request's operation. */
  readonly times?: LatencyBreakdown | undefined;
  /** Receives the attempt's record when it finishes. */
  readonly records?: AttemptRecord[] | undefined;
  /** Called when the request leaves the send queue. */
  readonly onSent?: (() => void) | undefined;
}
