// SPDX-License-Identifier: Apache-2.0

/** A module that the runtime has built in, without an import; undefined where there is none. */
export function runtimeModule<T>(name: string): Partial<T> | undefined {
  const runtime = globalThis as {
    readonly process?: { getBuiltinModule?(name: string): Partial<T> | undefined };
  };
  return runtime.process?.getBuiltinModule?.(name);
}
