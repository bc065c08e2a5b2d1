// SPDX-License-Identifier: Apache-2.0

import { withJsonWithin } from "../bytes/json_form.ts";
import * as schema from "../config/schema.ts";
import { type CallEnvironment, runOperation, spanOf } from "../observe/lifecycle.ts";
import type { CallOptions } from "../types.ts";
import type { PdOperationCall, PdRun } from "./connection/link.ts";
import type { PdCore } from "./service.ts";

/** Returns the function that runs top-level PD calls. An `isInternal` call is a step of another, and emits no event. */
export function runnerOf(
  { settings, link, running }: PdCore,
  { isInternal = false }: { readonly isInternal?: boolean } = {},
): PdRun {
  // PD calls have no keyspace in their spans, and are not published on the diagnostics channel.
  const tracer = settings.tracer?.nested;
  const client: CallEnvironment = {
    settings,
    running,
    isInternal,
    spanFor: (name) => tracer && spanOf(tracer, name, undefined),
  };
  return async <T, O extends CallOptions, S extends CallOptions = CallOptions>(
    name: string,
    options: O,
    work: (call: PdOperationCall, checked: S) => Promise<T>,
    own?: schema.Schema<O, S>,
  ): Promise<T> => {
    // Without a schema, `S` is `CallOptions`.
    const checked = (own ?? PLAIN).ofCall(options) as S;
    const result = await runOperation(client, { name, options, defaults: {} }, (operation) => {
      link.scope.throwIfClosed();
      return work({ deadline: operation.deadline, operation }, checked);
    });
    return withJsonWithin(result);
  };
}

const PLAIN = schema.call<CallOptions>({});
