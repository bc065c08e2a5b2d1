// SPDX-License-Identifier: Apache-2.0
// Async context (`AsyncLocalStorage`) propagation. Tracers use it to find the parent span, and applications
// for request-scoped state.

import { IS_WORKERD, loadBuiltin } from "./runtime.ts";

/** Runs a function in a captured async context. */
export type ContextRunner = <T>(work: () => T) => T;

/** Captures the current async context, for work that another task will start. */
export function captureContext(): ContextRunner {
  return hooks?.snapshot?.() ?? runDirectly;
}

const hooks = loadBuiltin<AsyncHooks>("node:async_hooks")?.AsyncLocalStorage;

/**
 * Runs work outside the current async context. Use it for work that outlives the call that started it: such
 * work would otherwise add spans to a finished trace and retain request-scoped state.
 *
 * In Cloudflare Workers a snapshot is valid only in the request that took it, and frameworks load modules
 * during a request. So in Workers this function clears only the values of {@linkcode contextVariable}.
 */
export const runDetached: ContextRunner = IS_WORKERD ? runWithoutVariables : captureContext();

/** The values of all {@linkcode ContextVariable}s. */
const values = hooks && new hooks<ReadonlyMap<object, unknown> | undefined>();

function runWithoutVariables<T>(work: () => T): T {
  return values?.getStore() === undefined ? work() : values.run(undefined, work);
}

function runDirectly<T>(work: () => T): T {
  return work();
}

/** A value scoped to an async context. */
export interface ContextVariable<V> {
  /** Returns the current value; undefined outside `run()`. */
  getStore(): V | undefined;
  /** Runs `work` with the value set. */
  run<T>(value: V, work: () => T): T;
}

/** Creates a variable; undefined if the runtime lacks `AsyncLocalStorage`. */
export function contextVariable<V>(): ContextVariable<V> | undefined {
  if (values === undefined) return undefined;
  const variable: ContextVariable<V> = {
    getStore: () => values.getStore()?.get(variable) as V | undefined,
    run: (value, work) => values.run(new Map(values.getStore()).set(variable, value), work),
  };
  return variable;
}

interface AsyncHooks {
  readonly AsyncLocalStorage: { new <V>(): ContextVariable<V>; snapshot?(): ContextRunner };
}
