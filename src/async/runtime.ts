// SPDX-License-Identifier: Apache-2.0

/** Returns a built-in module without importing it; undefined if the runtime lacks it. */
export function runtimeModule<T>(name: string): Partial<T> | undefined {
  const runtime = globalThis as {
    readonly process?: { getBuiltinModule?(name: string): Partial<T> | undefined };
  };
  return runtime.process?.getBuiltinModule?.(name);
}
