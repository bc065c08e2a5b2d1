// SPDX-License-Identifier: Apache-2.0
// Async context (`AsyncLocalStorage`) propagation. Tracers use it to find the parent span, and applications
// for request-scoped state.

import { HAS_REQUEST_SCOPES } from "./request_scope.ts";
import { runtimeModule } from "./runtime.ts";

/** Runs a function in a captured async context. */
export type CallFrom = <T>(work: () => T) => T;

/** Captures the current async context, for work that another task will start. */
export function here(): CallFrom {
  return hooks?.snapshot?.() ?? plainly;
}

const hooks = runtimeModule<AsyncHooks>("node:async_hooks")?.AsyncLocalStorage;

/**
 * Runs work outside the current async context. For work that outlives the call that started it, which would
 * otherwise add spans to a finished trace and retain request-scoped state.
 *
 * In Cloudflare Workers a snapshot is valid only in the request that took it, and frameworks load modules
 * during a request. There it clears only the values of {@linkcode contextVariable}.
 */
export const outside: CallFrom = HAS_REQUEST_SCOPES ? withoutValues : here();

/** The values of all {@linkcode ContextVariable}s. */
const values = hooks && new hooks<ReadonlyMap<object, unknown> | undefined>();

function withoutValues<T>(work: () => T): T {
  return values?.getStore() === undefined ? work() : values.run(undefined, work);
}

function plainly<T>(work: () => T): T {
  return work();
}

/** A value scoped to an async context. */
export interface CallValue<V> {
  /** Returns the current value; undefined outside `run()`. */
  getStore(): V | undefined;
  /** Runs `work` with the value set. */
  run<T>(value: V, work: () => T): T;
}

/** Creates a variable; undefined if the runtime lacks `AsyncLocalStorage`. */
export function callValue<V>(): CallValue<V> | undefined {
  if (values === undefined) return undefined;
  const own: CallValue<V> = {
    getStore: () => values.getStore()?.get(own) as V | undefined,
    run: (value, work) => values.run(new Map(values.getStore()).set(own, value), work),
  };
  return own;
}

interface AsyncHooks {
  readonly AsyncLocalStorage: { new <V>(): CallValue<V>; snapshot?(): CallFrom };
}
