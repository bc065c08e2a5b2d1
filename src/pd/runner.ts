// SPDX-License-Identifier: Apache-2.0

import { CallTimes } from "../async/operation/call_times.ts";
import { withCallerFrames } from "../async/operation/caller_frames.ts";
import { Deadline } from "../async/time/deadline.ts";
import { Operation } from "../async/operation/operation.ts";
import { withJsonWithin } from "../bytes/json_form.ts";
import * as schema from "../config/schema.ts";
import { emitCall } from "../observe/call_events.ts";
import { noObserver } from "../observe/events.ts";
import type { CallOptions } from "../types.ts";
import type { PdCore } from "./service.ts";
import type { PdOperationCall, PdRun } from "./connection/link.ts";

/**
 * Returns the function that runs each top-level call to a PD: with its own deadline, span, events and error context.
 * A step of another call is `isInternal`, and is not reported as a call of the user.
 */
export function runnerOf(
  { settings, link, running }: PdCore,
  { isInternal = false }: { readonly isInternal?: boolean } = {},
): PdRun {
  const isObserved = !isInternal && settings.observe !== noObserver;
  return async <T, O extends CallOptions, S extends CallOptions = CallOptions>(
    name: string,
    options: O,
    work: (call: PdOperationCall, checked: S) => Promise<T>,
    own?: schema.Schema<O, S>,
  ): Promise<T> => {
    // Without a schema of its own, `S` is `CallOptions`.
    const checked = (own ?? PLAIN).ofCall(options) as S;
    running?.assertOpen(name);
    const { environment } = settings;
    const deadline = Deadline.after(
      environment.clock,
      options.timeoutMs ?? settings.timeoutMs,
      options.signal,
    );
    const { observe: observer, tracer } = settings;
    const times = isObserved && settings.slowCallMs !== Infinity ? new CallTimes() : undefined;
    const operation = new Operation(name, {
      deadline,
      environment,
      observer,
      times,
      tracing: tracer?.nested,
    });
    let failure: unknown;
    running?.enter();
    try {
      link.scope.throwIfClosed();
      const call = () => work({ deadline, operation }, checked);
      const attributes = { "db.system.name": "tikv", "db.operation.name": name };
      return withJsonWithin(
        await (tracer?.nested === undefined
          ? call()
          : tracer.run(name, { isRoot: true, isClient: true, attributes, work: call })),
      );
    } catch (error) {
      failure = operation.fail(error);
      throw withCallerFrames(failure);
    } finally {
      if (isObserved) emitCall(settings, operation, failure);
      running?.leave();
    }
  };
}

const PLAIN = schema.call<CallOptions>({});
