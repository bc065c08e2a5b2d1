// SPDX-License-Identifier: Apache-2.0
// To which call of the program work belongs: tracers find the whole of a part by it, and programs what they keep
// for the time of a request (`AsyncLocalStorage`).

import { HAS_REQUEST_SCOPES } from "./request_scope.ts";
import { runtimeModule } from "./runtime.ts";

/** Calls a function as if it were called from somewhere else. */
export type CallFrom = <T>(work: () => T) => T;

/** For work that somebody else will begin: it belongs to the present call all the same. */
export function here(): CallFrom {
  return hooks?.snapshot?.() ?? plainly;
}

const hooks = runtimeModule<AsyncHooks>("node:async_hooks")?.AsyncLocalStorage;

/**
 * For what lives longer than the call that happened to begin it. Otherwise it would go on adding spans to a trace
 * that has ended, and what belongs to one request would be kept for as long.
 *
 * In Cloudflare Workers a snapshot is valid only in the request that took it, and frameworks load modules during a
 * request. There it clears only the values of {@linkcode callValue}.
 */
export const outside: CallFrom = HAS_REQUEST_SCOPES ? withoutValues : here();

/** The values of all {@linkcode CallValue}s. */
const values = hooks && new hooks<ReadonlyMap<object, unknown> | undefined>();

function withoutValues<T>(work: () => T): T {
  return values?.getStore() === undefined ? work() : values.run(undefined, work);
}

function plainly<T>(work: () => T): T {
  return work();
}

/** Something that is known to all that a call does, and to nobody else. */
export interface CallValue<V> {
  /** The value for whoever asks; undefined outside. */
  getStore(): V | undefined;
  /** Does work to which the value is known. */
  run<T>(value: V, work: () => T): T;
}

/** Undefined where the runtime cannot tell calls apart. */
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
