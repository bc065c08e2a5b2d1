// SPDX-License-Identifier: Apache-2.0

import { withCallerFrames } from "../async/caller_frames.ts";
import { Deadline } from "../async/deadline.ts";
import { Operation } from "../async/operation.ts";
import { withJsonWithin } from "../bytes/json_form.ts";
import * as schema from "../config/schema.ts";
import type { CallOptions } from "../types.ts";
import type { PdCore } from "./pd_core.ts";
import type { PdOperationCall, PdRun } from "./pd_link.ts";

/** Returns the function that runs each top-level call to a PD: with its own deadline, span and error context. */
export function runnerOf({ settings, link, running }: PdCore): PdRun {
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
    const operation = new Operation(name, { deadline, environment, observer, tracing: tracer?.ofParts });
    running?.enter();
    try {
      link.scope.throwIfClosed();
      const call = () => work({ deadline, operation }, checked);
      const attributes = { "db.system.name": "tikv", "db.operation.name": name };
      return withJsonWithin(
        await (tracer?.ofParts === undefined
          ? call()
          : tracer.run(name, { isWhole: true, isCall: true, attributes, work: call })),
      );
    } catch (error) {
      throw withCallerFrames(operation.fail(error));
    } finally {
      running?.leave();
    }
  };
}

const PLAIN = schema.call<CallOptions>({});
