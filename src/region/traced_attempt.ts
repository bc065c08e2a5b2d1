// SPDX-License-Identifier: Apache-2.0
// Gives each attempt of a traced operation a span.

import type { ActiveSpan, SpanAttributes, Tracing } from "../async/operation/tracing.ts";
import { serverAttributes } from "../observe/tracer.ts";
import { findAttemptRecord } from "../rpc/attempt_record.ts";
import { execDetailsOf, type MeasuredResponse } from "../rpc/commands/exec_details.ts";
import { attempt, type RegionAttempt } from "./attempt.ts";
import { errorFieldName } from "./failure/region_error.ts";
import { RegionReplacedError } from "./failure/replaced.ts";
import { regionErrorOf } from "./failure/response_error.ts";
import type { SenderOptions } from "./request.ts";
import { toStoreSpan } from "./store_time.ts";

/** Calls {@linkcode attempt}, in a span if the operation is traced. */
export function sendAttempt<I, O>(options: SenderOptions, args: RegionAttempt<I, O>): Promise<O> {
  const { tracing } = args.operation;
  return tracing === undefined ? attempt(options, args) : sendTraced(tracing, options, args);
}

function sendTraced<I, O>(tracing: Tracing, options: SenderOptions, args: RegionAttempt<I, O>): Promise<O> {
  const { request, operation } = args;
  let syncFailure: { readonly error: unknown } | undefined;
  const response = tracing.run(request.command.name, {
    isClient: true,
    attributes: { ...spanAttributes(args), "tikv.attempt": operation.attempts + 1 },
    work: (span) => {
      if (span.isSampled) request.records ??= [];
      try {
        return annotate(attempt(options, { ...args, span }), { options, args, span });
      } catch (error) {
        syncFailure = { error };
        return Promise.reject(error);
      }
    },
  });
  if (syncFailure === undefined) {
    return response.then((result) => result instanceof RegionReplacedError ? Promise.reject(result) : result);
  }
  // Like `attempt()`, throw synchronously if nothing was sent.
  response.catch(() => {});
  throw (syncFailure as { readonly error: unknown }).error;
}

function spanAttributes<I, O>({ region, peer, proxy, request }: RegionAttempt<I, O>): SpanAttributes {
  return {
    "rpc.method": request.command.name,
    ...serverAttributes((proxy ?? peer).store.address),
    // Strings, because a u64 may not fit a JavaScript number.
    "tikv.region.id": `${region.id}`,
    "tikv.store.id": `${peer.storeId}`,
  };
}

/** Adds the response's execution details and region error to the span. */
async function annotate<I, O>(
  response: Promise<O>,
  { options, args: { request }, span }: {
    readonly options: SenderOptions;
    readonly args: RegionAttempt<I, O>;
    readonly span: ActiveSpan;
  },
): Promise<O | RegionReplacedError> {
  let result: O;
  try {
    result = await response;
  } catch (error) {
    // Like a region error, it is no failure of the span.
    if (error instanceof RegionReplacedError) return error;
    throw error;
  }
  if (!span.isSampled) return result;
  const regionError = regionErrorOf(result, request.command);
  if (regionError !== undefined) {
    span.setAttributes({ "tikv.region_error": errorFieldName(regionError, "unknown") });
  }
  const details = execDetailsOf(findAttemptRecord(result as MeasuredResponse, request.records));
  const time = details && toStoreSpan(details, options.settings.environment.clock.now());
  if (time !== undefined) span.add(time);
  return result;
}
