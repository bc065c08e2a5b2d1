// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import { kindOf } from "../../errors.ts";
import type { DialTimes } from "../../observe/dial_times.ts";
import type { Observer } from "../../observe/events.ts";
import { AttemptRecord, type RpcEvent } from "../attempt_record.ts";
import type { RequestPurpose } from "../batch/request_purpose.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import { type MeasuredReply, readCostOf, storeMsOf } from "../commands/exec_details.ts";

export interface FinishedAttempt {
  readonly command: Descriptor<unknown, unknown>;
  readonly address: string;
  readonly plain: unknown;
  readonly purpose: RequestPurpose | undefined;
  readonly startedAt: number;
  /** Absent if it was never sent. */
  readonly sentAt: number | undefined;
  readonly sentBytes: number;
  readonly answerBytes: number;
  readonly isError: boolean;
  readonly isBatched: boolean;
  /** The response or the error. */
  readonly outcome: unknown;
}

/** The consumers of records that all requests of a client share. */
export interface Recorders {
  readonly clock: Clock;
  /** Absent if no observer is configured, so that no events are built. */
  readonly observer: Observer | undefined;
  /** Dial intervals, for attributing connect time to requests. */
  readonly dials?: DialTimes | undefined;
  /** The client's zone label. */
  readonly zone?: string | undefined;
}

/** Whether anything consumes the record of a request. */
export function isRecorded({ observer }: Recorders, purpose: RequestPurpose | undefined): boolean {
  return observer !== undefined || purpose?.times !== undefined || purpose?.records !== undefined;
}

/** Creates the record of an attempt and passes it to its consumers. */
export function recordAttempt(end: FinishedAttempt, recorders: Recorders): void {
  const { address, startedAt, purpose, isError, outcome } = end;
  const now = recorders.clock.now();
  const event = eventOf(end, { now, zone: recorders.zone });
  purpose?.records?.push(new AttemptRecord(event, isError ? undefined : outcome as MeasuredReply));
  purpose?.times?.addRequest({ ...event, connectMs: recorders.dials?.within(address, startedAt, now) });
  recorders.observer?.(event);
}

function eventOf(
  end: FinishedAttempt,
  { now, zone }: { readonly now: number; readonly zone: string | undefined },
): RpcEvent {
  const { command, address, purpose = NO_PURPOSE, startedAt, sentAt = now, isError, outcome } = end;
  const storeZone = purpose.storeLabels?.get("zone");
  const { operation, storeId, regionId, forwardedHost, source, reader, isStaleRead } = purpose;
  const readKeys = isError ? undefined : command.quirks.keysRead?.(outcome);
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
    ...(readKeys === undefined ? undefined : { readKeys, ...readCostOf(outcome as MeasuredReply) }),
  };
}

const NO_PURPOSE: RequestPurpose = {};
