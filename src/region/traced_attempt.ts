// SPDX-License-Identifier: Apache-2.0

import type { ActiveSpan, SpanAttributes, Tracing } from "../async/operation/tracing.ts";
import { attributesOfServer } from "../observe/tracer.ts";
import { measuredOf } from "../rpc/attempt_record.ts";
import { execDetailsOf, type MeasuredReply } from "../rpc/commands/exec_details.ts";
import { fieldOf } from "./failure/region_error.ts";
import { regionErrorOf } from "./failure/reply_error.ts";
import { attempt, type RegionAttempt, type SenderOptions } from "./request.ts";
import { storeTimeOf } from "./store_time.ts";

/** Calls {@linkcode attempt}, in a span if the operation is traced. */
export function sendAttempt<I, O>(options: SenderOptions, sent: RegionAttempt<I, O>): Promise<O> {
  const { tracing } = sent.operation;
  return tracing === undefined ? attempt(options, sent) : traced(tracing, options, sent);
}

function traced<I, O>(tracing: Tracing, options: SenderOptions, sent: RegionAttempt<I, O>): Promise<O> {
  const { request, operation } = sent;
  let unsent: { readonly error: unknown } | undefined;
  const response = tracing.run(request.command.name, {
    isClient: true,
    attributes: { ...attributesOf(sent), "tikv.attempt": operation.attempts + 1 },
    work: (span) => {
      if (span.isRecorded) request.records ??= [];
      try {
        return annotate(attempt(options, { ...sent, span }), { options, sent, span });
      } catch (error) {
        unsent = { error };
        return Promise.reject(error);
      }
    },
  });
  if (unsent === undefined) return response;
  // Like `attempt()`, throw synchronously if nothing was sent.
  response.catch(() => {});
  throw (unsent as { readonly error: unknown }).error;
}

function attributesOf<I, O>({ region, peer, proxy, request }: RegionAttempt<I, O>): SpanAttributes {
  return {
    "rpc.method": request.command.name,
    ...attributesOfServer((proxy ?? peer).store.address),
    // Strings, because a u64 may not fit a JavaScript number.
    "tikv.region.id": `${region.id}`,
    "tikv.store.id": `${peer.storeId}`,
  };
}

/** Adds the response's execution details and region error to the span. */
async function annotate<I, O>(
  response: Promise<O>,
  { options, sent: { request }, span }: {
    readonly options: SenderOptions;
    readonly sent: RegionAttempt<I, O>;
    readonly span: ActiveSpan;
  },
): Promise<O> {
  const reply = await response;
  if (!span.isRecorded) return reply;
  const regionError = regionErrorOf(reply, request.command);
  if (regionError !== undefined) span.describe({ "tikv.region_error": fieldOf(regionError, "unknown") });
  const details = execDetailsOf(measuredOf(reply as MeasuredReply, request.records));
  const time = details && storeTimeOf(details, options.settings.environment.clock.now());
  if (time !== undefined) span.add(time);
  return reply;
}
