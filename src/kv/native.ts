// SPDX-License-Identifier: Apache-2.0
// Deno's own KV classes, which libraries test for with `instanceof`. They exist only in Deno with `--unstable-kv`.

interface NativeClasses {
  readonly Kv?: { readonly prototype: object };
  readonly AtomicOperation?: { readonly prototype: object };
  readonly KvListIterator?: { readonly prototype: object };
  readonly KvU64?: new (value: bigint) => { readonly value: bigint; valueOf(): bigint };
  readonly errors?: { readonly BadResource?: new (message: string) => Error };
}

export function nativeClasses(): NativeClasses {
  return Reflect.get(globalThis as object, "Deno") ?? {};
}

/** Makes instances of a class pass `instanceof Deno[name]`. The class must override every method. */
export function extendNative(
  subclass: { readonly prototype: object },
  name: "Kv" | "AtomicOperation" | "KvListIterator",
): void {
  const native = nativeClasses()[name]?.prototype;
  if (native !== undefined) Object.setPrototypeOf(subclass.prototype, native);
}
