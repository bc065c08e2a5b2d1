// SPDX-License-Identifier: Apache-2.0

/** Caches the native signal of each foreign one, so that a foreign signal gets only one listener. */
const NATIVE_SIGNALS = new WeakMap<AbortSignal, AbortSignal>();

/**
 * Returns the signal if it is native, or else a native one that follows it. `AbortSignal.any()` rejects
 * signals from polyfills and other realms, and old ones lack `reason`.
 */
export function nativeSignal(signal: AbortSignal | undefined): AbortSignal | undefined {
  if (signal === undefined || isNative(signal)) return signal;
  const known = NATIVE_SIGNALS.get(signal);
  if (known !== undefined) return known;
  const controller = new AbortController();
  const follow = (): void => controller.abort(signal.reason);
  if (signal.aborted) follow();
  else signal.addEventListener("abort", follow, { once: true });
  NATIVE_SIGNALS.set(signal, controller.signal);
  return controller.signal;
}

function isNative(signal: unknown): boolean {
  return signal instanceof AbortSignal;
}
