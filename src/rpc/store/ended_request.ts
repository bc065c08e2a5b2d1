// SPDX-License-Identifier: Apache-2.0
// What is told of a request to a store that is over. Nothing of this runs unless somebody listens.

import { kindOf } from "../../errors.ts";
import type { DialTimes } from "../../observe/dial_times.ts";
import type { ClientEvent } from "../../observe/events.ts";
import type { RequestPurpose } from "../batch/request_purpose.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import { storeMsOf } from "../commands/exec_details.ts";

/** How a request ended. */
export interface RequestEnd {
  readonly command: Descriptor<unknown, unknown>;
  readonly plain: unknown;
  readonly purpose: RequestPurpose | undefined;
  readonly startedAt: number;
  /** Absent when it was never sent. */
  readonly sentAt: number | undefined;
  readonly sentBytes: number;
  readonly answerBytes: number;
  readonly isError: boolean;
  readonly isBatched: boolean;
  /** The reply, or why there is none. */
  readonly outcome: unknown;
}

type RpcEvent = Extract<ClientEvent, { type: "rpc" }>;

/** The event that tells of it. */
export function endedRequest(
  end: RequestEnd,
  { address, now, zone }: {
    readonly address: string;
    readonly now: number;
    readonly zone: string | undefined;
  },
): RpcEvent {
  const { command, purpose = NO_PURPOSE, startedAt, sentAt = now, isError, outcome } = end;
  const storeZone = purpose.storeLabels?.get("zone");
  const { operation, storeId, regionId, forwardedHost, source, reader, isStaleRead } = purpose;
  return {
    type: "rpc",
    method: command.name,
    address,
    peer: "store",
    durationMs: now - startedAt,
    isError,
    error: isError ? kindOf(outcome) : undefined,
    operation,
    storeId,
    regionId,
    queueMs: sentAt - startedAt,
    storeMs: isError ? undefined : storeMsOf(outcome),
    sentBytes: end.sentBytes,
    answerBytes: end.answerBytes,
    forwardedTo: forwardedHost,
    source,
    reader,
    isStaleRead,
    isBatched: end.isBatched,
    isSameZone: zone === undefined || storeZone === undefined ? undefined : zone === storeZone,
    ...(end.plain === undefined ? undefined : command.quirks.entrySizes?.(end.plain)),
  };
}

/** Adds it to the account of its call. */
export function noteTimes(end: RequestEnd, event: RpcEvent, dials: DialTimes | undefined): void {
  const { address, durationMs } = event;
  const connectMs = dials?.within(address, end.startedAt, end.startedAt + durationMs);
  end.purpose?.times?.addRequest({ ...event, connectMs });
}

const NO_PURPOSE: RequestPurpose = {};
