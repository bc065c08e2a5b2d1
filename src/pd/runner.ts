// SPDX-License-Identifier: Apache-2.0

import { attachToJsonDeep } from "../bytes/json_form.ts";
import * as schema from "../config/schema.ts";
import { type CallEnvironment, createSpanWrapper, runOperation } from "../observe/lifecycle.ts";
import type { CallOptions } from "../types.ts";
import type { PdOperationCall, PdOperationRunner } from "./connection/connection.ts";
import type { PdCore } from "./service.ts";
import type { Operation } from "../async/operation/operation.ts";

/**
 * Returns the function that runs top-level PD calls. An `isInternal` call is a step of another call, and
 * emits no `call` event.
 */
export function createPdRunner(
  { settings, conn, running }: PdCore,
  { isInternal = false }: { readonly isInternal?: boolean } = {},
): PdOperationRunner {
  // PD calls have no keyspace in their spans, and are not published on the diagnostics channel.
  const tracer = settings.tracer?.nested;
  const client: CallEnvironment = {
    settings,
    running,
    isInternal,
    spanFor: (name) => tracer && createSpanWrapper(tracer, name, undefined),
  };
  return async <T, O extends CallOptions, S extends CallOptions = CallOptions>(
    name: string,
    options: O,
    work: (call: PdOperationCall, checked: S) => Promise<T>,
    optionsSchema?: schema.Schema<O, S>,
  ): Promise<T> => {
    // Without a schema, `S` is `CallOptions`.
    const checked = (optionsSchema ?? CALL_OPTIONS).ofCall(options) as S;
    const result = await runOperation(client, { name, options, defaults: {} }, (operation) => {
      conn.scope.throwIfClosed();
      return work({ deadline: operation.deadline, operation }, checked);
    });
    return attachToJsonDeep(result);
  };
}

/**
 * Runs one PD call of a long operation, with a separate timeout. The call must be idempotent: a lost response
 * leaves the operation undetermined only if no retry succeeds.
 */
export async function runPdSubOperation<T>(
  operation: Operation,
  timeoutMs: number,
  work: (call: PdOperationCall) => Promise<T>,
): Promise<T> {
  const subOperation = operation.fork({
    deadline: operation.deadline.within(timeoutMs),
    isolatesUndetermined: true,
  });
  try {
    return await work({ operation: subOperation, deadline: subOperation.deadline });
  } catch (error) {
    if (subOperation.undeterminedReason !== undefined) {
      operation.markUndetermined(subOperation.undeterminedReason);
    }
    throw error;
  } finally {
    operation.join(subOperation);
  }
}

const CALL_OPTIONS = schema.call<CallOptions>({});
